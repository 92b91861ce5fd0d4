/** The bytes of a segment and its refs file, and the headers in them. Decides nothing; scan.ts does. */
import { CipherlogError, equalBytes, errorCode, toHex } from '@cipherlog/core'
import {
  decodeWalSegmentHeader,
  readWalRecordHeader,
  walLayouts,
  type WalLayout,
  walPayloadCrcBytes,
  type WalRecordHeader,
  walSegmentHeaderBytes,
  type WalSegmentHeader,
} from '@cipherlog/format/wal-record'
import { WalCorruptError } from '../errors.ts'
import { segmentNames } from './segment.ts'
import type { WalIdentity } from './wal.ts'

export interface SegmentFiles {
  readonly firstSequence: number
  /** First sequence number of the next segment; undefined for the last segment. */
  readonly endSequence: number | undefined
  /** Undefined if the file is missing. */
  readonly wal: Uint8Array | undefined
  readonly refs: Uint8Array | undefined
}

/** The owner and first sequence number of a segment, as its headers must state them. */
export type SegmentIdentity = WalIdentity & { readonly firstSequence: number }

interface FoundHeader {
  readonly header: WalRecordHeader
  readonly raw: Uint8Array
}

export class SegmentBytes {
  readonly name: string
  readonly wal: Uint8Array
  readonly refs: Uint8Array
  readonly walHeader: WalSegmentHeader | undefined
  readonly refsHeader: WalSegmentHeader | undefined
  readonly layout: WalLayout
  /** End of the nonzero bytes in both files. */
  readonly walEnd: number
  readonly refsEnd: number
  /** Number after the last record whose header in the refs file can be read. */
  readonly copyCount: number
  readonly #firstSequence: number

  /** @throws {@link WalCorruptError}, `ERR_DATA_DIR_FOREIGN` if a header contradicts `expected`. */
  constructor({ wal, refs, endSequence }: SegmentFiles, expected: SegmentIdentity) {
    this.#firstSequence = expected.firstSequence
    this.name = segmentNames(expected.firstSequence).wal
    this.wal = wal ?? new Uint8Array(0)
    this.refs = refs ?? new Uint8Array(0)
    const { v1, v2 } = walLayouts
    this.walHeader = headerOf(this.wal, v2.magic) ?? headerOf(this.wal, v1.magic)
    this.refsHeader = headerOf(this.refs, v2.refsMagic) ?? headerOf(this.refs, v1.refsMagic)
    for (const header of [this.walHeader, this.refsHeader]) {
      if (header !== undefined) checkIdentity(this.name, header, expected)
    }
    const isV1 = this.walHeader?.magic === v1.magic || this.refsHeader?.magic === v1.refsMagic
    this.layout = isV1 ? v1 : v2
    this.walEnd = endOfContent(this.wal)
    this.refsEnd = endOfContent(this.refs)
    let copyCount = Math.min(this.slots, (endSequence ?? Infinity) - expected.firstSequence)
    while (copyCount > 0 && this.copyOf(copyCount - 1) === undefined) copyCount--
    this.copyCount = copyCount
  }

  /** Number of records for which the refs file has bytes. */
  get slots(): number {
    return Math.max(0, Math.ceil((this.refsEnd - walSegmentHeaderBytes) / this.layout.headerBytes))
  }

  /** The header of record `number` in the segment, if it is readable. */
  ownAt(offset: number, number: number): FoundHeader | undefined {
    return this.#headerAt(this.wal, offset, number)
  }

  /** The header of record `number` in the refs file, if it is readable. */
  copyOf(number: number): FoundHeader | undefined {
    return this.#headerAt(this.refs, this.#slotAt(number), number)
  }

  /** The bytes of record `number`'s header in the refs file. */
  slotOf(number: number): Uint8Array {
    const at = this.#slotAt(number)
    return this.refs.subarray(at, at + this.layout.headerBytes)
  }

  #slotAt(number: number): number {
    return walSegmentHeaderBytes + number * this.layout.headerBytes
  }

  /** The header at `at`, if its CRC-32 is right and it belongs to record `number`. */
  #headerAt(bytes: Uint8Array, at: number, number: number): FoundHeader | undefined {
    const header = attempt(() => readWalRecordHeader(bytes, at, this.layout))
    if (header?.sequence !== this.#firstSequence + number) return undefined
    return { header, raw: bytes.subarray(at, at + this.layout.headerBytes) }
  }

  /**
   * The next record after `number` whose position after `from` can be found: the bytes of its copy occur in the
   * segment, or its position follows from such a record. Only copies are trusted, because payloads may hold bytes that
   * look like records.
   */
  locateAfter(number: number, from: number): { readonly number: number; readonly offset: number } | undefined {
    const haystack = Buffer.from(this.wal.buffer, this.wal.byteOffset, this.wal.length)
    for (let at = number + 1; at < this.copyCount; at++) {
      const copy = this.copyOf(at)
      const offset = copy === undefined ? -1 : haystack.indexOf(copy.raw, from)
      if (offset === -1) continue
      let first = { number: at, offset }
      while (first.number - 1 > number) {
        const before = this.copyOf(first.number - 1)
        if (before === undefined) break
        first = { number: first.number - 1, offset: first.offset - this.#recordBytes(before.header) }
      }
      return first.offset > from ? first : { number: at, offset }
    }
    return undefined
  }

  #recordBytes({ bytes }: WalRecordHeader): number {
    return this.layout.headerBytes + bytes + walPayloadCrcBytes
  }
}

const zeros = Buffer.alloc(64 * 1024)

/** Length without the zeros at the end. */
function endOfContent(bytes: Uint8Array): number {
  let end = bytes.length
  // A segment may be almost all zeros, so whole blocks are compared first.
  while (end >= zeros.length && zeros.equals(bytes.subarray(end - zeros.length, end))) end -= zeros.length
  while (end > 0 && bytes[end - 1] === 0) end--
  return end
}

function headerOf(bytes: Uint8Array, magic: number): WalSegmentHeader | undefined {
  return attempt(() => decodeWalSegmentHeader(bytes, magic))
}

function checkIdentity(name: string, header: WalSegmentHeader, expected: SegmentIdentity): void {
  if (!equalBytes(header.cluster, expected.cluster) || !equalBytes(header.peerId, expected.peerId)) {
    throw new CipherlogError(
      'ERR_DATA_DIR_FOREIGN',
      `${name} belongs to replica ${toHex(header.peerId)} of cluster ${toHex(header.cluster)}; start this replica with its own data directory.`,
      { details: { cluster: toHex(header.cluster), peerId: toHex(header.peerId) } },
    )
  }
  if (header.firstSequence !== expected.firstSequence) {
    throw new WalCorruptError(name, 0, `its header says that it starts with record ${header.firstSequence}`)
  }
}

/** The result, or undefined if the bytes are not a valid encoding. */
function attempt<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (errorCode(error)?.startsWith('ERR_DECODE_')) return undefined
    throw error
  }
}
