/** Writes decrypted data to a file. */
import { randomUUID } from 'node:crypto'
import { open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { renameDurably, requireAbsent } from '@cipherlog/common/files'

type Piece = Uint8Array | string

/** Writes a new file that only its owner can read. It appears when it is whole. */
export async function writePrivateFile(path: string, pieces: AsyncIterable<Piece> | readonly Piece[]): Promise<void> {
  const unfinished = join(dirname(path), `cipherlog-${randomUUID()}.part`)
  const target = (await open(unfinished, 'wx', 0o600)).createWriteStream({ flush: true })
  try {
    await pipeline(pieces, target)
    await requireAbsent(path)
    await renameDurably(unfinished, path)
  } finally {
    await rm(unfinished, { force: true })
  }
}
