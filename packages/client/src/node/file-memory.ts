/**
 * Stores a client's trusted state in a file, and the positions of a large state in a second one. Each is replaced
 * atomically, so after a crash it is either the old or the new one. Node only.
 */
import { readFile, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { array, bytes, decode, encode, Semaphore, text, toHex, tuple } from '@cipherlog/core'
import { followLinks, replaceFile, unlessMissing } from '@cipherlog/core/files'
import { group0 } from '@cipherlog/format'
import { positionsSuffix, trustedStateBytesMax, type ClientMemory } from '../trust/trusted-state.ts'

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
  const file = await unlessMissing(readFile(path))
  return new Map(file && decode(memoryFile, new Uint8Array(file), originsMax * trustedStateBytesMax))
}
