/**
 * The registry says who may sign, seal, read and cosign. It also verifies checkpoints, receipts and registry proofs.
 */
export {
  Registry,
  type CheckContext,
  type CheckedKeyEvent,
  type DuplicateKeyEvent,
  type LogPlace,
  type PlacedKeyEvent,
} from './registry.ts'
export {
  verifyRegistryProof,
  type LaterEvents,
  type ProvenRegistry,
  type RegistryProof,
  type RememberedRegistry,
  type StaleCause,
  type UnprovenReason,
} from './registry-proof.ts'
export { encodeReceipt, openReceipt, receiptBytesMax, verifyReceipt } from './receipt.ts'
export { type VerifiedReceipt } from './receipt-leaf.ts'
export {
  openEntry,
  openRootWord,
  originOfGroup,
  placeOf,
  servesPlace,
  successorId,
  verifyGroupCheckpoint,
  type PlaceRange,
  type RootWord,
} from './group-directory.ts'
export { followRoot, type FollowedEvent, type FollowedRoot } from './root-word.ts'
export {
  afterAnswer,
  answerKind,
  checkGroupCheckpoint,
  isRightOf,
  membersAfter,
  nodeNamed,
  openedOrder,
  problemOfOrder,
  splitPlace,
  successorsOf,
  type CheckedCheckpoint,
  type GroupsAfter,
  type SuccessorParts,
} from './group-orders.ts'
export { type GroupSettings, type NodeEntry } from './check-groups.ts'
export { openPolicyChain, PolicyView, type PolicySet } from './policy.ts'
export { policyChainBytesMax } from '@cipherlog/format/policy-chain'
export {
  noteKeysOf,
  verifyCheckpoint,
  type CheckpointDemand,
  type SetCosignatures,
  type VerifiedCheckpoint,
} from './checkpoint-policy.ts'
export {
  describeSplitView,
  formatSplitView,
  verifySplitView,
  type CheckedSplitView,
  type ExpectedSigners,
  type SignedView,
  type SplitView,
} from './split-view.ts'
export { decodeTrustPolicy, encodeTrustPolicy, trustPolicyBytesMax } from './trust-policy.ts'
export {
  assembleGenesis,
  clusterOf,
  clusterOfSigned,
  defaultLimits,
  openGenesis,
  signGenesis,
  type OpenedGenesis,
  type Possession,
} from './genesis.ts'
export {
  assembleKeyEvent,
  buildKeyEvent,
  decodeKeyEvent,
  operatorSignature,
  positionAfter,
  signedKeyEventBytesMax,
  signKeyEvent,
  type ChainPosition,
  type OpenedKeyEvent,
} from './key-event.ts'
export { clientKeySignature, hasSigned } from './client-keys.ts'
export { signAsClient, signAsNode } from './signed-alone.ts'
export { openListing } from './listing.ts'
export { signersOf, type OperatorSignature, type OperatorSigner, type SigningRole } from './operator-signatures.ts'
export { isSameOperators, type OperatorSet } from './operator-sets.ts'
export {
  assembleQuarantine,
  buildQuarantine,
  openQuarantine,
  quarantineSignature,
  signQuarantine,
  type QuarantineContext,
} from './quarantine.ts'
export {
  applicationMachinesSince,
  idempotencyKeyMs,
  adjustmentsSince,
  cellNamesSince,
  erasureEndsBatchSince,
  erasuresSince,
  idempotencyKeysSince,
  keyLifeSince,
  rekeySince,
  rulesVersionMax,
  retentionSince,
  snapshotsByBytesSince,
  unknownRules,
} from './rules.ts'
export {
  assembleGroupStart,
  buildGroupStart,
  groupStartSignature,
  openGroupStart,
  signGroupStart,
  type ContinuedLog,
  type OpenedGroupStart,
} from './group-start.ts'
export { endorseSignature, keyVersionDigest, possessionOf, readySignature, type KeyVersionClaim } from './claims.ts'
export { type ClientEntry } from './registry-state.ts'
export { dueAt, endOfUse, endsAt, isDueByUse, type VersionUse } from './key-life.ts'
export { type NameKeyVersions } from './name-keys.ts'
export {
  activeVersion as activeVersionOf,
  keyStateAt,
  readersOf,
  type Ending,
  type KeysetEntry,
  type KeyVersionEntry,
} from './key-versions.ts'
export {
  batchLeavesMax,
  cosignerMemberOf,
  majorityOf,
  transitionCosignersMax,
  type CosignerSetEntry,
} from './cosigner-sets.ts'
export { checkVector, vectorMargin } from './check-namespace.ts'
export { covers } from './grants.ts'
export { type RegistryRefusalCode } from './refusal.ts'
