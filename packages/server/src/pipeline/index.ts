/** The pipeline without I/O, for hosts other than the node. The simulator runs it on virtual time. */
export { signLines } from './publish/cosignatures.ts'
export { crossCheckTree } from './publish/cross-check.ts'
export { NodePipeline, type NodePipelineOptions, type OpenMember } from './node.ts'
export { type GroupMember } from './group-member.ts'
export { type GroupMemberOptions, type MemberObserver } from './member-options.ts'
export { JoiningMember } from './groups/joining-member.ts'
export { type NodeApi } from '../node-api.ts'
export { beginGroup } from './groups/begin-log.ts'
export { type GroupRouter, type GroupHeader } from './groups/group-router.ts'
export { type NodeGroups } from './groups/node-groups.ts'
export { type GroupStores, type LeftGroup } from './groups/group-stores.ts'
export { emptyLog, endDoubt, noLaterOrder } from './groups/left-log.ts'
export { type CosigningMessage, type SignedHead } from './publish/publisher.ts'
export { RaftReplicator, type RaftReplicatorOptions } from './consensus/raft-replicator.ts'
export { readRaftState, type RaftState } from './consensus/raft-state.ts'
export { resumedFrom } from './publish/publication.ts'
export { Replica, type ReplicaObserver, type ReplicaOptions } from './replica.ts'
export {
  type CommittedEntry,
  type Configuration,
  type Leadership,
  type MembershipChange,
  type ProposeOutcome,
  type Replicator,
  type ReplicatorStatus,
} from '../replicator.ts'
export { toPeerHeader, toRaftMessage } from './consensus/peer-messages.ts'
