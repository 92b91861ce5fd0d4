/**
 * Linearizable reads that wait for the position that they must have applied. One round of heartbeats serves all waiting
 * reads.
 */
import { CipherlogError, NotLeaderError, TransientMap, type TimedClock } from '@cipherlog/core'

/** Longest time a read waits for a quorum. */
const waitMsMax = 5_000
const readsMax = 16_384

interface WaitingRead {
  readonly resolve: (index: number) => void
  readonly reject: (error: unknown) => void
  /** Whether a lease is enough, without a round of heartbeats. */
  readonly lease: boolean
  ticks: number
}

export class ReadBarriers {
  readonly #ask: (context: number, lease: boolean) => void
  readonly #repeatTicks: number
  readonly #clock: TimedClock
  readonly #reads = new TransientMap<number, WaitingRead>()
  #nextContext = 1

  /**
   * @param ask - asks the core, which answers with {@link ready} or {@link failed}, or not at all.
   * @param repeatTicks - number of ticks without an answer after which it is asked again.
   */
  constructor(ask: (context: number, lease: boolean) => void, repeatTicks: number, clock: TimedClock) {
    this.#ask = ask
    this.#repeatTicks = repeatTicks
    this.#clock = clock
  }

  /** Settles a promise with the index. The caller makes it, so that it can share it before the wait begins. */
  wait(lease: boolean, { resolve, reject }: PromiseWithResolvers<number>): void {
    if (this.#reads.size >= readsMax)
      return reject(new CipherlogError('ERR_BUSY', 'Too many reads wait for a quorum; try again soon.'))
    const context = this.#nextContext++
    const cancel = this.#clock.after(waitMsMax, () => {
      if (this.#reads.take(context) === undefined) return
      reject(new CipherlogError('ERR_UNAVAILABLE', 'No quorum confirmed the leader in time; try again.'))
    })
    const done =
      <T>(settle: (value: T) => void) =>
      (value: T) => {
        cancel()
        settle(value)
      }
    this.#reads.set(context, { resolve: done(resolve), reject: done(reject), lease, ticks: 0 })
    try {
      this.#ask(context, lease)
    } catch (error) {
      reject(error)
    }
  }

  /** Asks again: a follower's question or its answer may be lost. */
  tick(): void {
    for (const [context, read] of this.#reads.entries()) {
      if (++read.ticks % this.#repeatTicks === 0) this.#ask(context, read.lease)
    }
  }

  ready(context: number, index: number): void {
    this.#reads.take(context)?.resolve(index)
  }

  failed(context: number, leaderId: string | undefined): void {
    this.#reads.take(context)?.reject(new NotLeaderError(leaderId))
  }

  abortAll(): void {
    for (const [context] of this.#reads.entries()) this.failed(context, undefined)
  }
}
