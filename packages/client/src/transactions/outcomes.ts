/** The ends of an attempt to commit, in one log and across groups. */
import { CipherlogError, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { verdictName, verdicts } from '@cipherlog/format'
import type { CallOptions } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import type { OpenLog } from '../trust/logs.ts'
import type { CommandOutcome } from '../write/bundler.ts'
import type { Done } from '../write/done.ts'
import { explainingOmission } from '../write/safeguards.ts'
import type { SealedWrite } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'

/** The commands of a transaction for one log. */
export interface Part {
  readonly log: OpenLog
  readonly sealed: readonly SealedWrite[]
  readonly commands: readonly AtomicWrite[]
  /** For each command, its index among those of the transaction. */
  readonly indexes: readonly number[]
}

export interface Committed {
  readonly id: string | undefined
  readonly writes: (options: CallOptions) => Promise<Done[]>
  /** Present if the transaction has appends that may have no positions yet. */
  readonly awaitAppends?: (options: CallOptions) => Promise<void>
}

/** The attempt has had no effect, and another one may succeed. */
export class Conflict {
  /** The name of a verdict, or `ended` if a log has ended. */
  readonly reason: string
  readonly write: Pick<AtomicWrite, 'namespace' | 'name'> | undefined
  /** The rejection, with the index of its command among those of the transaction. */
  readonly rejected: (CommandOutcome & { readonly index: number }) | undefined

  constructor(reason: string, write?: AtomicWrite, rejected?: Conflict['rejected']) {
    this.reason = reason
    this.write = write
    this.rejected = rejected
  }
}

/** These depend on other transactions or on time. The last two come only to an indexed write with an idempotency key. */
const passing: readonly number[] = [
  verdicts.changed,
  verdicts.locked,
  verdicts.notAfter,
  verdicts.aborted,
  verdicts.repeated,
  verdicts.unclaimed,
]

/**
 * Prepares the next attempt after a log has rejected a part.
 * @throws RejectedError if another attempt would get the same verdict.
 */
export async function conflictOf(
  writer: Writer,
  { sealed, commands, indexes }: Part,
  outcomes: readonly CommandOutcome[],
): Promise<Conflict> {
  let conflict: Conflict | undefined
  for (const [i, outcome] of outcomes.entries()) {
    const { log, verdict, leaf, command } = outcome
    if (verdict === verdicts.atomic) continue
    const write = commands[i]!
    if (!passing.includes(verdict) && !(await writer.needsResealing(sealed[i]!, outcome))) {
      const failed = { index: indexes[i]!, op: write.place.op, name: write.name }
      const error = new RejectedError(verdict, `${log.trusted.origin}#${leaf}.${command}`, undefined, failed)
      throw explainingOmission(error, write)
    }
    conflict ??= new Conflict(verdictName(verdict), write, { ...outcome, index: indexes[i]! })
  }
  return conflict ?? new Conflict(verdictName(verdicts.atomic))
}

/** A commit was sent, and nothing proves that it has failed. */
export function outcomeUnknown(cause: unknown): unknown {
  if (!(cause instanceof CipherlogError) || cause.code === 'ERR_VERIFY_ANSWER') return cause
  const error = new ProposalOutcomeUnknownError(
    `The transaction may have committed, as a whole, but no replica has confirmed its outcome (${cause.code}). Run it again only if it can tell that it has run, for example by a name that it writes.`,
  )
  return Object.assign(error, { cause })
}

/** Callers take every other code to mean that nothing was written, and a result would promise an order. */
export function appendsUnconfirmed({ id }: Committed, cause: unknown): ProposalOutcomeUnknownError {
  const error = new ProposalOutcomeUnknownError(
    'The transaction has committed, but a group has not confirmed its appends, so later appends may come before them. Do not run it again. To keep the order, read each of its partitions before you append to it.',
  )
  return Object.assign(error, { cause, details: { committed: true, transaction: id } })
}
