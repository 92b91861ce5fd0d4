/**
 * The early reads of one handle, in all its logs (docs/reference/threat-model.md).
 *
 * Invariants: no leaf is accepted early if the trust policy requires witnesses. Once a checkpoint has contradicted a quorum, the
 * handle reads no further value.
 */
import type { TimedClock } from '@cipherlog/core'
import { parsePosition, type TrustPolicy } from '@cipherlog/format'
import { withDeadline } from '../../model/deadline.ts'
import type { OpenLog } from '../logs.ts'
import { EarlyLeaves } from './early-leaves.ts'

/** How long a handle that closes waits for the last comparisons. */
const closingMsMax = 5_000

/** @throws RangeError unless the option `early` has one of its values. */
export function checkEarly(early: unknown): void {
  if (early !== undefined && early !== false && early !== 'quorum')
    throw new RangeError("early must be 'quorum' or false")
}

export class EarlyReads {
  /** The option for the reads of updates and transactions. They are early unless the connection has `early: false`. */
  readonly beforeWrite: 'quorum' | false
  readonly #isAllowed: boolean
  readonly #isDefault: boolean
  readonly #byOrigin = new Map<string, EarlyLeaves>()
  #fork: Error | undefined

  /** @param early - the option of the connection. */
  constructor({ witnessesRequired }: TrustPolicy, early: 'quorum' | false | undefined) {
    this.beforeWrite = early ?? 'quorum'
    this.#isAllowed = witnessesRequired === 0
    this.#isDefault = early === 'quorum'
  }

  /** Whether a call with this option reads early. @throws RangeError */
  applyTo(early: 'quorum' | false | undefined): boolean {
    checkEarly(early)
    return early === undefined ? this.#isDefault : early === 'quorum'
  }

  /** Undefined if every read must wait for a checkpoint. */
  of(log: OpenLog): EarlyLeaves | undefined {
    if (!this.#isAllowed) return undefined
    const { origin } = log.view.trusted
    let leaves = this.#byOrigin.get(origin)
    if (leaves === undefined)
      this.#byOrigin.set(origin, (leaves = new EarlyLeaves(log, (evidence) => (this.#fork ??= evidence))))
    return leaves
  }

  /** @throws VerificationError `ERR_VERIFY_SPLIT_VIEW` if a checkpoint has contradicted an early read. */
  requireNoFork(): void {
    if (this.#fork !== undefined) throw this.#fork
  }

  /**
   * Waits for the checkpoints of values that the SDK has read early of its own accord. An update or a transaction that ends
   * without a write calls this, because its caller then acts on the values alone.
   */
  async prove(reads: readonly ({ readonly position: string; readonly treeSize: number } | undefined)[]): Promise<void> {
    if (this.#isDefault) return
    const origins = new Set(reads.flatMap((read) => (read?.treeSize === 0 ? parsePosition(read.position).origin : [])))
    await Promise.all([...origins].map((origin) => this.#byOrigin.get(origin)!.compare()))
  }

  /** Compares the remaining leaves. Undefined if there are none. A cluster that does not answer must not keep a handle open. */
  finish(clock: TimedClock): Promise<unknown> | undefined {
    const logs = [...this.#byOrigin.values()].filter(({ hasUncompared }) => hasUncompared)
    if (logs.length === 0) return undefined
    return Promise.allSettled(logs.map((log) => withDeadline(clock, { timeoutMs: closingMsMax }, () => log.compare())))
  }
}
