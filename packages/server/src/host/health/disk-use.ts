/** How much room the disk of a node has left, and how much of it each group takes. */
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type Clock } from '@cipherlog/core'
import { groupFolders } from '@cipherlog/storage'
import { type DiskUse } from '../../pipeline/placement/own-report.ts'
import { spaceOfDisk } from './disk-space.ts'

const freeEveryMs = 5_000
/** For this every file of the group is looked at. */
const folderEveryMs = 10 * 60_000

interface Known {
  readonly bytes: number
  readonly until: number
}

/**
 * Answers with what it knows, and looks again in the background if that is old. 0: not known yet.
 */
export function openDiskUse(dataDirectory: string, clock: Pick<Clock, 'monotonic'>): DiskUse {
  const { groupFolder } = groupFolders(join(dataDirectory, 'groups'))
  const known = new Map<string, Known>()
  const read = (name: string, everyMs: number, look: () => Promise<number>): number => {
    const { bytes, until } = known.get(name) ?? { bytes: 0, until: -Infinity }
    if (clock.monotonic() >= until) {
      known.set(name, { bytes, until: Infinity })
      void look()
        // A disk or a folder that is gone has no room, and takes none.
        .catch(() => 0)
        .then((found) => known.set(name, { bytes: found, until: clock.monotonic() + everyMs }))
    }
    return bytes
  }
  return {
    get freeBytes() {
      return read('', freeEveryMs, async () => (await spaceOfDisk(dataDirectory)).freeBytes)
    },
    ofGroup: (group) => read(group, folderEveryMs, () => bytesIn(groupFolder(group))),
  }
}

/** Files that are removed while it looks do not count. */
async function bytesIn(folder: string): Promise<number> {
  let bytes = 0
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const found = await lstat(join(entry.parentPath, entry.name)).catch(() => undefined)
    bytes += found?.size ?? 0
  }
  return bytes
}
