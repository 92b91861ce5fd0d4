/** Encodes appends that are written together. */
import {
  walRecordBytes,
  type WalRecordHeader,
  walRecordHeaderBytes,
  walRecordKinds,
  writeWalRecord,
} from '@cipherlog/format/wal-record'
import { type Draft, hardStateDraft, plainDraft } from './drafts.ts'
import { type Group, type Groups, recordWritten } from './groups.ts'
import type { Segment } from './segment.ts'

const u32Max = 0xffff_ffff
/** Flushes between these lengths use one buffer, because new memory costs a page fault for every 4 KiB. */
const [sharedBytesMin, sharedBytesMax] = [65_536, 4 * 1024 * 1024]

/** The records of one append. After a crash all of them count, or none. */
export interface Batch {
  readonly group: Group
  readonly drafts: readonly Draft[]
  readonly payloadBytes: number
  readonly fencingTerm: number
}

/** Batches that are written together, encoded. */
export interface Flush {
  readonly segment: Segment
  /** Where the records begin in the segment. */
  readonly position: number
  readonly firstSequence: number
  /** Sequence number after the last record. */
  readonly endSequence: number
  /** Header of the record before, if that record is in the same segment and was written by this process. */
  readonly before: Uint8Array | undefined
  /** Valid until the next flush is encoded. */
  readonly records: Uint8Array
  readonly headers: Uint8Array
}

export class FlushEncoder {
  readonly #groups: Groups
  #nextSequence: number
  #flushNumber = 0
  #shared: Uint8Array | undefined
  /** The last record. */
  #last: { readonly segment: Segment; readonly header: Uint8Array } | undefined

  /** @param nextSequence - the sequence number of the first record that will be written. */
  constructor(groups: Groups, nextSequence: number) {
    this.#groups = groups
    this.#nextSequence = nextSequence
  }

  get nextSequence(): number {
    return this.#nextSequence
  }

  /** One flush is written at a time, and its records overwrite every byte of their room. */
  #roomFor(bytes: number): Uint8Array {
    if (bytes < sharedBytesMin || bytes > sharedBytesMax) return new Uint8Array(bytes)
    return (this.#shared ??= new Uint8Array(sharedBytesMax)).subarray(0, bytes)
  }

  /** Encodes batches for the end of `segment`. */
  encode(segment: Segment, batches: readonly Batch[]): Flush {
    this.#flushNumber++
    const isNew = segment.nextSequence === segment.firstSequence
    const appends = isNew ? [...this.#segmentStart(), ...batches] : batches
    let bytes = 0
    let records = 0
    for (const { drafts } of appends) {
      records += drafts.length
      for (const { payload } of drafts) bytes += walRecordBytes(payload.length)
    }
    const flush: Flush = {
      segment,
      position: segment.bytes,
      firstSequence: this.#nextSequence,
      endSequence: this.#nextSequence + records,
      before: this.#last?.segment === segment ? this.#last.header : undefined,
      records: this.#roomFor(bytes),
      headers: new Uint8Array(records * walRecordHeaderBytes),
    }
    let at = 0
    for (const { group, drafts, fencingTerm } of appends) {
      const token = this.#nextToken(group, fencingTerm, drafts.length)
      for (const [number, draft] of drafts.entries()) {
        const { slot, payload, kind, entryKind, term, index, time, digest } = draft
        const header: WalRecordHeader = {
          kind,
          entryKind,
          term,
          index,
          time,
          digest,
          group: group.log.id,
          bytes: payload.length,
          endOfBatch: number === drafts.length - 1,
          sequence: this.#nextSequence,
          fencingTerm: token.term,
          fencingFlush: token.flush,
        }
        writeWalRecord(flush.records, at, header, payload)
        const copyAt = (this.#nextSequence - flush.firstSequence) * walRecordHeaderBytes
        flush.headers.set(flush.records.subarray(at, at + walRecordHeaderBytes), copyAt)
        if (slot !== undefined) {
          slot.segment = segment
          slot.offset = segment.bytes + at
          segment.recordEntry(group.hex, slot.ref.index)
        }
        recordWritten(group, draft)
        at += walRecordBytes(payload.length)
        this.#nextSequence++
      }
    }
    segment.bytes += at
    segment.nextSequence = this.#nextSequence
    if (records > 0) this.#last = { segment, header: flush.headers.subarray(-walRecordHeaderBytes) }
    return flush
  }

  /**
   * The records that a new segment repeats, so that it can be read without earlier segments. They must not end the
   * recovery of a group that has lost records.
   */
  #segmentStart(): Batch[] {
    const out: Batch[] = []
    for (const group of this.#groups.all()) {
      const { hardState, recovery, ...at } = group.written
      if (group.token.flush === 0 || recovery === 'open') continue
      const drafts = [plainDraft(walRecordKinds[recovery === 'resumed' ? 'resume' : 'start'], at.index, at)]
      if (hardState !== undefined && recovery === undefined) drafts.push(hardStateDraft(hardState))
      out.push({ group, drafts, payloadBytes: 0, fencingTerm: group.token.term })
    }
    return out
  }

  #nextToken(group: Group, term: number, records: number): { term: number; flush: number } {
    const { token } = group
    if (records > 0 && (term > token.term || token.flush === 0)) {
      group.token = { term, flush: 1, flushNumber: this.#flushNumber }
    } else if (records > 0 && token.flushNumber !== this.#flushNumber) {
      // The flush number stops at its maximum. A token must never decrease, and within a term the sequence number
      // orders the records.
      group.token = { term, flush: Math.min(token.flush + 1, u32Max), flushNumber: this.#flushNumber }
    }
    return group.token
  }
}
