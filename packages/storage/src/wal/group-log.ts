/**
 * The log of one group in memory: its HardState, its entries without payloads, and the location of each payload.
 *
 * Invariant: entries are `baseIndex + 1 … lastIndex` without gaps, and their terms never decrease.
 */
import { InvariantViolation, invariant } from '@cipherlog/core'
import { walRecordBytes } from '@cipherlog/format/wal-record'
import type { EntryRef, HardState } from '@cipherlog/raft'
import type { Segment } from './segment.ts'
import type { WalBase, WalRecovery } from './wal.ts'

/** An entry. Its payload is in memory, on disk, or both. */
export interface Slot {
  readonly ref: EntryRef
  /** Set until the entry is durable. From then on the payload is read from disk. */
  payload: Uint8Array | undefined
  /** Segment with its record; undefined until the record is written. */
  segment: Segment | undefined
  offset: number
  /** The payload on disk is damaged or missing. */
  damaged: boolean
}

/** Records that the payload of a written entry is damaged or missing. */
export function markDamaged(slot: Slot): void {
  slot.damaged = true
  slot.segment!.hasDamage = true
}

/** A group's data that this disk may have lost (wal.ts, {@link WalRecovery}). */
export interface GroupRecovery extends Pick<WalRecovery, 'reason' | 'fromIndex' | 'termUnknown'> {
  /** Entries after the gap, a run without gaps. */
  known: Slot[]
  /** A `resume` record says after which entry the log continues. */
  resumed: boolean
  /** Something was written during this recovery. Only a `settled` record ends it then, even if more records are lost. */
  entered?: boolean
}

export class GroupLog {
  /** 16 bytes. */
  readonly id: Uint8Array
  hardState: HardState | undefined
  baseIndex = 0
  baseTerm = 0
  /** Log time of entry `baseIndex`. */
  baseTime = 0
  #slots: Slot[] = []
  /** Newest term in which a batch was written. */
  fencingTerm = 0
  recovery: GroupRecovery | undefined

  constructor(id: Uint8Array) {
    this.id = id.slice()
  }

  get lastIndex(): number {
    return this.baseIndex + this.#slots.length
  }

  get refs(): EntryRef[] {
    return this.#slots.map((slot) => slot.ref)
  }

  /** Entries whose payload is damaged or missing. */
  get damaged(): Slot[] {
    return this.#slots.filter((slot) => slot.damaged)
  }

  /** Entry `index`, or the one of that index after the gap that a recovery fills. @throws RangeError if there is none. */
  slot(index: number): Slot {
    const slot = this.find(index)
    if (slot === undefined) {
      throw new RangeError(`entry ${index} is not in the log, which holds ${this.baseIndex + 1} to ${this.lastIndex}`)
    }
    return slot
  }

  /** As {@link slot}, but undefined if there is none. */
  find(index: number): Slot | undefined {
    const known = this.recovery?.known ?? []
    return this.#slots[index - this.baseIndex - 1] ?? known[index - (known[0]?.ref.index ?? 0)]
  }

  /** The entries above `index`. */
  slotsAbove(index: number): Slot[] {
    return this.#slots.slice(Math.max(0, index - this.baseIndex))
  }

  /** Bytes of the records that hold the entries above `index`. */
  recordBytesAbove(index: number): number {
    let bytes = 0
    for (let at = Math.max(0, index - this.baseIndex); at < this.#slots.length; at++) {
      bytes += walRecordBytes(this.#slots[at]!.ref.bytes)
    }
    return bytes
  }

  /** Term of entry `index`, which is the base or later. */
  termOf(index: number): number {
    return index === this.baseIndex ? this.baseTerm : this.slot(index).ref.term
  }

  /**
   * Whether the log holds, or begins after, an entry of this index and term. All earlier entries are then the same too
   * (Raft §3.5).
   */
  matches(index: number, term: number): boolean {
    return index >= this.baseIndex && index <= this.lastIndex && this.termOf(index) === term
  }

  /** The base of a log that continues after entry `index`, which is the base or a later entry. */
  baseAt(index: number): WalBase {
    if (index === this.baseIndex) return { index, term: this.baseTerm, time: this.baseTime }
    const { term, time } = this.slot(index).ref
    return { index, term, time }
  }

  push(slot: Slot): void {
    const { index, term } = slot.ref
    const problem = this.#problemOf(index, term)
    if (problem !== undefined) throw new InvariantViolation(`The entry does not follow the log: ${problem}`, { index })
    this.#slots.push(slot)
  }

  #problemOf(index: number, term: number): string | undefined {
    if (index !== this.lastIndex + 1) return `index ${index} after ${this.lastIndex}`
    const last = this.termOf(this.lastIndex)
    return term < last || term < 1 ? `term ${term} after ${last}` : undefined
  }

  /** Drops entry `from` and all later ones. */
  truncate(from: number): void {
    invariant(from > this.baseIndex && from <= this.lastIndex + 1, 'A truncation must start inside the log', {
      from,
      baseIndex: this.baseIndex,
      lastIndex: this.lastIndex,
    })
    this.#slots.length = from - this.baseIndex - 1
  }

  /** Drops all entries. The log continues after `base`. */
  startAfter(base: WalBase): void {
    this.baseIndex = base.index
    this.baseTerm = base.term
    this.baseTime = base.time
    this.#slots = []
  }

  /** Drops the first entries, up to the last one whose payload is in `segments`. */
  compact(segments: ReadonlySet<Segment>): void {
    let count = 0
    while (count < this.#slots.length) {
      const { segment } = this.#slots[count]!
      if (segment === undefined || !segments.has(segment)) break
      count++
    }
    const last = this.#slots[count - 1]
    if (last === undefined) return
    this.baseIndex = last.ref.index
    this.baseTerm = last.ref.term
    this.baseTime = last.ref.time
    this.#slots.splice(0, count)
  }
}

/** The highest term in which the replica is known to have promised something. */
export function termAtLeast({ hardState, fencingTerm }: GroupLog): number {
  return Math.max(hardState?.term ?? 0, fencingTerm)
}

/** A log's recovery in the form that callers see. */
export function recoveryOf(log: GroupLog): WalRecovery | undefined {
  if (log.recovery === undefined) return undefined
  const { reason, fromIndex, termUnknown, known } = log.recovery
  return { reason, fromIndex, termUnknown, termAtLeast: termAtLeast(log), known: known.map((slot) => slot.ref) }
}
