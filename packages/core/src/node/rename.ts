/**
 * Renames files and folders with the same results on every system. Node only.
 *
 * Windows refuses a rename while any process has the target open, or a file in the folder. An audit, a virus scanner or another
 * request of the same node does so for a moment, and a node would take the refusal for a failed disk.
 */
import fs from 'node:fs/promises'
import { sleep, systemClock, type TimedClock } from '../environment.ts'

/** Windows reports a missing right with the same codes, so that error is thrown only after this time. */
const waitMsMax = 30_000
const pollMs = 10
const inUse = new Set(['EPERM', 'EACCES', 'EBUSY'])

/** As `rename` of `node:fs/promises` on Linux: it replaces a file that is being read, or an empty folder. */
export function rename(from: string, to: string): Promise<void> {
  return process.platform === 'win32' ? renameOnWindows(from, to) : fs.rename(from, to)
}

export async function renameOnWindows(
  from: string,
  to: string,
  clock: Pick<TimedClock, 'monotonic' | 'after'> = systemClock,
): Promise<void> {
  const deadline = clock.monotonic() + waitMsMax
  for (;;) {
    try {
      return await fs.rename(from, to)
    } catch (error) {
      if (!inUse.has((error as NodeJS.ErrnoException).code ?? '') || clock.monotonic() > deadline) throw error
    }
    // Windows never replaces a folder. `rmdir` refuses one that is not empty, as the rename does on Linux.
    if ((await isFolder(from)) && (await isFolder(to))) await fs.rmdir(to)
    else await sleep(clock, pollMs)
  }
}

/** If the path cannot be examined, the next attempt to rename reports why. */
const isFolder = (path: string): Promise<boolean> =>
  fs.lstat(path).then(
    (found) => found.isDirectory(),
    () => false,
  )
