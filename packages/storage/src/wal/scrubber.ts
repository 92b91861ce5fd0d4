/**
 * Rereads the segments of a log that no longer grow, at a bounded rate, so that damage is found while peers can still
 * repair it. The host calls `tick` regularly; this file has no timer.
 *
 * Invariant: a repair writes only bytes of the other copy, so a crash leaves one good copy.
 */
import { hash } from 'node:crypto'
import type { Clock } from '@cipherlog/core'
import type { EntryRef } from '@cipherlog/raft'
import {
  readWalRecordHeader,
  walPayloadCrcBytes,
  walRecordKinds,
  walSegmentHeaderBytes,
  type WalRecordHeader,
} from '@cipherlog/format/wal-record'
import { equalBytes, errorCode, toHex } from '@cipherlog/core'
import type { Wal, WalScrub } from './wal.ts'
import { markDamaged } from './group-log.ts'
import type { Groups } from './groups.ts'
import type { Segment } from './segment.ts'
import { readingAhead } from './readable.ts'

/** A read costs far more than checking a small record, so records are read in pieces of up to this size. */
const aheadBytesMax = 256 * 1024

export interface ScrubberOptions {
  readonly clock: Pick<Clock, 'monotonic'>
  /** Average rate. At 1 MiB/s, a pass over 10 GiB takes three hours. */
  readonly bytesPerSecond: number
  /** Called for every step that found something: holes to repair, or lost headers to report. */
  readonly onFound: (found: WalScrub) => void
}

export interface Scrubber {
  /**
   * Rereads as much as the time since the last tick allows, at most one second's worth. Resolves when that is done.
   * Does nothing while an earlier call is under way.
   * @throws as {@link Wal.scrub}.
   */
  tick(): Promise<void>
  /** Number of finished passes over the whole log. */
  readonly passes: number
}

export function createScrubber(wal: Pick<Wal, 'scrub'>, { clock, bytesPerSecond, onFound }: ScrubberOptions): Scrubber {
  let passes = 0
  let last = clock.monotonic()
  /** Bytes that may be reread now; negative after a large record. */
  let budget = 0
  let busy = false
  return {
    get passes() {
      return passes
    },
    async tick() {
      if (busy) return
      const now = clock.monotonic()
      budget = Math.min(bytesPerSecond, budget + ((now - last) * bytesPerSecond) / 1000)
      last = now
      if (budget < 1) return
      busy = true
      try {
        const found = await wal.scrub(budget)
        budget -= found.bytes
        if (found.finished) {
          passes++
          // A short log is reread once a second and not at every tick.
          budget = Math.min(budget, 1 - bytesPerSecond)
        }
        if (found.repaired > 0 || found.holes.length > 0 || found.headersLost > 0) onFound(found)
      } finally {
        busy = false
      }
    },
  }
}

/** Walks through the segments of a log, one step for each call. */
export class LogScrub {
  readonly #segments: readonly Segment[]
  readonly #groups: Groups
  /**
   * The segment that was scrubbed last, and the position at which to continue; `next` is undefined if the segment is
   * done.
   */
  #last: { readonly firstSequence: number; readonly next: ScrubCursor | undefined } | undefined

  constructor(segments: readonly Segment[], groups: Groups) {
    this.#segments = segments
    this.#groups = groups
  }

  /** @param inPlace - runs a write into existing records. */
  async step(bytesMax: number, inPlace: <T>(write: () => Promise<T>) => Promise<T>): Promise<WalScrub> {
    const found = { bytes: 0, repaired: 0, headersLost: 0, finished: false }
    const holes: { group: Uint8Array; ref: EntryRef }[] = []
    while (found.bytes < bytesMax && !found.finished) {
      const segment = this.#nextSegment()
      if (segment === undefined) {
        this.#last = undefined
        found.finished = true
        break
      }
      const start = { sequence: segment.firstSequence, offset: walSegmentHeaderBytes }
      const { firstSequence, next } = this.#last ?? {}
      const cursor = firstSequence === segment.firstSequence && next !== undefined ? next : start
      const stretch = await inPlace(() => scrubSegment(segment, cursor, bytesMax - found.bytes))
      this.#last = { firstSequence: segment.firstSequence, next: stretch.next }
      found.bytes += stretch.bytes
      found.repaired += stretch.repaired
      if (!segment.lossReported) found.headersLost += stretch.headersLost
      segment.lossReported ||= stretch.headersLost > 0
      for (const { groupHex, index, offset } of stretch.damaged) {
        const log = this.#groups.find(groupHex)?.log
        const slot = log?.find(index)
        // Truncated and compacted entries are no loss.
        if (slot?.segment !== segment || slot.offset !== offset) continue
        if (slot.damaged) continue
        markDamaged(slot)
        holes.push({ group: log!.id.slice(), ref: slot.ref })
      }
    }
    return { ...found, holes }
  }

  /** The next segment to scrub. Undefined after the last one that no longer grows. */
  #nextSegment(): Segment | undefined {
    const { firstSequence = -1, next } = this.#last ?? {}
    return this.#segments
      .slice(0, -1)
      .find((one) => (next === undefined ? one.firstSequence > firstSequence : one.firstSequence >= firstSequence))
  }
}

/** The position at which scrubbing continues. */
interface ScrubCursor {
  /** Sequence number of the next record. */
  readonly sequence: number
  readonly offset: number
}

interface ScrubbedStretch {
  /** Undefined at the end of the segment. */
  readonly next: ScrubCursor | undefined
  readonly bytes: number
  readonly repaired: number
  readonly headersLost: number
  /** Entries whose payload does not fit their header. */
  readonly damaged: readonly { readonly groupHex: string; readonly index: number; readonly offset: number }[]
}

/**
 * Rereads a part of a segment. Compares each header with its copy and repairs the damaged one, and compares each
 * payload with its SHA-256.
 */
async function scrubSegment(segment: Segment, from: ScrubCursor, bytesMax: number): Promise<ScrubbedStretch> {
  const { headerBytes } = segment.layout
  const damaged: { groupHex: string; index: number; offset: number }[] = []
  const aheadBytes = Math.ceil(Math.min(bytesMax, aheadBytesMax))
  const [readWal, readRefs] = [readingAhead(segment.wal, aheadBytes), readingAhead(segment.refs, aheadBytes)]
  let { sequence, offset } = from
  let bytes = 0
  let repaired = 0
  while (sequence < segment.nextSequence && bytes < bytesMax) {
    const refsAt = segment.refsPosition(sequence)
    const [ownBytes, copyBytes] = [await readWal(offset, headerBytes), await readRefs(refsAt, headerBytes)]
    const own = headerOf(ownBytes, segment, sequence)
    const copy = headerOf(copyBytes, segment, sequence)
    const header = own ?? copy
    if (header === undefined || (own !== undefined && copy !== undefined && !equalBytes(ownBytes, copyBytes))) {
      // The position of the next record is unknown too.
      return { next: undefined, bytes, repaired, headersLost: segment.nextSequence - sequence, damaged }
    }
    if (own === undefined) await segment.wal.write(copyBytes, offset)
    if (copy === undefined) await segment.refs.write(ownBytes, refsAt)
    if (own === undefined || copy === undefined) repaired++
    const payload = await readWal(segment.payloadPosition(offset), header.bytes)
    const isWhole = payload.length === header.bytes && equalBytes(hash('sha256', payload, 'buffer'), header.digest)
    if (!isWhole && header.kind === walRecordKinds.entry) {
      damaged.push({ groupHex: toHex(header.group), index: header.index, offset })
    }
    const length = headerBytes + header.bytes + walPayloadCrcBytes
    bytes += length + headerBytes
    offset += length
    sequence++
  }
  const next = sequence < segment.nextSequence ? { sequence, offset } : undefined
  return { next, bytes, repaired, headersLost: 0, damaged }
}

function headerOf(bytes: Uint8Array, segment: Segment, sequence: number): WalRecordHeader | undefined {
  try {
    const header = readWalRecordHeader(bytes, 0, segment.layout)
    return header.sequence === sequence ? header : undefined
  } catch (error) {
    if (errorCode(error)?.startsWith('ERR_DECODE_')) return undefined
    throw error
  }
}
