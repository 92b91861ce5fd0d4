/**
 * The doublewrite file: a second copy of the newest flushes, until the refs file has their headers.
 *
 * A short flush is written to the segment and to this file at the same time, and acknowledged once both are synced. A
 * crash may tear both writes. So if neither copy is whole, the flush was never acknowledged. If it was acknowledged,
 * damage to one file leaves the copy in the other.
 *
 * Older versions ignore this file. The order in which segment and refs file are written, which they rely on, is kept.
 */
import { crc32 } from 'node:zlib'
import { concatBytes, emptyBytes, equalBytes, readU32, writeU32 } from '@cipherlog/core'
import { walRecordBytes, walRecordHeaderBytes, walRecordKinds } from '@cipherlog/format/wal-record'
import { type Disk, type DiskFile } from '../disk/disk.ts'
import { type Batch, type Flush } from './flush.ts'

export const doublewriteName = 'doublewrite'

/**
 * Longest flush that is written twice: a few dozen commands. For longer ones the second copy costs a busy disk
 * more time than it saves.
 */
const recordsBytesMax = 32 * 1024
const fileBytes = 1024 * 1024

/** Before the records of a frame: their length, and the header of the record before them. */
const frameHeadBytes = 4 + walRecordHeaderBytes
const frameCrcBytes = 4

/** A flush as it is stored in the doublewrite file. */
export interface Frame {
  readonly position: number
  readonly bytes: Uint8Array
}

export class Doublewrite {
  readonly #disk: Disk
  readonly #preallocatedBytes: number
  #file: DiskFile | undefined
  /** The next frame goes here. */
  #position = 0
  /** Bytes from the start that may hold frames. */
  #writtenBytes = 0
  /** Sequence number after the last record in the file. */
  #endSequence = 0

  /** @param preallocatedBytes - length of a new segment, which this file gets too up to its largest length. */
  constructor(disk: Disk, preallocatedBytes: number) {
    this.#disk = disk
    this.#preallocatedBytes = Math.min(fileBytes, preallocatedBytes)
  }

  /**
   * The frame for a flush; undefined if the flush is not written twice.
   * @param confirmedSequence - the refs file has the headers of all records below this number, so their frames may be
   *   overwritten.
   */
  frame(
    { before, records, endSequence }: Flush,
    batches: readonly Batch[],
    confirmedSequence: number,
  ): Frame | undefined {
    const bytes = frameHeadBytes + records.length + frameCrcBytes
    if (before === undefined || records.length === 0 || records.length > recordsBytesMax) return undefined
    if (!batches.every(onlyGrows)) return undefined
    const position = confirmedSequence >= this.#endSequence ? 0 : this.#position
    if (position + bytes > fileBytes) return undefined
    this.#position = position + bytes
    this.#endSequence = endSequence
    return { position, bytes: encodeFrame(before, records) }
  }

  /** Resolves once the frame is durable. */
  async write({ position, bytes }: Frame): Promise<void> {
    this.#file ??= await this.#create()
    this.#writtenBytes = Math.max(this.#writtenBytes, position + bytes.length)
    await this.#file.write(bytes, position)
  }

  /** Overwrites all frames, also those of an earlier process. The refs files must have the headers of their records. */
  async clear(): Promise<void> {
    this.#position = 0
    this.#file ??= await this.#create()
    if (this.#writtenBytes > 0) await this.#file.write(new Uint8Array(this.#writtenBytes), 0)
    this.#writtenBytes = 0
  }

  async #create(): Promise<DiskFile> {
    const file = await this.#disk.open(doublewriteName, { durable: true })
    // Drops the frames of an earlier process. Their records are in the segment.
    await file.truncate(0)
    if (this.#preallocatedBytes > 0) await file.truncate(this.#preallocatedBytes)
    await file.datasync()
    await this.#disk.syncDirectory('')
    return file
  }

  async close(): Promise<void> {
    await this.#file?.close()
  }
}

/**
 * Whether a batch only adds entries or changes the HardState. An older version truncates a torn flush without reading
 * this file. If it then appends nothing, the flush is found again after the next upgrade. This is harmless for these
 * records, but a snapshot must not appear after the replica has started without it.
 */
function onlyGrows({ drafts }: Batch): boolean {
  return drafts.every(({ kind }) => kind === walRecordKinds.entry || kind === walRecordKinds.hardState)
}

function encodeFrame(before: Uint8Array, records: Uint8Array): Uint8Array {
  const out = new Uint8Array(frameHeadBytes + records.length + frameCrcBytes)
  writeU32(out, 0, records.length)
  out.set(before, 4)
  out.set(records, frameHeadBytes)
  const crcAt = out.length - frameCrcBytes
  writeU32(out, crcAt, crc32(out.subarray(0, crcAt)))
  return out
}

/** The records in a doublewrite file that follow the record with the header `last`. */
export function recordsAfter(last: Uint8Array, file: Uint8Array): Uint8Array {
  const found: Uint8Array[] = []
  let before = last
  for (let at = 0; at + frameHeadBytes + frameCrcBytes <= file.length;) {
    const length = readU32(file, at)
    const crcAt = at + frameHeadBytes + length
    if (length === 0 || crcAt + frameCrcBytes > file.length) break
    if (readU32(file, crcAt) !== crc32(file.subarray(at, crcAt))) break
    const records = file.subarray(at + frameHeadBytes, crcAt)
    const isNext = equalBytes(file.subarray(at + 4, at + frameHeadBytes), before)
    const rest = isNext ? records : restAfter(before, records)
    if (rest.length > 0) {
      found.push(rest)
      before = lastHeader(rest)
    }
    at = crcAt + frameCrcBytes
  }
  return concatBytes(...found)
}

/** A flush can hold several appends, and the segment may be whole only up to one of them. */
function restAfter(header: Uint8Array, records: Uint8Array): Uint8Array {
  for (let at = 0; at < records.length;) {
    const next = at + walRecordBytes(readU32(records, at))
    if (equalBytes(records.subarray(at, at + walRecordHeaderBytes), header)) return records.subarray(next)
    at = next
  }
  return emptyBytes
}

function lastHeader(records: Uint8Array): Uint8Array {
  let at = 0
  for (let next = 0; next < records.length; next += walRecordBytes(readU32(records, next))) at = next
  return records.subarray(at, at + walRecordHeaderBytes)
}
