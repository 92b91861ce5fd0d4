/** Bytes of files, summed as a caller groups them. */
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'

/**
 * Bytes of all files below `folder`, grouped by `groupOf` of their relative path. Files without a group are not
 * counted.
 */
export async function bytesBelow(
  folder: string,
  groupOf: (path: string) => string | undefined,
  bytesOf: (path: string) => Promise<number> = async (path) => (await stat(path)).size,
): Promise<Map<string, number>> {
  const sums = new Map<string, number>()
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const path = join(entry.parentPath, entry.name)
    const group = groupOf(path.slice(folder.length + 1))
    if (group === undefined) continue
    sums.set(group, (sums.get(group) ?? 0) + (await bytesOf(path)))
  }
  return sums
}

/** The bytes that were written to a preallocated file, without its trailing zeros. */
export async function writtenBytes(path: string): Promise<number> {
  return (await readFile(path)).findLastIndex((byte) => byte !== 0) + 1
}
