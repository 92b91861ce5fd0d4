/** The size and the free space of the file system that has a path. */
import { statfs } from 'node:fs/promises'

export async function spaceOfDisk(path: string): Promise<{ readonly sizeBytes: number; readonly freeBytes: number }> {
  const { frsize, bsize, blocks, bavail } = await statfs(path)
  // Blocks are counted in `frsize`, which older versions of Node lack. On virtiofs, `bsize` is 256 times as large.
  const blockBytes = frsize || bsize
  return { sizeBytes: blockBytes * blocks, freeBytes: blockBytes * bavail }
}
