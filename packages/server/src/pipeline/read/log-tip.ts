/**
 * Tells a stream that waits for the next leaf whether its replica still follows the log. Silence alone looks the same if the log is
 * idle, and if the replica is cut off, full, hanging or waiting for a snapshot. A read barrier tells these apart, and writes nothing.
 */
import { CipherlogError, type Clock } from '@cipherlog/core'
import { notFollowing } from '../unavailable.ts'

/** The silence after which a barrier begins, and the time for which its success holds. */
const quietMsMax = 2_000
/** An election takes less time, so it ends no stream. */
const doubtMsMax = 3_000

export interface LogTipOptions {
  readonly clock: Pick<Clock, 'monotonic'>
  /** Resolves once every entry that was acknowledged before the call is applied here. */
  readonly caughtUp: () => Promise<void>
  /** A barrier would wake a sleeping group. A new entry or a lost connection wakes it anyway. */
  readonly isAsleep: () => boolean
  readonly onFatal: (error: unknown) => void
}

export class LogTip {
  readonly #options: LogTipOptions
  #confirmedAt = -Infinity
  /** The start of the first barrier after the last one that passed. */
  #doubtedSince: number | undefined
  #isAsking = false

  constructor(options: LogTipOptions) {
    this.#options = options
  }

  /**
   * A waiting stream calls this about once a second. All streams share one barrier.
   * @param waitingSince - the monotonic time at which the stream reached the newest leaf.
   * @throws CipherlogError `ERR_UNAVAILABLE` if other replicas may have newer leaves that do not arrive here.
   */
  requireFollowing(waitingSince: number): void {
    const now = this.#options.clock.monotonic()
    if (this.#options.isAsleep()) return void (this.#doubtedSince = undefined)
    if (this.#doubtedSince === undefined && now < Math.max(waitingSince, this.#confirmedAt) + quietMsMax) return
    this.#doubtedSince ??= now
    this.#ask()
    if (now >= Math.max(waitingSince, this.#doubtedSince) + doubtMsMax) throw notFollowing()
  }

  #ask(): void {
    const { clock, caughtUp, onFatal } = this.#options
    if (this.#isAsking) return
    this.#isAsking = true
    void caughtUp()
      .then(
        () => ([this.#confirmedAt, this.#doubtedSince] = [clock.monotonic(), undefined]),
        // The doubt remains, and the next call asks again.
        (error: unknown) => error instanceof CipherlogError || onFatal(error),
      )
      .finally(() => (this.#isAsking = false))
  }
}
