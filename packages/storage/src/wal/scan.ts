/**
 * Reads one segment and its refs file, and classifies each record: good, repaired, a hole, lost or torn. Pure.
 *
 * Each record is first written and synced in the segment. Then its header is written and synced in the refs file. A
 * record is acknowledged only after that, or once it is also whole in the doublewrite file (recover.ts). So:
 *
 * - A header in the refs file belongs to a record that was once whole on this disk. If its payload is not whole now, it
 *   is damaged and not torn. The entry becomes a hole, whose header is known.
 * - A record whose header is unreadable in both files is lost. Later records are found again by their copies.
 * - Bytes after the last whole append, in the last segment, are torn if the refs file exists and is empty at this
 *   position, or if the segment is empty there. They are truncated, unless the doublewrite file has them. If both files
 *   have bytes there, the record may have been acknowledged, and counts as lost.
 *
 * So damage at a single position never makes an acknowledged record look torn: for that, the record and its copy in the
 * other file would both have to be zeroed. A torn record takes its whole append with it, which was not acknowledged
 * either.
 */
import { hash } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { equalBytes, readU32, writeU32 } from '@cipherlog/core'
import {
  encodeWalSegmentHeader,
  type WalLayout,
  walPayloadCrcBytes,
  type WalRecordHeader,
  walRecordKinds,
  walSegmentHeaderBytes,
} from '@cipherlog/format/wal-record'
import { WalCorruptError } from '../errors.ts'
import { ScanReport, type LostRecords, type Patch, type ScannedDamage, type ScannedRecord } from './scan-report.ts'
import { SegmentBytes, type SegmentFiles, type SegmentIdentity } from './segment-bytes.ts'
import type { WalDamage, WalIdentity } from './wal.ts'

export type { ScannedRecord } from './scan-report.ts'

export interface ScannedSegment {
  readonly layout: WalLayout
  readonly items: readonly (ScannedRecord | LostRecords)[]
  /** Sequence number after the last record, lost ones included. */
  readonly nextSequence: number
  /** Length of the segment without its torn tail. */
  readonly walBytes: number
  /** The last records are lost, so the position of the next one is unknown. */
  readonly lostTail: boolean
  /** Header of the last record; undefined if there is none or it is lost. */
  readonly lastHeader: Uint8Array | undefined
  /** Bytes of a torn tail. */
  readonly bytesCut: number
  /** Bytes to write into the segment: repairs, and records that had no header in the refs file yet. */
  readonly walPatches: readonly Patch[]
  /** Length of the refs file, and the bytes to write into it; none if it is correct. */
  readonly refsBytes: number
  /** Nonzero bytes beyond that length. */
  readonly refsCut: number
  readonly refsPatch: Patch | undefined
  readonly recordsRepaired: number
  readonly refsRepaired: number
  readonly damage: readonly ScannedDamage[]
}

/**
 * @param checkDigests - compares every payload with its SHA-256. Otherwise entries are only compared with their CRC-32,
 *   because every read compares them with their digest.
 * @throws {@link WalCorruptError} if the owner of the segment cannot be determined, `ERR_DATA_DIR_FOREIGN` if it
 *   belongs to another cluster or replica.
 */
export function scanSegment(files: SegmentFiles, identity: WalIdentity, checkDigests = false): ScannedSegment {
  return new SegmentScan(files, identity, checkDigests).run()
}

class SegmentScan {
  readonly #bytes: SegmentBytes
  readonly #expected: SegmentIdentity
  /** Number of records; undefined in the last segment. */
  readonly #count: number | undefined
  readonly #checkDigests: boolean
  readonly #found = new ScanReport()
  #lostTail = false

  constructor(files: SegmentFiles, identity: WalIdentity, checkDigests: boolean) {
    const { firstSequence, endSequence } = files
    this.#expected = { ...identity, firstSequence }
    this.#bytes = new SegmentBytes(files, this.#expected)
    this.#count = endSequence === undefined ? undefined : endSequence - firstSequence
    this.#checkDigests = checkDigests
  }

  run(): ScannedSegment {
    const found = this.#found
    const { layout, walHeader, walEnd, refsEnd } = this.#bytes
    while (!this.#isAtEnd()) if (!this.#step()) break
    if (this.#count === undefined && found.whole.raws < found.raws.length && !this.#lostTail) {
      this.#stopAt('an append is incomplete')
    }
    if (found.raws.length > 0 && walHeader === undefined) this.#repairSegmentHeader()
    const { refsBytes, refsPatch } = this.#refsFile()
    const { items, raws, offset, patches, recordsRepaired, refsRepaired, damage } = found
    return {
      layout,
      items,
      nextSequence: this.#expected.firstSequence + raws.length,
      walBytes: offset,
      lostTail: this.#lostTail,
      lastHeader: raws.at(-1),
      bytesCut: this.#lostTail ? 0 : Math.max(0, walEnd - offset),
      walPatches: patches,
      refsBytes,
      refsCut: Math.max(0, refsEnd - refsBytes),
      refsPatch,
      recordsRepaired,
      refsRepaired,
      damage,
    }
  }

  #isAtEnd(): boolean {
    const { raws, offset } = this.#found
    if (this.#count !== undefined) return raws.length === this.#count
    return raws.length >= this.#bytes.copyCount && offset >= this.#bytes.walEnd
  }

  /** Takes the next record. Returns false if nothing after it can be found. */
  #step(): boolean {
    const found = this.#found
    const { wal, layout } = this.#bytes
    const { offset } = found
    const number = found.raws.length
    const own = this.#bytes.ownAt(offset, number)
    // If the bytes are equal, one check is enough.
    const slot = this.#bytes.slotOf(number)
    const copy = own !== undefined && Buffer.compare(own.raw, slot) === 0 ? own : this.#bytes.copyOf(number)
    const contradict = own !== undefined && copy !== undefined && copy !== own
    const known = contradict ? undefined : (own ?? copy)
    if (known === undefined) {
      return this.#lose(
        contradict
          ? 'a record and its copy in the refs file differ'
          : 'the header of a record and its copy are both unreadable',
      )
    }
    const { header, raw } = known
    const end = offset + layout.headerBytes + header.bytes + walPayloadCrcBytes
    const payload = wal.subarray(offset + layout.headerBytes, end - walPayloadCrcBytes)
    const mustMatch = own === undefined || header.kind !== walRecordKinds.entry || this.#checkDigests
    const state = payloadState(payload, wal.subarray(end - walPayloadCrcBytes, end), header, mustMatch)
    if (state === 'damaged') {
      if (this.#isTorn()) return this.#stopAt('the payload of a record is incomplete')
      if (header.kind === walRecordKinds.entry) {
        this.#report(`the payload of entry ${header.index} is damaged or missing`, 'hole', {
          kind: 'payload',
          number: header.index,
        })
      } else {
        this.#report(`the vote in a HardState of term ${header.term} is unreadable`, 'mended', { kind: 'vote' })
      }
      if (own === undefined) this.#repair(raw.slice())
    } else if (own === undefined || state === 'checksum') {
      this.#repair(wholeRecord(raw, payload))
      this.#report('a header or checksum of a record is damaged', 'mended', { kind: 'header' })
    } else if (copy === undefined) {
      // The record may be in the page cache only, after a sync that failed. Writing it again makes it durable.
      found.patches.push({ position: offset, bytes: wal.slice(offset, end) })
    }
    if (copy === undefined) found.refsRepaired++
    found.items.push({
      header,
      offset,
      payload: header.kind === walRecordKinds.hardState && state !== 'damaged' ? payload.slice() : undefined,
      damaged: state === 'damaged',
    })
    found.raws.push(raw)
    found.offset = end
    if (header.endOfBatch) found.markWhole()
    return true
  }

  /** Skips an unreadable record. Continues at the next one that can be found, if there is any. */
  #lose(reason: string): boolean {
    const number = this.#found.raws.length
    const next = this.#bytes.locateAfter(number, this.#found.offset)
    if (next !== undefined) {
      this.#pushLost(next.number - number, reason)
      this.#found.offset = next.offset
      return true
    }
    if (this.#isTorn()) return this.#stopAt('a record is incomplete')
    return this.#loseTail(reason)
  }

  #loseTail(reason: string): false {
    const number = this.#found.raws.length
    const end = this.#count ?? Math.max(this.#bytes.slots, number + 1)
    this.#pushLost(end - number, reason)
    this.#lostTail = true
    return false
  }

  #pushLost(lost: number, reason: string): void {
    const found = this.#found
    this.#report(reason, 'doubt')
    found.items.push({ lost, offset: found.offset })
    for (let i = 0; i < lost; i++) found.raws.push(undefined)
    found.markWhole()
  }

  /** Truncates the bytes after the last whole append if they were torn. Otherwise they are lost. */
  #stopAt(reason: string): false {
    if (!this.#isTorn()) return this.#loseTail(reason)
    this.#found.cutToWhole()
    this.#report(reason, 'cut')
    return false
  }

  /** Whether the bytes after the last whole append are torn: neither file proves that they were acknowledged. */
  #isTorn(): boolean {
    if (this.#count !== undefined) return false
    const { raws, offset } = this.#found.whole
    const { copyCount, walEnd, refsEnd, refsHeader, layout } = this.#bytes
    if (copyCount > raws) return false
    if (walEnd <= offset) return true
    // A segment gets its first record after both its headers are durable. So these bytes are damaged and not torn.
    if (refsHeader === undefined) return false
    return refsEnd <= walSegmentHeaderBytes + raws * layout.headerBytes
  }

  /**
   * If both headers are damaged, the header is made from the data directory's identity and the file's name, provided
   * that the records agree with it.
   */
  #repairSegmentHeader(): void {
    const { name, refsHeader, layout } = this.#bytes
    const { raws, patches, damage } = this.#found
    if (refsHeader === undefined && raws.every((raw) => raw === undefined)) {
      throw new WalCorruptError(name, 0, 'nothing in the segment or its copy is readable')
    }
    patches.unshift({ position: 0, bytes: encodeWalSegmentHeader({ ...this.#expected, magic: layout.magic }) })
    this.#found.recordsRepaired++
    damage.push({ segment: name, offset: 0, reason: 'the segment header is damaged', outcome: 'mended' })
  }

  /** The bytes that the refs file must hold, from the first difference on. */
  #refsFile(): { refsBytes: number; refsPatch: Patch | undefined } {
    const { refs, refsHeader, layout } = this.#bytes
    const { raws } = this.#found
    const refsBytes = walSegmentHeaderBytes + raws.length * layout.headerBytes
    const out = new Uint8Array(refsBytes)
    // If this header were good and nothing followed it, the file would say that the tail was torn.
    const keepsHeader = this.#lostTail && refsHeader === undefined
    if (keepsHeader) out.set(refs.subarray(0, walSegmentHeaderBytes))
    else out.set(encodeWalSegmentHeader({ magic: layout.refsMagic, ...this.#expected }))
    raws.forEach((raw, number) => {
      out.set(raw ?? this.#bytes.slotOf(number), walSegmentHeaderBytes + number * layout.headerBytes)
    })
    let from = 0
    while (from < refsBytes && refs[from] === out[from]) from++
    return { refsBytes, refsPatch: from === refsBytes ? undefined : { position: from, bytes: out.slice(from) } }
  }

  /** Repairs the record at the current offset. */
  #repair(bytes: Uint8Array): void {
    this.#found.patches.push({ position: this.#found.offset, bytes })
    this.#found.recordsRepaired++
  }

  #report(reason: string, outcome: WalDamage['outcome'], what: Pick<ScannedDamage, 'kind' | 'number'> = {}): void {
    this.#found.damage.push({ segment: this.#bytes.name, offset: this.#found.offset, reason, outcome, ...what })
  }
}

/** `checksum`: the payload has the right digest, and only its CRC-32 is wrong. */
function payloadState(
  payload: Uint8Array,
  crcBytes: Uint8Array,
  { bytes, digest }: WalRecordHeader,
  mustMatch: boolean,
): 'good' | 'checksum' | 'damaged' {
  if (payload.length !== bytes) return 'damaged'
  const checksumHolds = crcBytes.length === walPayloadCrcBytes && crc32(payload) === readU32(crcBytes, 0)
  if (checksumHolds && !mustMatch) return 'good'
  if (!equalBytes(hash('sha256', payload, 'buffer'), digest)) return 'damaged'
  return checksumHolds ? 'good' : 'checksum'
}

function wholeRecord(header: Uint8Array, payload: Uint8Array): Uint8Array {
  const out = new Uint8Array(header.length + payload.length + walPayloadCrcBytes)
  out.set(header)
  out.set(payload, header.length)
  writeU32(out, header.length + payload.length, crc32(payload))
  return out
}
