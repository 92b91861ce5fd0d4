/**
 * Lets Node keep the compiled code of the command.
 *
 * Invariant: that code runs beside the keys, so it lies only where no other user can replace it. Node's default is in the shared
 * temporary folder, where any user could have made it first.
 */
import { existsSync, lstatSync, mkdirSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'

export function useCompileCache(): void {
  // Bun has no such cache, and Deno has its own.
  if ('bun' in process.versions || 'deno' in process.versions) return
  const directory = compileCacheFolder(process.env, process.geteuid?.())
  if (directory !== undefined) process.getBuiltinModule('node:module').enableCompileCache({ directory })
}

/**
 * Makes the folder of the cache.
 * @param user - undefined on Windows, which has no owners to compare.
 * @returns undefined if there is no safe folder, or if Node's own variables decide.
 */
export function compileCacheFolder(env: NodeJS.ProcessEnv, user: number | undefined): string | undefined {
  const { NODE_COMPILE_CACHE, NODE_DISABLE_COMPILE_CACHE, XDG_CACHE_HOME, HOME = '' } = env
  const cache = XDG_CACHE_HOME || join(HOME, '.cache')
  const folder = join(cache, 'cipherlog', 'compiled')
  if (NODE_COMPILE_CACHE || NODE_DISABLE_COMPILE_CACHE || user === undefined || !isAbsolute(folder)) return undefined
  try {
    // The home of a system account is often missing on purpose.
    return existsSync(dirname(cache)) && makeClosed(folder, user) ? folder : undefined
  } catch (error) {
    // The home may be read-only, full or closed to this process. The command then only starts more slowly.
    const { syscall, code } = error as NodeJS.ErrnoException
    if (syscall !== undefined || code === 'ERR_ACCESS_DENIED') return undefined
    throw error
  }
}

/**
 * Makes a folder, if only the user and root can change the path to it. So under `sudo` it makes nothing in another user's home.
 * @param isAbove - the folder only leads to the cache.
 */
function makeClosed(folder: string, user: number, isAbove = false): boolean {
  const parent = dirname(folder)
  if (parent !== folder && !makeClosed(parent, user, true)) return false
  mkdirSync(folder, { mode: 0o700, recursive: true })
  const stats = lstatSync(folder)
  // In a sticky folder, others cannot replace what they do not own.
  const isClosed = (stats.mode & 0o022) === 0 || (isAbove && (stats.mode & 0o1000) !== 0)
  return stats.isDirectory() && isClosed && (stats.uid === user || (isAbove && stats.uid === 0))
}
