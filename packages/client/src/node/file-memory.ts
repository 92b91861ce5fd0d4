/**
 * A client's memory in one file, which is replaced as a whole. After a crash it is the old or the new one. Node only.
 */
import { open, readFile, rename } from 'node:fs/promises'
import { dirname } from 'node:path'
import { array, bytes, decode, encode, text, tuple } from '@cipherlog/core'
import { historyBytesMax, type ClientMemory } from '../history.ts'

const originsMax = 64
/** The last save of this process. Several clients may save to the same file, so they take turns. */
let writing: Promise<void> = Promise.resolve()
const memoryFile = array(tuple(text(256), bytes(1, historyBytesMax)), originsMax)

/**
 * A memory for a client.
 * @param path - created by the first save, with mode 0600, because it shows which keys were written and read.
 * @param temporary - written first and then renamed. Each process that saves to the same path needs its own. The last
 *   save wins as a whole.
 */
export function fileMemory(path: string, temporary = `${path}.new`): ClientMemory {
  let contents: Promise<Map<string, Uint8Array>> | undefined
  const load = () => (contents ??= readContents(path))
  return {
    load: async (origin) => (await load()).get(origin),
    save: (origin, saved) => {
      const next = writing.then(async () => {
        const all = await load()
        all.set(origin, saved)
        await replaceFile(path, encode(memoryFile, [...all]), temporary)
      })
      // The caller of a failed save gets its error. The next save starts anew.
      writing = next.catch(() => undefined)
      return next
    },
  }
}

async function readContents(path: string): Promise<Map<string, Uint8Array>> {
  let file: Uint8Array
  try {
    file = new Uint8Array(await readFile(path))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return new Map()
    throw error
  }
  return new Map(decode(memoryFile, file, originsMax * historyBytesMax))
}

/** Writes a temporary file, syncs it, renames it, and syncs the folder. */
export async function replaceFile(
  path: string,
  content: Uint8Array,
  temporary = `${path}.new`,
  mode = 0o600,
): Promise<void> {
  const file = await open(temporary, 'w', mode)
  try {
    await file.writeFile(content)
    await file.sync()
  } catch (error) {
    // The error of a full disk does not name the file.
    throw Object.assign(error as NodeJS.ErrnoException, { path: temporary })
  } finally {
    await file.close()
  }
  await rename(temporary, path)
  const folder = await open(dirname(path), 'r')
  try {
    await folder.sync()
  } finally {
    await folder.close()
  }
}
