/** Reads the committed part of the log for the pipeline: from memory, else from the disk, else from a peer. */
import { aborted, CipherlogError, Signal, type TimedClock } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import type { EntryRef } from '@cipherlog/raft'
import { type Wal, WalPayloadDamagedError } from '@cipherlog/storage'
import type { CommittedEntry } from '../../replicator.ts'
import type { PayloadCache } from './payload-cache.ts'

/**
 * A follower applies commands at most this often, unless a caller waits for them. Commands that are applied together
 * cost much less than commands that each wake the process.
 */
const pacedMs = 25

export interface CommittedEntriesOptions {
  readonly group: Uint8Array
  readonly wal: Pick<Wal, 'read'>
  readonly payloads: PayloadCache
  readonly clock: TimedClock
  readonly refOf: (index: number) => EntryRef
  /** Entries up to here are not in the log any more. */
  readonly compactedIndex: () => number
  /** A snapshot is replacing the log. The reader is about to be stopped, and begins again after the snapshot. */
  readonly isInstalling: () => boolean
  /** Resolves once a damaged payload has been fetched from a peer; without it a damaged payload is an error. */
  readonly filled?: ((index: number) => Promise<void>) | undefined
}

export class CommittedEntries {
  readonly #options: CommittedEntriesOptions
  readonly #news: Signal
  /** Positions of quarantines, ascending. Usually empty. */
  readonly #quarantines: number[] = []
  /** A reader waits with the same signal again and again, so one listener serves all of its waits. */
  readonly #signals = new WeakSet<AbortSignal>()
  #index: number
  #readFrom = 0
  /** The highest index for which a linearizable read has waited. */
  #wantedIndex = 0
  #wokenAt = -Infinity
  #cancelWake: (() => void) | undefined
  #stopped = false

  constructor(index: number, options: CommittedEntriesOptions) {
    this.#index = index
    this.#options = options
    this.#news = new Signal(options.clock)
  }

  /** Index of the last committed entry. */
  get index(): number {
    return this.#index
  }

  /** Where the last read began. Except around a quarantine, that is the first entry which is not applied yet. */
  get readFrom(): number {
    return this.#readFrom
  }

  /** @param isLeader - the writers of these entries wait for their answers here. */
  committedUpTo(index: number, isLeader: boolean): void {
    const { refOf, clock } = this.#options
    let canWait = !isLeader && this.#index >= this.#wantedIndex
    for (let next = this.#index + 1; next <= index; next++) {
      const { kind } = refOf(next)
      if (kind === entryKinds.quarantine) this.#quarantines.push(next)
      // A receipt waits for a mark, and the other kinds are rare.
      canWait &&= kind === entryKinds.commandBundle
    }
    this.#index = index
    const waitMs = canWait ? this.#wokenAt + pacedMs - clock.monotonic() : 0
    if (waitMs > 0) this.#cancelWake ??= clock.after(Math.ceil(waitMs), () => this.#wake())
    else this.#wake()
  }

  /** A read waits until the entries up to `index` are applied. */
  wanted(index: number): void {
    this.#wantedIndex = Math.max(this.#wantedIndex, index)
    if (this.#cancelWake !== undefined) this.#wake()
  }

  #wake(): void {
    this.#cancelWake?.()
    this.#cancelWake = undefined
    this.#wokenAt = this.#options.clock.monotonic()
    this.#news.wake()
  }

  /** Another log or a snapshot has replaced the log. */
  restart(index: number): void {
    this.#index = index
  }

  quarantines(from: number): readonly number[] {
    return this.#quarantines.length === 0 ? [] : this.#quarantines.filter((index) => index >= from)
  }

  /** As {@link Replicator.committed}. */
  async read(from: number, bytesMax: number, signal?: AbortSignal): Promise<readonly CommittedEntry[]> {
    const { compactedIndex, isInstalling } = this.#options
    this.#readFrom = from
    if (signal !== undefined && !this.#signals.has(signal)) {
      this.#signals.add(signal)
      signal.addEventListener('abort', () => this.#news.wake(), { once: true })
    }
    for (;;) {
      while (this.#index < from && !this.#stopped && signal?.aborted !== true) await this.#news.wait(undefined)
      if (this.#stopped || signal?.aborted === true) return []
      if (from > compactedIndex()) {
        const entries = this.#fromMemory(from, bytesMax) ?? (await this.#fromDisk(from, bytesMax, signal))
        if (entries !== undefined) return entries
      } else if (isInstalling()) await this.#news.wait(undefined, signal)
      else {
        throw new CipherlogError(
          'ERR_LOG_COMPACTED',
          `Entry ${from} is not in the log any more; continue from a snapshot.`,
          { details: { index: from, compactedIndex: compactedIndex() } },
        )
      }
    }
  }

  #fromMemory(from: number, bytesMax: number): readonly CommittedEntry[] | undefined {
    const { payloads, refOf } = this.#options
    const out: CommittedEntry[] = []
    let bytes = 0
    for (let index = from; index <= this.#index && bytes < bytesMax; index++) {
      const ref = refOf(index)
      const payload = payloads.get(ref)
      if (payload === undefined) break
      bytes += payload.length
      out.push(committedEntry(ref, payload, payloads.takeCarried(ref)))
    }
    return out.length === 0 ? undefined : out
  }

  /** Undefined if the log changed during the read, or if its first payload was damaged and has been repaired. */
  async #fromDisk(
    from: number,
    bytesMax: number,
    signal: AbortSignal | undefined,
  ): Promise<readonly CommittedEntry[] | undefined> {
    const { wal, group, filled, compactedIndex } = this.#options
    let to = this.#index
    for (;;) {
      try {
        const read = await wal.read(group, from, to, bytesMax)
        return read.map(({ ref, payload }) => committedEntry(ref, payload))
      } catch (error) {
        // The entries were compacted or replaced by a snapshot in the meantime.
        if (compactedIndex() >= from || signal?.aborted === true) return undefined
        if (!(error instanceof WalPayloadDamagedError) || filled === undefined) throw error
        if (error.index === from) {
          await Promise.race([filled(from), aborted(signal)])
          return undefined
        }
        to = error.index - 1
      }
    }
  }

  /** Ends all waiting reads. */
  stop(): void {
    this.#stopped = true
    this.#wake()
  }
}

const committedEntry = (
  { index, time, kind, digest }: EntryRef,
  payload: Uint8Array,
  carried?: object,
): CommittedEntry => ({
  index,
  time,
  kind,
  digest,
  payload,
  carried,
})
