/**
 * The registry records who may sign, seal, read and cosign. This package also verifies checkpoints, receipts and
 * registry proofs.
 */
export { Registry } from './registry.ts'
export { verifyRegistryProof, type LaterEvents, type StaleCause } from './registry-proof.ts'
export {
  checkApplied,
  decodeReceipt,
  encodeReceipt,
  notApplied,
  openReceipt,
  openReceiptTree,
  receiptBytesMax,
  verifyReceipt,
  type ReceiptTree,
  type VerifiedReceipt,
} from './verify/receipt.ts'
export {
  openEntry,
  openRootAttestation,
  originOfGroup,
  routingKeyOf,
  rangeContains,
  successorId,
  verifyCheckpointOrEnd,
  verifyCheckpointOrLostEnd,
  verifyGroupCheckpoint,
  type KeyRange,
  type RootAttestation,
} from './verify/group-directory.ts'
export { directoryHash, hasDirectory, openDirectory, openLastBatch, wrongDirectory } from './verify/whole-directory.ts'
export { openRootRecord, syncRegistry, type SyncedRegistry } from './verify/root-attestation.ts'
export {
  afterAnswer,
  answerKind,
  checkGroupCheckpoint,
  isRightOf,
  membersAfter,
  nodeNamed,
  openedOrder,
  problemOfOrder,
  alignSplitKey,
  successorsOf,
  type GroupsAfter,
} from './verify/group-orders.ts'
export type { GroupSettings, NodeEntry } from './events/check-groups.ts'
export { findEventTime } from './verify/event-time.ts'
export { openPolicyChain, PolicyView } from './verify/policy-chain.ts'
export { isLostLeaf, isLostTree, openRescuedEnd, rescuedNote, tailOf, type Restores } from './verify/rescued-end.ts'
export { policyChainBytesMax } from '@cipherlog/format/policy-chain'
export { noteKeysOf, verifyCheckpoint, type VerifiedCheckpoint } from './verify/checkpoint-policy.ts'
export {
  describeSplitView,
  formatSplitView,
  verifySplitView,
  type SignedView,
  type SplitView,
} from './verify/split-view.ts'
export { decodeTrustPolicy, encodeTrustPolicy, policyOfCluster } from './verify/trust-policy.ts'
export {
  assembleGenesis,
  clusterOf,
  clusterOfSigned,
  defaultLimits,
  openGenesis,
  signGenesis,
  type Possession,
} from './model/genesis.ts'
export {
  assembleKeyEvent,
  buildKeyEvent,
  decodeKeyEvent,
  operatorSignature,
  positionAfter,
  signKeyEvent,
  type ChainPosition,
  type OpenedKeyEvent,
} from './events/key-event.ts'
export { clientKeySignature, hasSigned } from './events/check-client.ts'
export { backupAnnouncedMsMax, signAsClient, signAsNode } from './events/signed-alone.ts'
export { openListing } from './events/listing.ts'
export { signersOf, type OperatorSigner, type SigningRole } from './model/operator-signatures.ts'
export { checkEventSignatures, isSameOperators, type OperatorSet } from './events/operator-sets.ts'
export { buildQuarantine, openQuarantine, signQuarantine } from './events/quarantine.ts'
export {
  idempotencyKeyMs,
  acceptsRangeCircuit,
  adjustmentsSince,
  rangeCircuits,
  transactionsSince,
  cellNamesSince,
  erasureEndsBatchSince,
  erasuresSince,
  idempotencyKeysSince,
  partitionErasuresSince,
  rulesAfterStart,
  partitionedAppendsSince,
  keyLifeSince,
  pollsSince,
  announcedBackupsSince,
  rekeySince,
  claimsSince,
  erasureWithoutKeySince,
  indexesSince,
  keyCommitmentsSince,
  retentionFromEndSince,
  lastingQuarantinesSince,
  unerasedConditionsSince,
  writesSince,
  rescueRules,
  rulesVersionMax,
  omissionsSince,
  rejectedBodiesSince,
  declarationsSince,
  numberedAppendsSince,
  permanentLogsSince,
  attributionsSince,
  successorsSince,
  firstWrapsSince,
  retentionSince,
  snapshotsByBytesSince,
  unknownRules,
} from './model/rules.ts'
export type { DeclaredFlags } from './model/declarations.ts'
export { buildGroupStart, openGroupStart, signGroupStart, type OpenedGroupStart } from './events/group-start.ts'
export {
  endorseSignature,
  keyVersionDigest,
  possessionOf,
  provesPossession,
  readySignature,
  saysReady,
  type KeyVersionClaim,
} from './model/claims.ts'
export type { ClientEntry } from './registry-state.ts'
export {
  accumulatesSlices,
  endOfUse,
  expiredReaders,
  isDueByUse,
  isNearlyFull,
  isRotationWithheld,
  slicesPerCellMax,
  afterRevoking,
  provenStateOf,
  type VersionUse,
} from './model/key-life.ts'
export type { NameKeyVersions } from './events/name-keys.ts'
export {
  activeVersion as activeVersionOf,
  dueAt,
  endsAt,
  readersOf,
  type KeysetEntry,
  type KeyVersionEntry,
} from './model/key-versions.ts'
export { batchLeavesMax, cosignerMemberOf, type CosignerSetEntry } from './model/cosigner-sets.ts'
export { checkDefinition, checkVector } from './events/check-namespace.ts'
export { checkNotOfTrustees, dealerStatement, problemOfThreshold } from './events/check-poll.ts'
export {
  ballotStatementOf,
  emptyTally,
  isSameTally,
  openingOf,
  pollKeyOf,
  trusteesOf,
  whyNoResult,
  withBallot,
  type PollKey,
} from './polls/tally.ts'
export { covers, findGrant } from './model/grants.ts'
export {
  declaredNameOf,
  allowsKey,
  resolveGrants,
  resolveName,
  shownGrant,
  shownMachine,
  shownName,
  shownNames,
  statisticsNamed,
  storedNameOf,
} from './model/statistics-names.ts'
export { companionOf, type NamespaceIndexes } from './events/indexes.ts'
export {
  checkOwnCircuits,
  checkRuleOfNamespace,
  hasRule,
  ownCircuitsSince,
  problemOfOwnCircuitId,
} from './model/own-circuits.ts'
export { hasErasablePartitions, namespacesWithPartitions } from './model/partition-erasures.ts'
export { erasesSubjectIn } from './model/subject-erasures.ts'
export { countOperation, grantsOfCount, isCount, numbersAppends } from './model/append-counts.ts'
export { checkMayDestroy, describeTerm, permanentLogOf, permanentMsMax } from './model/permanence.ts'
export { claimOperation, grantsOfClaim, isClaim } from './model/idempotency-claims.ts'
export { checkOperation, grantsOfCheck, isCheck, transactOperation } from './model/checks.ts'
export {
  digestOfRecord,
  firstRefusal,
  fromJson,
  isolatedOperation,
  machineCall,
  runCall,
  runCallOrThrow,
  runnerFor,
  type MachineRunners,
  type CallResult,
  toJson,
  type CallFacts,
  type DefinedMachine,
  type MachineDefinition,
  type MachineOperation,
  type MachineOutcome,
  type MachineRecord,
  type OutcomeAsJson,
} from './model/own-machines.ts'
export { lossInJson, refusingLoss } from './model/json-loss.ts'
export { changesPolicy } from './events/operator-sets.ts'
export { isDiscarded, joinVerdicts, judgeBody, type BodyFacts } from './bodies/judge-body.ts'
export { RetentionPeriods, type Lifetime } from './bodies/retention-periods.ts'
export { retentionOf } from './bodies/retention-of.ts'
