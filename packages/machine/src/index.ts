/** The replicated state, as a pure function of the log. */
export type { OpenedBundle } from './plan/open-bundle.ts'
export { groupsAtBackupPoint, groupsIn, hasDirectory, readBackupPoint } from './logs/backup-point.ts'
export type { LogRole, LogSigners, Successor } from './logs/log-role.ts'
export { handOverProposal, membersProposal } from './plan/order-answer.ts'
export { checkpointsProposal, orderProposal } from './plan/order.ts'
export { registryProposal } from './plan/root-sync.ts'
export type { SplitPoint } from './logs/split-point.ts'
export { Ledger, type BegunLedger, type LedgerOptions } from './ledger.ts'
export type { RightGroup } from './logs/merge-states.ts'
export { valueKeys } from './logs/successors.ts'
export { restoredSuccessor, successorBy } from './logs/lost-group.ts'
export { restoredErasures, takeRootRegistry } from './logs/restored-groups.ts'
export { followedEventsIn } from './logs/group-log.ts'
export { openSnapshot } from './open-snapshot.ts'
export { putMemberAddresses, readMemberAddresses } from './state/member-addresses.ts'
export { envelopeOperation, fillWraps, storedEnvelopeOf, storedEnvelopes } from './state/envelopes.ts'
export { rewrapIn } from './plan/rewrap.ts'
export { erasedAtStart, eraseOperation, type BundleOfLeaf } from './state/erasures.ts'
export { isAfter } from './state/positions.ts'
export type { UsedVersion } from './state/version-uses.ts'
export { builtInMachines } from './machines/built-in.ts'
export { neededProof } from './plan/needed-proof.ts'
export type { Admission, ClosedBatch, EntryStamp, Leaf, NeededProof, Plan, Proposal } from './state/entry.ts'
export type { StateMachine } from './machines/state-machine.ts'
export { createMemoryState, type State } from './state/state.ts'
export type { CellEvaluator } from './cells/cells.ts'
export type { StoredAnswer } from './state/sessions.ts'
export { decisionsProposal, isTooLate } from './transactions/decisions.ts'
export type { Lock } from './transactions/locks.ts'
export { machineOf, type LoadedMachine } from './machines/defined.ts'
export {
  baseStream,
  digestOfStream,
  encodeBasePairs,
  keyEventsOfBase,
  isNewestAt,
  liveValues,
  leafAwaitingQuarantine,
  loadBaseStream,
  neededEnvelopes,
  putPrepared,
} from './logs/base-stream.ts'
