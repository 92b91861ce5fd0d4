/** Passes a proposal to the planner of its kind. */
import { RefusedError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { entryKinds, leafKinds } from '@cipherlog/format'
import type { EntryStamp, Proposal } from '../state/entry.ts'
import type { OpenedBundle } from './open-bundle.ts'
import { planBundle } from './bundle.ts'
import { checkServes, type PlanContext, type Planned } from './context.ts'
import { planAnswer } from './order-answer.ts'
import { planKeyEvent } from './key-event.ts'
import { planOpening } from './session-opening.ts'
import { planCheckpoints, planOrder } from './order.ts'
import { planQuarantine } from './quarantine.ts'
import { planRegistry } from './root-sync.ts'
import { planDecide } from '../transactions/decide.ts'
import { planDecisions } from '../transactions/decisions.ts'
import { planSettle } from './settle.ts'

/**
 * @param stamp - undefined at admission, when the entry is not in the log yet.
 * @param closedIndex - log index of the last batch record.
 */
export function planEntry(
  context: PlanContext,
  proposal: Proposal,
  logTime: number,
  stamp: EntryStamp | undefined,
  opened: OpenedBundle | undefined,
  closedIndex: number,
): Planned {
  const { quarantines, log } = context
  // Half a merge leaves a group that has handed over, and whose data the rescue still needs.
  if (proposal.kind === leafKinds.settle && proposal.isOfRescue === true) return planSettle(context, proposal)
  if (log.endsWithItsData) checkServes(log)
  const quarantined =
    stamp !== undefined &&
    quarantines.namesIndex(stamp.logIndex) &&
    quarantines.names({ index: stamp.logIndex, digest: sha256(proposal.signed) })
  const mode = { logTime, quarantined, admission: stamp === undefined, opened }
  switch (proposal.kind) {
    case entryKinds.keyEvent:
      return planKeyEvent(context, proposal, mode)
    case entryKinds.sessionOpening:
      return planOpening(context, proposal, mode)
    case entryKinds.commandBundle:
      return planBundle(context, proposal, mode)
    case entryKinds.quarantine:
      return planQuarantine(context, proposal, { stamp, closedIndex })
    case entryKinds.registry:
      return planRegistry(context, proposal, mode)
    case entryKinds.handOver:
    case entryKinds.members:
      return planAnswer(context, proposal)
    case entryKinds.order:
      return planOrder(context, proposal)
    case entryKinds.checkpoints:
      return planCheckpoints(context, proposal)
    case entryKinds.decide:
      return planDecide(context, proposal, mode)
    case entryKinds.decisions:
      return planDecisions(context, proposal)
    default:
      throw new RefusedError('ERR_KIND', `Entries of kind ${proposal.kind} cannot be proposed.`)
  }
}
