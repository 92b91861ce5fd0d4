/**
 * Translates the outcomes of proposals and transfers from the Raft core to {@link Replicator}, without the core's
 * reasons.
 */
import { CipherlogError } from '@cipherlog/core'
import type { DropReason } from '@cipherlog/raft'
import type { ChangeOutcome } from '../../replicator.ts'

const refusals: Readonly<Partial<Record<DropReason, (ChangeOutcome & { outcome: 'refused' })['reason']>>> = {
  'conf-pending': 'pending',
  'conf-invalid': 'invalid',
  'would-lose-quorum': 'quorum',
  'learner-behind': 'behind',
}

export function dropped(reason: DropReason, leaderId: string | undefined): ChangeOutcome {
  const refusal = refusals[reason]
  if (refusal !== undefined) return { outcome: 'refused', reason: refusal }
  return { outcome: 'dropped', reason: reason === 'not-leader' ? 'not-leader' : 'busy', leaderId }
}

const transferFailures = {
  'not-leader': 'this replica does not lead',
  'not-a-voter': 'the target is not another voter of the group',
  superseded: 'another transfer was asked for',
  timeout: 'it did not take over in time',
  'lost-leadership': 'leadership was lost meanwhile',
} as const

export type TransferFailure = keyof typeof transferFailures

export function transferFailed(reason: TransferFailure): CipherlogError {
  return new CipherlogError(
    'ERR_TRANSFER_FAILED',
    `Leadership was not handed over: ${transferFailures[reason]}; check which replica leads, and try again.`,
    { details: { reason } },
  )
}
