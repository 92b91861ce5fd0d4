/** Writes and copies files of trails by their paths, with holes where blocks are zero (holes.ts). */
import { createReadStream } from 'node:fs'
import { mkdir, readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { Semaphore } from '@cipherlog/core'
import { withFile, type Disk } from './disk.ts'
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

/**
 * Copies a folder with everything in it.
 * @param options.durable - false for a working copy, which no crash has to leave intact.
 */
export async function copyFolderWithHoles(from: string, to: string, { durable = true } = {}): Promise<void> {
  const entries = await readdir(from)
  await mkdir(to, { recursive: true, mode: 0o700 })
  for (const entry of entries) {
    const [source, target] = [join(from, entry), join(to, entry)]
    if ((await stat(source)).isDirectory()) await copyFolderWithHoles(source, target, { durable: false })
    else await writeFileWithHoles(target, contentOf(source))
  }
  if (durable) await syncFolder(to)
}

/** A file system commits the syncs that wait together in one step. */
const syncsAtOnce = 16

/** Makes a folder durable with everything in it, and with its own name. Links are not followed. */
export async function syncFolder(path: string): Promise<void> {
  const semaphore = new Semaphore(syncsAtOnce)
  async function sync(folder: string): Promise<void> {
    const [disk, entries] = [createFileDisk(folder), await readdir(folder, { withFileTypes: true })]
    const files = entries.filter((entry) => entry.isFile())
    await Promise.all(files.map(({ name }) => semaphore.take(() => syncFile(disk, name))))
    for (const entry of entries) if (entry.isDirectory()) await sync(join(folder, entry.name))
    await disk.syncDirectory('')
  }
  await sync(path)
  await createFileDisk(dirname(path)).syncDirectory('')
}

async function syncFile(disk: Disk, name: string): Promise<void> {
  // The file may be read-only. Windows syncs only what is open for writing.
  const file = await disk.open(name, { readOnly: process.platform !== 'win32' })
  await file.datasync().finally(() => file.close())
}

/** The file is opened at the first read, so that its errors have a listener. */
async function* contentOf(path: string): AsyncGenerator<Uint8Array> {
  yield* createReadStream(path, { highWaterMark: 1024 * 1024 })
}
