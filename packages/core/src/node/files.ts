/** Finds and replaces files by their paths. Errors are those of the system. Node only. */
import { fsync } from 'node:fs'
import fs from 'node:fs/promises'
import { basename, dirname, isAbsolute, join, sep } from 'node:path'
import { promisify } from 'node:util'
import { toHex } from '../bytes.ts'
import { systemRandom } from '../environment.ts'
import { rename } from './rename.ts'

/** The result of an operation on a file or folder; undefined if there is no such file. Other errors are thrown. */
export async function unlessMissing<T>(operation: Promise<T>): Promise<T | undefined> {
  try {
    return await operation
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}

/** Unlike `existsSync`, this throws if the answer cannot be determined. */
export async function exists(path: string): Promise<boolean> {
  return (await unlessMissing(fs.stat(path))) !== undefined
}

/**
 * As {@link exists}, but also false for a path below a file. It does not block the thread, because a node must go on if a mount hangs.
 */
export function isThere(path: string): Promise<boolean> {
  return fs.access(path).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return false
      throw error
    },
  )
}

/**
 * Writes a temporary file, syncs it, renames it, and syncs the folder. A symbolic link stays, and its target is replaced.
 * @param named - the temporary file; by default a random name. A process id would not do: threads share it, and so may containers.
 *   The target of a link always gets a random name beside it, because it may be on another disk and have other writers.
 */
export async function replaceFile(given: string, content: Uint8Array, named?: string, mode = 0o600): Promise<void> {
  const path = await followLinks(given)
  const temporary = (path === given ? named : undefined) ?? `${path}.${toHex(systemRandom.bytes(8))}.new`
  const file = await fs.open(temporary, 'w', mode)
  try {
    try {
      await file.writeFile(content)
      // Under Yarn's Plug'n'Play, a file handle cannot sync itself.
      await promisify(fsync)(file.fd)
    } finally {
      await file.close()
    }
    await rename(temporary, path)
  } catch (error) {
    await fs.rm(temporary, { force: true })
    // The error of a full disk does not name the file.
    throw Object.assign(error as NodeJS.ErrnoException, { path: temporary })
  }
  await syncDirectory(dirname(path))
}

/** Makes a new or renamed file survive a power cut. Windows cannot sync a folder. */
export async function syncDirectory(directory: string): Promise<void> {
  if (process.platform === 'win32') return
  const handle = await fs.open(directory, 'r')
  try {
    // Under Yarn's Plug'n'Play, a file handle cannot sync itself.
    await promisify(fsync)(handle.fd)
  } finally {
    await handle.close()
  }
}

/**
 * The path at which a file or folder must be replaced and locked. A rename overwrites a symbolic link instead of following it, so
 * the new content would never reach the volume that the link names.
 * @returns `path` itself unless it is a link. The target of a link may be missing, but the target's folder must exist.
 */
export async function followLinks(path: string): Promise<string> {
  if (!(await isLink(path))) return path
  // The system follows the link first, so that it refuses a loop, and another user's link in a shared folder.
  const target = await unlessMissing(fs.stat(path))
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
  (await unlessMissing(fs.lstat(path)))?.isSymbolicLink() === true
