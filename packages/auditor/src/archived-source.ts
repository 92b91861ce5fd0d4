/** The trail of a node for an auditor, with the old files that the node has moved to its archive. */
import { existsSync } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { join } from 'node:path'
import type { TrailSource } from '@cipherlog/audit'
import { TileRuns } from '@cipherlog/audit/tile-runs'
import { BoundedCache } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { diskOfTrail } from '@cipherlog/storage/backup-folder'
import { archivedDisk, archiveMarkerPath, isMissingInArchive, type Disk } from '@cipherlog/storage/reading'

/** A file is read soon after it was found, and only a few tiles are open at a time. */
const movedMax = 1024

/**
 * The node may run, and move more files meanwhile.
 * @param here - the files in `directory`.
 * @param onDamage - if set, it gets the error of a damaged marker or of a file that the archive lacks, and the rest is read.
 */
export async function withArchive(
  here: TrailSource,
  directory: string,
  onDamage?: (error: Error) => void,
): Promise<TrailSource> {
  const openDisk = (): Promise<Disk> => (onDamage ? diskOfTrail(directory, onDamage) : archivedDisk(directory))
  let disk = await openDisk()
  const moved = new BoundedCache<string, true>(movedMax)
  async function isMoved(path: string): Promise<boolean> {
    if (moved.get(path)) return true
    if (!path.startsWith('tile/') || existsSync(join(directory, path))) return false
    if (!(await hasFile(disk, path))) {
      disk = await openDisk()
      if (!(await hasFile(disk, path))) return false
    }
    moved.set(path, true)
    return true
  }
  async function sizeAnywhere(path: string): Promise<number | undefined> {
    const stats = await unlessMissing(lstat(join(directory, path)))
    if (stats !== undefined) return stats.isFile() ? stats.size : undefined
    if (!(await isMoved(path))) return undefined
    return sizeOf(disk, path).catch((error: unknown) => {
      if (onDamage === undefined || !isMissingInArchive(error)) throw error
      return void onDamage(error as Error)
    })
  }
  return {
    ...(here.reopen && { reopen: async () => withArchive(await here.reopen!(), directory, onDamage) }),
    async list(options) {
      const listed = (await here.list(options)).filter(({ path }) => path !== archiveMarkerPath)
      const full = new TileRuns()
      // An entry without a size is a run, or a file that has moved during the listing.
      const files = listed.filter(
        ({ path, bytes, run }) => bytes !== undefined || !full.add(path, run?.count ?? 1, sizeAnywhere),
      )
      const known = new Set(files.map(({ path }) => path))
      // A file is added to the archive before it is removed here, so one of the two lists has it.
      disk = await openDisk()
      for await (const path of filesBelow(disk, 'tile')) if (!known.has(path)) full.add(path, 1, sizeAnywhere)
      return [...files, ...(await full.listing(options?.runs === true ? 0 : Infinity))]
    },
    async read(path, start, length) {
      if (!moved.get(path)) {
        try {
          return await here.read(path, start, length)
        } catch (error) {
          if (!(await isMoved(path))) throw error
        }
      }
      const file = await disk.open(path)
      return file.read(start, length).finally(() => file.close())
    },
  }
}

/** In the order that keeps tiles in runs. */
async function* filesBelow(disk: Disk, directory: string): AsyncGenerator<string> {
  for (const { name, isDirectory } of (await disk.list(directory)).toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    if (isDirectory) yield* filesBelow(disk, `${directory}/${name}`)
    else yield `${directory}/${name}`
  }
}

async function hasFile(disk: Disk, path: string): Promise<boolean> {
  const name = path.slice(path.lastIndexOf('/') + 1)
  return (await disk.list(path.slice(0, -name.length - 1))).some((entry) => entry.name === name)
}

async function sizeOf(disk: Disk, path: string): Promise<number> {
  const file = await disk.open(path)
  return file.size().finally(() => file.close())
}
