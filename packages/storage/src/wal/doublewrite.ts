/**
 * The doublewrite file: a second copy of the newest flushes, until the refs file has their headers.
 *
 * A short flush is written to the segment and to this file at the same time, and acknowledged once both are synced. A
 * crash may tear both writes. So if neither copy is whole, the flush was never acknowledged. If it was acknowledged,
 * damage to one file leaves the copy in the other.
 *
 * This file does not change the order in which segment and refs file are written.
 */
import { crc32 } from 'node:zlib'
import { concatBytes, equalBytes, readU32, writeU32 } from '@cipherlog/core'
import { walRecordBytes, walRecordHeaderBytes, walRecordKinds } from '@cipherlog/format/wal-record'
import type { Disk, DiskFile } from '../disk/disk.ts'
import type { Batch, Flush } from './flush.ts'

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
export interface Frames {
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
   * The frames for a flush; undefined if the flush is not written twice.
   * @param confirmedSequence - the refs file has the headers of all records below this number, so their frames may be
   *   overwritten.
   */
  frames(
    { before, records, endSequence }: Flush,
    batches: readonly Batch[],
    confirmedSequence: number,
  ): Frames | undefined {
    // A frame without records would end the file.
    const written = batches.filter(({ drafts }) => drafts.length > 0)
    const bytes = records.length + written.length * (frameHeadBytes + frameCrcBytes)
    if (before === undefined || records.length === 0 || records.length > recordsBytesMax) return undefined
    if (!batches.every(onlyGrows)) return undefined
    const position = confirmedSequence >= this.#endSequence ? 0 : this.#position
    if (position + bytes > fileBytes) return undefined
    this.#position = position + bytes
    this.#endSequence = endSequence
    return { position, bytes: encodeFrames(before, records, written, bytes) }
  }

  /** Resolves once the frames are durable. */
  async write({ position, bytes }: Frames): Promise<void> {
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
 * Whether a batch only adds entries or changes the HardState. An earlier release may have truncated a torn flush without
 * reading this file. If it then appended nothing, the flush is found again after the upgrade. This is harmless for these
 * records, but a snapshot must not appear after the replica has started without it.
 */
function onlyGrows({ drafts }: Batch): boolean {
  return drafts.every(({ kind }) => kind === walRecordKinds.entry || kind === walRecordKinds.hardState)
}

/** Each batch gets a frame, because a damaged segment can be whole up to any batch of a flush. */
function encodeFrames(before: Uint8Array, flush: Uint8Array, batches: readonly Batch[], bytes: number): Uint8Array {
  const out = new Uint8Array(bytes)
  let [previous, from, at] = [before, 0, 0]
  for (const { drafts } of batches) {
    const length = drafts.reduce((sum, { payload }) => sum + walRecordBytes(payload.length), 0)
    const records = flush.subarray(from, from + length)
    const crcAt = at + frameHeadBytes + length
    writeU32(out, at, length)
    out.set(previous, at + 4)
    out.set(records, at + frameHeadBytes)
    writeU32(out, crcAt, crc32(out.subarray(at, crcAt)))
    previous = lastHeader(records)
    from += length
    at = crcAt + frameCrcBytes
  }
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
    if (equalBytes(file.subarray(at + 4, at + frameHeadBytes), before)) {
      found.push(records)
      before = lastHeader(records)
    }
    at = crcAt + frameCrcBytes
  }
  return concatBytes(...found)
}

function lastHeader(records: Uint8Array): Uint8Array {
  let at = 0
  for (let next = 0; next < records.length; next += walRecordBytes(readU32(records, next))) at = next
  return records.subarray(at, at + walRecordHeaderBytes)
}
