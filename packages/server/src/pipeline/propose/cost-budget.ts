/**
 * Bounds the work that a leader has admitted and not applied yet, in milliseconds (docs/reference/protocol.md "Admission"). Above
 * the bound a proposal is refused at once, so that queues stay short and a writer learns when to try again.
 *
 * The budget is fair between owners: while others wait too, no owner gets more than half. An owner without admitted
 * work may exceed the bound once that half is free. Otherwise a bundle that costs more than the whole bound could never
 * be admitted.
 */
import { RefusedError } from '@cipherlog/core'

/** A refused owner counts as waiting for this time. */
const waitingMs = 1_000
const retryAfterMsMin = 10
const retryAfterMsMax = 1_000

export class CostBudget {
  readonly #costMsMax: number
  readonly #monotonic: () => number
  readonly #held = new Map<string, number>()
  /** Until when a refused owner counts as waiting. */
  readonly #waiting = new Map<string, number>()
  #total = 0

  constructor(costMsMax: number, monotonic: () => number) {
    this.#costMsMax = costMsMax
    this.#monotonic = monotonic
  }

  /** The milliseconds of work that are reserved. */
  get total(): number {
    return this.#total
  }

  /**
   * Reserves `costMs` for `owner`, who must be authenticated.
   * @returns a function that releases it; to be called once.
   * @throws RefusedError `ERR_BUSY` with `retryAfterMs`.
   */
  take(owner: string, costMs: number): () => void {
    const held = this.#held.get(owner) ?? 0
    const half = this.#costMsMax / 2
    const fits = this.#total + costMs <= this.#costMsMax || (held === 0 && this.#total <= half)
    const fair = held === 0 || held + costMs <= half || !this.#othersWait(owner)
    if (!fits || !fair) {
      this.#waiting.set(owner, this.#monotonic() + waitingMs)
      throw busy(this.#total)
    }
    this.#waiting.delete(owner)
    this.#held.set(owner, held + costMs)
    this.#total += costMs
    return () => {
      const rest = this.#held.get(owner)! - costMs
      // A sum of fractions may miss zero by a rounding error.
      if (rest < 1e-9) this.#held.delete(owner)
      else this.#held.set(owner, rest)
      this.#total = this.#held.size === 0 ? 0 : this.#total - costMs
    }
  }

  #othersWait(owner: string): boolean {
    for (const other of this.#held.keys()) if (other !== owner) return true
    const now = this.#monotonic()
    for (const [other, until] of this.#waiting) {
      if (until < now) this.#waiting.delete(other)
      else if (other !== owner) return true
    }
    return false
  }
}

/** The writer should wait and resend the same bytes. @param unappliedMs - work that is in progress. */
export function busy(unappliedMs: number): RefusedError {
  const retryAfterMs = Math.min(retryAfterMsMax, Math.max(retryAfterMsMin, Math.ceil(unappliedMs)))
  return new RefusedError(
    'ERR_BUSY',
    'The leader has more work than it can apply soon; wait and send the same bytes again.',
    { details: { retryAfterMs } },
  )
}
