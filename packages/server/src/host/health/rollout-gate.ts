/**
 * Answers `/readyz?whole`, which holds up a rollout until a restarted node has its whole history again. Plain readiness would let
 * the next node stop while this one still depends on it for old values.
 *
 * A node that serves must not leave its load balancer over history. So the gate never closes again, and it also opens if the
 * backfill stands still, because then no waiting helps and all nodes could be in that state.
 */
import type { Clock } from '@cipherlog/core'
import type { RolloutReadiness } from '../../node-api.ts'
import { readinessOf, type Problem, type ProblemCode } from '../../problem.ts'

const stallMsMax = 300_000
/** While a node has one of these, another node may have the only copy of something. */
const lacking: readonly ProblemCode[] = ['history-missing', 'state-missing', 'trail-damaged', 'log-damaged']

export class RolloutGate {
  readonly #clock: Pick<Clock, 'monotonic'>
  #isOpen = false
  #progress: { readonly missingLeaves: number; readonly at: number } | undefined

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  answer(problems: readonly Problem[], missingLeaves: number): RolloutReadiness {
    const { ok, reasons } = readinessOf(problems)
    const whole = ok && !problems.some(({ code }) => lacking.includes(code))
    const now = this.#clock.monotonic()
    if (!ok || this.#progress?.missingLeaves !== missingLeaves) this.#progress = { missingLeaves, at: now }
    this.#isOpen ||= whole || now - this.#progress.at >= stallMsMax
    const lost = problems.some(({ code }) => code === 'values-lost')
    return { ok: ok && this.#isOpen, reasons, whole, missingLeaves, ...(lost && { lost }) }
  }
}
