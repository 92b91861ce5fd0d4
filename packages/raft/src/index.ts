/** The Raft core: `step(input)` returns effects. docs/internals/raft.md says how to drive it. */
export { Raft, type RaftDump } from './raft.ts'
export {
  type DropReason,
  type Effect,
  type EntryRef,
  type HardState,
  type Input,
  type LogBase,
  membershipKind,
  noOpKind,
  type PersistedState,
  type RaftConfig,
  type Proposal,
  type RaftStatus,
  type Role,
} from './types.ts'
export {
  type ConfChange,
  type ConfChangeSingle,
  type ConfState,
  confStateOf,
  isConfChange,
  leaveJoint,
  type PeerId,
  type SnapshotMeta,
} from './membership.ts'
export type { AppendMessage, Message, SnapshotMessage } from './messages.ts'
export { isKnownMessage } from './messages.ts'
export { isVoter, membersOf } from './confchange.ts'
export { isJointQuorum } from './quorum.ts'
