/**
 * The Raft core: `step(input)` returns effects (docs/internals/design.md "The Raft core"). types.ts describes each input, effect and
 * setting. `raft.dump()` returns the whole state as JSON, and `Raft.fromDump` makes a copy that behaves the same.
 *
 * The host has these duties:
 *
 * - Disk. Write the parts of an `append` effect in order, sync, and step `appended`. Writes finish in order. `send` effects may be
 *   carried out at once, and may be lost.
 * - Payloads. Attach the bytes to an `append` message when it leaves. The receiver checks each length and digest before it steps
 *   the message, because the core cannot take an accepted entry back.
 * - Messages. Authenticate `from`, because the core trusts `from`, `to` and `term`. A malformed message throws `ERR_RAFT_MESSAGE` and
 *   changes nothing: drop the connection. Unknown kinds are ignored, and `isKnownMessage` lets the host count them.
 * - Time. Step `tick` at a steady rate of a monotonic clock. All replicas need the same `leaseMs`.
 * - Snapshots. Make one of an applied index with `raft.confStateAt(index)`, and step `snapshotAvailable`. Compact only entries that
 *   the state machine holds durably, and preferably none after the newest snapshot. Fetch and check an offered snapshot as a whole
 *   before you step its message. The effect that carries it must replace log, state machine and configuration in one durable step.
 *   Report the end of a transfer with `snapshotStatus`, or set `snapshotRetryTicks`.
 * - Membership. Decode each entry of kind 34 into `change` wherever a ref is made. Before compacting, persist `confState` with an
 *   index at or above the base. A joining replica starts with the log's initial configuration, or with none and then gets a snapshot.
 *   Never use an id again on another disk.
 * - Proposals. Once an entry is appended, only `committed` at its index or `lost` tells its outcome. Losing leadership does not.
 * - Reads. After `readReady`, answer once its index is applied. Limit the number of waiting reads.
 * - Errors. After `ERR_INVARIANT`, stop the node. `ERR_RAFT_STATE` means that the core cannot have written the state that was read
 *   at the start, so do not vote with it.
 */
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
