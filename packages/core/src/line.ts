/**
 * Tells a slow network from a replica that does not answer (docs/internals/design.md "Slow lines"). A line is busy while a
 * message is on its way and bytes move at the minimum rate. Time limits do not count that time.
 */
import type { Clock, TimedClock } from './environment.ts'

/** 256 kbit/s. */
export const slowestBytesPerMs = 32
/** A node holds no more unread answers for one connection. It also bounds how long a faulty replica can stop a limit. */
export const extendingBytesMax = 67_108_864
/** A line that falls silent after a burst stays busy for this long, which covers the repetition of a lost packet. */
const creditMsMax = 2_000
/** A TLS record of 16 KiB takes this long at the minimum rate. */
const lingerMsMax = 500

/** Totals that only grow. */
export interface Traffic {
  readonly busyMs: number
  readonly bytes: number
}

export class Line implements Traffic {
  bytes = 0
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #isOpen: () => boolean
  #busyMs = 0
  #countedAt = 0
  /** The messages that have begun to arrive, and whose readers wait for more. */
  #awaited = 0
  /** The minimum rate would have needed until then for the bytes that have arrived. */
  #creditEnd = 0
  /** The next message may need as long for its first piece as the last piece has needed. */
  #lingerEnd = 0
  #sentBytes = 0
  #sentEnd = 0

  /** @param isOpen - whether there is a connection. A request that waits for one does not make the line busy. */
  constructor(clock: Pick<Clock, 'monotonic'>, isOpen = (): boolean => true) {
    this.#clock = clock
    this.#isOpen = isOpen
  }

  get busyMs(): number {
    this.#count()
    return this.#busyMs
  }

  /** Whether a message is arriving at the minimum rate or faster. */
  get isReceiving(): boolean {
    return this.#clock.monotonic() < this.#receivingEnd
  }

  received(bytes: number): void {
    const now = this.#count()
    this.bytes += bytes
    this.#creditEnd = Math.min(now + creditMsMax, Math.max(now, this.#creditEnd) + bytes / slowestBytesPerMs)
  }

  /** A reader waits for the next piece of a message. @returns a function to call once, when the wait is over. */
  awaitPiece(): () => void {
    const since = this.#count()
    this.#awaited++
    return () => {
      const now = this.#count()
      this.#awaited--
      this.#lingerEnd = Math.max(this.#lingerEnd, now + Math.min(now - since, lingerMsMax))
    }
  }

  /**
   * A sender cannot see the progress of a request, so the line is busy for as long as the minimum rate would need.
   * @returns a function to call once, when the request has an answer or has failed.
   */
  sending(bytes: number): () => void {
    this.bytes += bytes
    this.#sentEnd = this.#count() + (this.#sentBytes += bytes) / slowestBytesPerMs
    return () => {
      this.#sentEnd = Math.min(this.#sentEnd, this.#count() + (this.#sentBytes -= bytes) / slowestBytesPerMs)
    }
  }

  get #receivingEnd(): number {
    return Math.min(this.#creditEnd, this.#awaited > 0 ? Infinity : this.#lingerEnd)
  }

  /** Brings the total up to date. @returns the time. */
  #count(): number {
    const now = this.#clock.monotonic()
    const busyEnd = Math.max(this.#receivingEnd, this.#isOpen() ? this.#sentEnd : 0)
    this.#busyMs += Math.max(0, Math.min(now, busyEnd) - this.#countedAt)
    return (this.#countedAt = now)
  }
}

/** A clock for one time limit. Its monotonic time and its timers stand still while the line is busy, until `bytesMax` have moved. */
export function limitClock(clock: TimedClock, traffic: Traffic, bytesMax = extendingBytesMax): TimedClock {
  const bytesEnd = traffic.bytes + bytesMax
  let [busyMs, at, stoodMs] = [traffic.busyMs, clock.monotonic(), 0]
  const stood = (): number => {
    const [busyBefore, before] = [busyMs, at]
    busyMs = traffic.busyMs
    at = clock.monotonic()
    // The total of several lines can grow faster than time passes.
    if (traffic.bytes < bytesEnd) stoodMs += Math.max(0, Math.min(busyMs - busyBefore, at - before))
    return stoodMs
  }
  return {
    now: () => clock.now(),
    monotonic: () => -stood() + at,
    after(ms, run) {
      let cancel: () => void
      const wait = (left: number, stoodBefore: number): void => {
        cancel = clock.after(left, () => {
          const moreMs = Math.min(left, stood() - stoodBefore)
          if (moreMs < 1) run()
          else wait(moreMs, stoodMs)
        })
      }
      wait(ms, stood())
      return () => cancel()
    },
  }
}
