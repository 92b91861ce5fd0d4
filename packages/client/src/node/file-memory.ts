/**
 * Stores a client's trusted state in a file, and the positions of a large state in a second one. Each is replaced
 * atomically, so after a crash it is either the old or the new one. Node only.
 */
import { fsync } from 'node:fs'
import { open, readFile, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { array, bytes, decode, encode, Semaphore, systemRandom, text, toHex, tuple } from '@cipherlog/core'
import { followLinks, rename } from '@cipherlog/core/rename'
import { group0 } from '@cipherlog/format'
import { positionsSuffix, trustedStateBytesMax, type ClientMemory } from '../verify/trusted-state.ts'

const originsMax = 64
/** Several clients of this process may save to the same file, so saves are serialised. */
const saves = new Semaphore(1)
const memoryFile = array(tuple(text(256), bytes(1, trustedStateBytesMax)), originsMax)

/**
 * A {@link ClientMemory} in a file, which survives restarts.
 * @param path - created by the first save, with mode 0600, because it shows which keys were written and read.
 *   Several processes and threads may save to it. The positions of a large state are in a file beside it, whose
 *   name ends with `.positions`. They are discarded if `path` is missing. In each of the two files, the last save wins as a whole.
 * @param temporary - written first and then renamed; by default, and if `path` is a symbolic link, a new name for each save.
 */
export function fileMemory(path: string, temporary?: string): ClientMemory {
  type Contents = Promise<Map<string, Uint8Array>>
  let [states, positions]: (Contents | undefined)[] = []
  const positionsPath = async () => `${await followLinks(path)}.positions`
  const loadStates = () => (states ??= readContents(path))
  const loadPositions = () =>
    (positions ??= loadStates().then(async ({ size }) =>
      size === 0 ? new Map() : readContents(await positionsPath()),
    ))
  const partOf = (name: string) =>
    name.endsWith(positionsSuffix)
      ? { origin: name.slice(0, -positionsSuffix.length), contents: loadPositions(), isState: false }
      : { origin: name, contents: loadStates(), isState: true }
  let hasSaved = false
  return {
    async load(name) {
      const { origin, contents } = partOf(name)
      return (await contents).get(origin)
    },
    save: (name, saved) =>
      saves.take(async () => {
        // Whoever has removed the file has accepted a loss, which the old positions would still refuse.
        if (!hasSaved && (await loadStates()).size === 0) await rm(await positionsPath(), { force: true })
        hasSaved = true
        const { origin, contents, isState } = partOf(name)
        const all = await contents
        all.delete(origin)
        all.set(origin, saved)
        if (all.size > originsMax) all.delete(originToForget([...all.keys()]))
        const target = isState ? path : await positionsPath()
        const isBeside = dirname(target) === dirname(path)
        await replaceFile(target, encode(memoryFile, [...all]), isBeside ? temporary : undefined)
      }),
  }
}

/**
 * Every split and merge adds logs, so a long-lived client meets more than a file holds. The group that was saved longest ago
 * is forgotten first: it has most likely ended, and the root log records where.
 */
function originToForget(oldestFirst: readonly string[]): string {
  return oldestFirst.find((origin) => !origin.includes(`/${toHex(group0)}/`)) ?? oldestFirst[0]!
}

async function readContents(path: string): Promise<Map<string, Uint8Array>> {
  let file: Uint8Array
  try {
    file = new Uint8Array(await readFile(path))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return new Map()
    throw error
  }
  return new Map(decode(memoryFile, file, originsMax * trustedStateBytesMax))
}

/**
 * Writes a temporary file, syncs it, renames it, and syncs the folder. A symbolic link stays, and its target is replaced.
 * @param named - the temporary file; by default a random name. A process id would not do: threads share it, and so may containers.
 *   The target of a link always gets a random name beside it, because it may be on another disk and have other writers.
 */
export async function replaceFile(given: string, content: Uint8Array, named?: string, mode = 0o600): Promise<void> {
  const path = await followLinks(given)
  const temporary = (path === given ? named : undefined) ?? `${path}.${toHex(systemRandom.bytes(8))}.new`
  const file = await open(temporary, 'w', mode)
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
    await rm(temporary, { force: true })
    // The error of a full disk does not name the file.
    throw Object.assign(error as NodeJS.ErrnoException, { path: temporary })
  }
  // Windows refuses to sync a folder (EPERM).
  if (process.platform === 'win32') return
  const folder = await open(dirname(path), 'r')
  try {
    await promisify(fsync)(folder.fd)
  } finally {
    await folder.close()
  }
}
