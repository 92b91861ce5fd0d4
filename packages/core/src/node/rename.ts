/**
 * Renames files and folders with the same results on every system. Node only.
 *
 * Windows refuses a rename while any process has the target open, or a file in the folder. An audit, a virus scanner or another
 * request of the same node does so for a moment, and a node would take the refusal for a failed disk.
 */
import fs from 'node:fs/promises'
import { basename, dirname, isAbsolute, join, sep } from 'node:path'
import { sleep, systemClock, type TimedClock } from '../environment.ts'

/** Windows reports a missing right with the same codes, so that error is thrown only after this time. */
const waitMsMax = 30_000
const pollMs = 10
const inUse = new Set(['EPERM', 'EACCES', 'EBUSY'])

/** As `rename` of `node:fs/promises` on Linux: it replaces a file that is being read, or an empty folder. */
export function rename(from: string, to: string): Promise<void> {
  return process.platform === 'win32' ? renameOnWindows(from, to) : fs.rename(from, to)
}

/**
 * The path at which a file or folder must be replaced and locked. A rename overwrites a symbolic link instead of following it, so
 * the new content would never reach the volume that the link names.
 * @returns `path` itself unless it is a link. The target of a link may be missing, but the target's folder must exist.
 */
export async function followLinks(path: string): Promise<string> {
  if (!(await isLink(path))) return path
  // The system follows the link first, so that it refuses a loop, and another user's link in a shared folder.
  const target = await fs.stat(path).catch(undefinedIfMissing)
  if (target !== undefined && !target.isFile() && !target.isDirectory()) {
    throw Object.assign(new Error(`${path} is a link to a device or a pipe, which cannot be replaced.`), { path })
  }
  let last = path
  do {
    const next = await fs.readlink(last)
    // `join` would remove a `..` together with the name before it, which may be a link too.
    last = isAbsolute(next) ? next : dirname(last) + sep + next
  } while (await isLink(last))
  return join(await fs.realpath(dirname(last)), basename(last))
}

const isLink = async (path: string): Promise<boolean> =>
  (await fs.lstat(path).catch(undefinedIfMissing))?.isSymbolicLink() === true

function undefinedIfMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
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
