/** The files in `bases/` of a backup (format/src/base.ts). */
import { createReadStream } from 'node:fs'
import { open, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { StoredBase } from '../../rescued-logs/index.ts'
import type { ReplayedBatch } from '@cipherlog/audit/store'
import { shown } from '@cipherlog/common/shown-path'
import { concatBytes, decode, emptyBytes, encode, equalBytes, plainBytes, readU32, writeU32 } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { sha256Stream } from '@cipherlog/crypto/hash'
import { baseStatement, signedBase, type BaseStatement, type SignedBase } from '@cipherlog/format/base'
import { baseStream, digestOfStream } from '@cipherlog/machine'
import { BackupFolder, backupFiles, baseName } from '@cipherlog/storage/backup-folder'
import { unlessInvalid } from '../../rescued-logs/trail-copy.ts'

const headerBytesMax = 8192

export interface BaseFile extends StoredBase {
  readonly path: string
  /** Its unverified statement; undefined if the beginning of the file is damaged. */
  readonly claimed: BaseStatement | undefined
}

/** The newest first. Nothing is verified. */
export async function basesIn(backup: string): Promise<BaseFile[]> {
  const folder = join(backup, backupFiles.bases)
  const names = ((await unlessMissing(readdir(folder))) ?? []).filter((name) => !name.endsWith('.part'))
  const found: BaseFile[] = []
  for (const path of names.map((name) => join(folder, name))) {
    const head = await unlessUnreadable(readHead(path))
    const end = head === undefined || head.length < 4 ? 4 : 4 + readU32(head, 0)
    const signed = head && unlessInvalid(() => decode(signedBase, head.subarray(4, end)))
    const claimed = signed && unlessInvalid(() => decode(baseStatement, signed.statement))
    const { statement = emptyBytes, signatures = [] } = signed ?? {}
    found.push({ path, name: shown(path), statement, signatures, claimed, stream: () => streamOf(path, end) })
  }
  return found.sort((a, b) => (b.claimed?.time ?? 0) - (a.claimed?.time ?? 0))
}

async function readHead(path: string): Promise<Uint8Array> {
  const file = await open(path)
  const { buffer, bytesRead } = await file
    .read(new Uint8Array(headerBytesMax), 0, headerBytesMax, 0)
    .finally(() => file.close())
  return buffer.subarray(0, bytesRead)
}

/** A stream that ends early has another digest, and so its base is not used. */
async function* streamOf(path: string, start: number): AsyncGenerator<Uint8Array> {
  const pieces = createReadStream(path, { start, highWaterMark: 256 * 1024 })[Symbol.asyncIterator]()
  try {
    for (;;) {
      const next = await unlessUnreadable(pieces.next())
      if (next === undefined || next.done === true) return
      yield plainBytes(next.value as Buffer)
    }
  } finally {
    await pieces.return?.()
  }
}

function unlessUnreadable<T>(read: Promise<T>): Promise<T | undefined> {
  return read.catch((error: NodeJS.ErrnoException) => {
    if (error.syscall === undefined) throw error
    return undefined
  })
}

export const isIntact = async ({ claimed, stream }: BaseFile): Promise<boolean> =>
  claimed !== undefined && equalBytes(await digestOfStream(stream()), claimed.digest)

class OtherState extends Error {}

/** Writes the state of a replay as a base. @returns false, and writes nothing, if it is not the state that was signed. */
export async function writeBase(backup: string, signed: SignedBase, batch: ReplayedBatch): Promise<boolean> {
  const { origin, treeSize, rootHash, time, digest } = decode(baseStatement, signed.statement)
  async function* content(): AsyncGenerator<Uint8Array> {
    const [length, header, hash] = [new Uint8Array(4), encode(signedBase, signed), sha256Stream()]
    writeU32(length, 0, header.length)
    yield concatBytes(length, header)
    for await (const piece of baseStream(batch, time)) {
      hash.update(piece)
      yield piece
    }
    if (!equalBytes(hash.digest(), digest) || !equalBytes(rootHash, batch.rootHash)) throw new OtherState()
  }
  const [folder, name] = [new BackupFolder(backup), baseName(origin, treeSize)]
  try {
    await folder.write(name, content())
    await folder.end()
    return true
  } catch (error) {
    await rm(join(backup, `${name}.part`), { force: true })
    if (error instanceof OtherState) return false
    throw error
  }
}

export const otherStateWarning = (origin: string, treeSize: number): string =>
  `A quorum has signed another state of ${origin} at ${treeSize} leaves than its replay computes, so no base was written. The backup is sound, but the replicas may give wrong answers: keep both as evidence, and restore without --fast.`
