/**
 * Paces the snapshots of a node. All replicas of a log take a snapshot at the same entry, so no quorum is free of that
 * work. While the node applies entries, its snapshots therefore work in short slices and leave the time between them to
 * the writers. On an idle node they run at full speed.
 *
 * Invariant: except for the one wait for its turn, a wait ends one period after its slice began. So a snapshot ends under
 * any load, and an event loop that is slow by itself causes no further wait.
 */
import { Batched, batchesOf, sleep, type Sequence, type TimedClock } from '@cipherlog/core'

/** A slice ends with the first batch after this time. */
export const sliceMs = 2
/** Under load, the node begins one slice in this time. */
export const periodMs = 20
/** A small snapshot is not delayed at all: pacing begins after this time or this many items. */
export const unpacedMs = 100
export const unpacedItems = 1_000
/**
 * A long scan makes LevelDB start the compactions that it has put off, and nothing can pace those. The replicas of a
 * log therefore begin their scans this far apart, so that a quorum stays fast.
 */
export const turnMs = 2_000
/** The node counts as idle after this time without an entry. It spans the gap in which writers wait for a split. */
export const idleAfterMs = 2_000

/** All logs of a node share one instance. */
export class SnapshotPacer {
  readonly #clock: TimedClock
  readonly #progress: () => number
  #lastProgress: number | undefined
  #idleAt = -Infinity
  /** The sequences that are being read. They share the slices. */
  #running = 0

  /** @param progress - a number that changes whenever a log of the node applies an entry. */
  constructor(clock: TimedClock, progress: () => number) {
    this.#clock = clock
    this.#progress = progress
  }

  /**
   * The same items, with waits between their batches. The time that the reader spends on a batch counts as work.
   * @param isUrgent - whether something waits for the end. Then there are no more waits.
   * @param turn - the number of replicas that begin before this one.
   */
  paced<T>(items: Sequence<T>, isUrgent: () => boolean, turn = 0): Batched<T> {
    return new Batched(this.#batches(items, isUrgent, turn))
  }

  async *#batches<T>(items: Sequence<T>, isUrgent: () => boolean, turn: number): AsyncGenerator<readonly T[]> {
    const clock = this.#clock
    const start = clock.monotonic()
    let sliceStart = start
    let count = 0
    let turnAt: number | undefined
    this.#lastProgress = this.#running === 0 ? this.#progress() : this.#lastProgress
    this.#running++
    try {
      for await (const batch of batchesOf(items)) {
        yield batch
        count += batch.length
        if (count >= unpacedItems && turnAt === undefined) {
          turnAt = clock.monotonic() + turn * turnMs
          while (clock.monotonic() < turnAt && this.#hasLoad(clock.monotonic()) && !isUrgent())
            await sleep(clock, periodMs)
        }
        const now = clock.monotonic()
        if (now - sliceStart < sliceMs) continue
        const waitMs = sliceStart + periodMs * this.#running - now
        const isSmall = now - start < unpacedMs && count < unpacedItems
        if (this.#hasLoad(now) && !isSmall && waitMs > 0 && !isUrgent()) await sleep(clock, waitMs)
        sliceStart = clock.monotonic()
      }
    } finally {
      this.#running--
    }
  }

  #hasLoad(now: number): boolean {
    const progress = this.#progress()
    if (progress !== this.#lastProgress) this.#idleAt = now + idleAfterMs
    this.#lastProgress = progress
    return now < this.#idleAt
  }
}
