/**
 * Plans a `decisions` entry, by which a group learns what the root log has decided. The group's leader proposes it, and it is
 * unsigned: each replica checks the signatures of the root log's cosigners. No clock of the group decides about a lock.
 *
 * The entry brings no key event and does not renew the group's attestation. It may show key events that wait for the locks,
 * and must not prolong the rights that these events end.
 */
import { decode, emptyBytes, encode, equalBytes, RefusedError } from '@cipherlog/core'
import { leafKinds, unsignedLeaf, type BatchRecord } from '@cipherlog/format'
import { decisionsLeaf, emptyDecisionChain, extendDecisionChain, type DecisionsLeaf } from '@cipherlog/format/decisions'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { openRootRecord } from '@cipherlog/registry'
import { acceptUnsigned, checkNoBody, type PlanContext, type Planned } from '../plan/context.ts'
import { checkedAttestation } from '../plan/root-sync.ts'
import type { Proposal } from '../state/entry.ts'
import { mapKey } from '../state/state.ts'
import { abortedLeaves, type Lock } from './locks.ts'
import { checkKnowsTransactions } from './prepare.ts'

/** The proposal of a `decisions` entry. */
export function decisionsProposal(leaf: DecisionsLeaf): Proposal {
  return { kind: leafKinds.decisions, signed: encode(unsignedLeaf, [encode(decisionsLeaf, leaf)]), body: emptyBytes }
}

/**
 * Whether the root log can commit a transaction in no batch after this record.
 * @param registryNumber - the group's newest key event. All its locks name that one.
 */
export function isTooLate({ deadline }: Pick<Lock, 'deadline'>, registryNumber: number, record: BatchRecord): boolean {
  return record.logTime > deadline || record.registryHead.number > registryNumber
}

export function planDecisions(context: PlanContext, proposal: Proposal): Planned {
  const { log, locks, registry } = context
  checkKnowsTransactions(context)
  checkNoBody(proposal)
  if (log.kind !== 'group')
    throw new RefusedError('ERR_OTHER_GROUP', 'The root log has no locks; send the entry to a group.')
  const leaf = decode(decisionsLeaf, decode(unsignedLeaf, proposal.signed)[0])
  const { batchRecord: record, treeSize } = checkedAttestation(() => openRootRecord(registry, leaf))
  const { before, links } = leaf
  const isEmpty = record.decisions === undefined
  const head = links.reduce(extendDecisionChain, before)
  if (isEmpty !== (links.length === 0) || !equalBytes(head, record.decisions ?? emptyDecisionChain)) {
    throw new RefusedError(
      'ERR_GROUP_WORD',
      'The decisions are not those that the batch record of the root log covers.',
    )
  }
  const committed = new Set(links.flatMap((link) => link.committed).map(mapKey))
  const aborted = new Set(links.flatMap((link) => link.aborted).map(mapKey))
  const [changed, ended]: [Lock[], Lock[]] = [[], []]
  for (const lock of locks.all) {
    if (lock.committed) continue
    if (committed.has(mapKey(lock.id))) changed.push({ ...lock, committed: true })
    else if (aborted.has(mapKey(lock.id))) ended.push(lock)
    else if (!leavesNoGap(leaf, lock)) continue
    else if (isTooLate(lock, registry.head.number, record)) ended.push(lock)
    else if (treeSize > (lock.undecidedIn ?? 0)) changed.push({ ...lock, undecidedIn: treeSize })
  }
  // Anybody can propose the entry, so it must not be repeatable.
  if (changed.length + ended.length === 0) {
    throw new RefusedError(
      'ERR_GROUP_WORD',
      'The decisions of the root log contain nothing new about the locks of this group.',
    )
  }
  const change = (): void => {
    for (const lock of changed) locks.update(lock)
    for (const lock of ended) locks.abort(lock, context.generation)
  }
  return acceptUnsigned(context, proposal, change, abortedLeaves(ended))
}

/** Whether no batch before the links can have committed the transaction. */
function leavesNoGap({ links: [first] }: DecisionsLeaf, { deadline, undecidedIn = 0 }: Lock): boolean {
  return first === undefined || first.since < deadline - transactionMsMax || first.firstLeaf <= undecidedIn
}
