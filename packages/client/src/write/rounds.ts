/**
 * Keeps the bundles of a busy client in step across its logs. A bundle costs the replicas far more than a command does.
 * Callers that get their answers from one log write to all logs next. If each log sent its next bundle at once, much of
 * the client's load would wait in queues, and the bundles would be small.
 *
 * A round consists of the bundles that are sent before the first of them is answered. From then until the last answer,
 * further bundles wait and fill up.
 *
 * Invariants: nothing waits after a round of one bundle or of few commands. A log that is slow or down delays the others
 * once for each of its bundles, by {@link holdMsMax} at most.
 */
import type { TimedClock } from '@cipherlog/core'

/** With fewer commands under way, bundles would not grow enough to make up for the wait. */
export const roundCommandsMin = 32
/** The wait lasts at most this many times as long as the first answer took. */
export const holdFactor = 3
export const holdMsMax = 50

interface Round {
  readonly startedAt: number
  commands: number
  unanswered: number
}

export class Rounds {
  readonly #clock: TimedClock
  #round: Round | undefined
  /** Defined while bundles wait. */
  #hold: { readonly ended: PromiseWithResolvers<void>; cancelTimer: () => void } | undefined

  constructor(clock: TimedClock) {
    this.#clock = clock
  }

  /** Resolves when the next round begins. Undefined if a bundle can be sent at once. */
  get next(): Promise<void> | undefined {
    return this.#hold?.ended.promise
  }

  /** Counts a bundle that is sent. @returns the function to call when it is answered or has failed. */
  sent(commands: number): () => void {
    const round = (this.#round ??= { startedAt: this.#clock.monotonic(), commands: 0, unanswered: 0 })
    round.commands += commands
    round.unanswered++
    return () => this.#answered(round)
  }

  #answered(round: Round): void {
    round.unanswered--
    if (round !== this.#round) return
    if (this.#hold !== undefined) {
      if (round.unanswered > 0) return
      // The callers of the last answer make their next calls in this turn of the event loop.
      this.#hold.cancelTimer()
      this.#hold.cancelTimer = this.#clock.after(0, () => this.#end())
    } else if (round.unanswered === 0 || round.commands < roundCommandsMin) {
      this.#end()
    } else {
      const ms = Math.min(holdFactor * (this.#clock.monotonic() - round.startedAt), holdMsMax)
      this.#hold = { ended: Promise.withResolvers(), cancelTimer: this.#clock.after(ms, () => this.#end()) }
    }
  }

  #end(): void {
    this.#hold?.cancelTimer()
    this.#hold?.ended.resolve()
    this.#hold = undefined
    this.#round = undefined
  }
}
