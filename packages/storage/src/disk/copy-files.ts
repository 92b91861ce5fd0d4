/** Writes and copies files of trails by their paths, with holes where blocks are zero (holes.ts). */
import { createReadStream } from 'node:fs'
import { mkdir, readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { withFile } from './disk.ts'
import { createFileDisk } from './file-disk.ts'
import { writeWithHoles } from './holes.ts'

/** Writes a file that only its owner reads, in a folder that exists. @param durable - its bytes are synced. */
export function writeFileWithHoles(
  path: string,
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  { durable = false } = {},
): Promise<void> {
  return withFile(createFileDisk(dirname(path)), basename(path), async (file) => {
    await writeWithHoles(file, content)
    if (durable) await file.datasync()
  })
}

/** Copies a folder with everything in it. */
export async function copyFolderWithHoles(from: string, to: string): Promise<void> {
  const entries = await readdir(from)
  await mkdir(to, { recursive: true, mode: 0o700 })
  for (const entry of entries) {
    const [source, target] = [join(from, entry), join(to, entry)]
    if ((await stat(source)).isDirectory()) await copyFolderWithHoles(source, target)
    else await writeFileWithHoles(target, contentOf(source))
  }
}

/** The file is opened at the first read, so that its errors have a listener. */
async function* contentOf(path: string): AsyncGenerator<Uint8Array> {
  yield* createReadStream(path, { highWaterMark: 1024 * 1024 })
}
