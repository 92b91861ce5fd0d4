/**
 * Plans the answer of a group to the order that is open for it: a `handOver` leaf to a split or merge, a `members` leaf
 * to a move. If the group hands over, only the batch record follows the answer, and the log ends there.
 *
 * In a merge the right group answers first, and only it may decline. The left one hands over once the directory shows
 * the end of the right one. Otherwise one of them could have ended for a successor that never begins.
 */
import { decode, emptyBytes, encode, RefusedError } from '@cipherlog/core'
import { leafKinds, orderAnswer, unsignedLeaf, type OrderAnswer } from '@cipherlog/format'
import { answerKind, isRightOf } from '@cipherlog/registry'
import type { Proposal } from '../state/entry.ts'
import { acceptUnsigned, checkNoBody, type PlanContext, type Planned } from './context.ts'
import { checkNoLocks } from '../transactions/prepare.ts'

/** The proposal of a `handOver` entry. */
export function handOverProposal(answer: OrderAnswer): Proposal {
  return answerProposal(leafKinds.handOver, answer)
}

/**
 * The proposal of a `members` entry. A leader accepts a move once the joint configuration of the old and the new
 * members is active.
 */
export function membersProposal(answer: OrderAnswer): Proposal {
  return answerProposal(leafKinds.members, answer)
}

function answerProposal(kind: number, answer: OrderAnswer): Proposal {
  return { kind, signed: encode(unsignedLeaf, [encode(orderAnswer, answer)]), body: emptyBytes }
}

export function planAnswer(context: PlanContext, proposal: Proposal): Planned {
  const { log, group } = context
  checkNoBody(proposal)
  if (log.kind !== 'group')
    throw new RefusedError(
      'ERR_OTHER_GROUP',
      'The root log cannot answer an order; send the answer to the group that has the order.',
    )
  const { kind, signed } = proposal
  const answer = decode(orderAnswer, decode(unsignedLeaf, signed)[0])
  const { openOrder } = log
  if (openOrder === undefined || answer.order !== openOrder.number || kind !== answerKind(openOrder)) {
    throw new RefusedError(
      'ERR_GROUP_ORDER',
      `Order ${answer.order} is not open for this group, or its answer is of another kind; sync with the root log, and answer the open order.`,
      { details: { order: answer.order, open: openOrder?.number } },
    )
  }
  if (
    openOrder.change.type === 'merge' &&
    !isRightOf(openOrder, group) &&
    (log.waitsForNeighbour || !answer.accepted)
  ) {
    throw new RefusedError(
      'ERR_GROUP_ORDER',
      `Order ${answer.order} merges this group with its right neighbour, which must answer first; hand over once the root log has recorded the end of that neighbour.`,
      { details: { order: answer.order } },
    )
  }
  if (kind === leafKinds.handOver && answer.accepted) checkNoLocks(context, 'The hand-over')
  return acceptUnsigned(context, proposal, (leafIndex) => log.answer(answer, leafIndex))
}
