/**
 * Types of etcd's raft (go.etcd.io/raft/v3, `raftpb` and `Ready`), for the view in raw-node.ts.
 *
 * Names and meanings are etcd's, in TypeScript's spelling. Ids are small positive integers; 0 is no replica.
 */

export const messageTypes = [
  ...(['MsgHup', 'MsgBeat', 'MsgProp', 'MsgApp', 'MsgAppResp', 'MsgVote', 'MsgVoteResp', 'MsgSnap'] as const),
  ...(['MsgHeartbeat', 'MsgHeartbeatResp', 'MsgUnreachable', 'MsgSnapStatus', 'MsgCheckQuorum'] as const),
  ...(['MsgTransferLeader', 'MsgTimeoutNow', 'MsgReadIndex', 'MsgReadIndexResp', 'MsgPreVote'] as const),
  ...(['MsgPreVoteResp', 'MsgStorageAppend', 'MsgStorageAppendResp', 'MsgStorageApply'] as const),
  ...(['MsgStorageApplyResp', 'MsgForgetLeader'] as const),
] as const

export type MessageType = (typeof messageTypes)[number]

export type EntryType = 'EntryNormal' | 'EntryConfChange' | 'EntryConfChangeV2'

/** An entry's term and index are 0 until it is appended. */
export interface Entry {
  readonly term: number
  readonly index: number
  readonly type: EntryType
  readonly data: Uint8Array
}

export interface HardState {
  readonly term: number
  /** 0: no vote. */
  readonly vote: number
  readonly commit: number
}

export interface ConfState {
  readonly voters: readonly number[]
  readonly learners: readonly number[]
  readonly votersOutgoing: readonly number[]
  readonly learnersNext: readonly number[]
  readonly autoLeave: boolean
}

export interface SnapshotMetadata {
  readonly confState: ConfState
  readonly index: number
  readonly term: number
}

/** Index 0: none. */
export interface Snapshot {
  readonly data: Uint8Array
  readonly metadata: SnapshotMetadata
}

export type StateType = 'StateFollower' | 'StateCandidate' | 'StateLeader' | 'StatePreCandidate'

export interface SoftState {
  readonly lead: number
  readonly raftState: StateType
}

export interface ReadState {
  readonly index: number
  readonly requestCtx: Uint8Array
}

/** A message between replicas. `MsgStorage…` messages go between a replica and its two local threads. */
export interface Message {
  readonly type: MessageType
  readonly to: number
  readonly from: number
  /** 0 in local messages and in requests of clients. */
  readonly term: number
  readonly logTerm: number
  readonly index: number
  readonly entries: readonly Entry[]
  readonly commit: number
  readonly vote: number
  readonly snapshot?: Snapshot
  readonly reject: boolean
  readonly rejectHint: number
  readonly context?: Uint8Array
  /** Deliver these once this message has been processed. */
  readonly responses: readonly Message[]
  /**
   * In messages of a replica to itself: the write of the core that is durable when the message is delivered. etcd does
   * not have this field.
   */
  readonly ioId?: number
}

/** A message whose other fields are zero. */
export function messageOf(fields: Partial<Message> & Pick<Message, 'type'>): Message {
  const zero = { to: 0, from: 0, term: 0, logTerm: 0, index: 0, entries: [], commit: 0, vote: 0 }
  return { ...zero, reject: false, rejectHint: 0, responses: [], ...fields }
}

/** The local threads of asynchronous storage writes, as targets and senders. */
export const localAppendThread = Number.MAX_SAFE_INTEGER
export const localApplyThread = Number.MAX_SAFE_INTEGER - 1

export function isLocalMessageTarget(id: number): boolean {
  return id === localAppendThread || id === localApplyThread
}

/** Work for the host. Each part is handed out once. */
export interface Ready {
  /** Present if it changed. */
  readonly softState?: SoftState
  /** Present if it changed; with asynchronous storage writes it is in `MsgStorageAppend` too. */
  readonly hardState?: HardState
  readonly readStates: readonly ReadState[]
  /** Write these before `messages` leave. */
  readonly entries: readonly Entry[]
  /** Write this before `entries`. */
  readonly snapshot?: Snapshot
  /** Apply these once they are written. Without asynchronous storage writes, some may be in `entries` too. */
  readonly committedEntries: readonly Entry[]
  readonly messages: readonly Message[]
  /** The write must be durable before anything else happens. */
  readonly mustSync: boolean
}

export type ProgressStateType = 'StateProbe' | 'StateReplicate' | 'StateSnapshot'

export interface Progress {
  readonly match: number
  readonly next: number
  readonly state: ProgressStateType
  readonly pendingSnapshot: number
  readonly recentActive: boolean
  readonly paused: boolean
  /** Messages in flight. */
  readonly inflight: number
  readonly inflightFull: boolean
  readonly isLearner: boolean
}

export interface BasicStatus extends HardState, SoftState {
  readonly id: number
  readonly applied: number
  readonly leadTransferee: number
}

export interface Status extends BasicStatus {
  readonly config: ConfState
  /** Progress of all members, itself included, in the order of ids; empty unless it leads. */
  readonly progress: ReadonlyMap<number, Progress>
}

/** Storage that the view reads: at the start all of it, later only the first index and the newest snapshot. */
export interface Storage {
  initialState(): { readonly hardState: HardState; readonly confState: ConfState }
  /** The entries from `lo` to `hi - 1`. */
  entries(lo: number, hi: number): readonly Entry[]
  term(index: number): number
  firstIndex(): number
  lastIndex(): number
  snapshot(): Snapshot
}

export interface Config {
  /** From 1, below 2^32. */
  readonly id: number
  readonly electionTick: number
  readonly heartbeatTick: number
  readonly storage: Storage
  /** Last index applied before the start; default: the entry before the storage's first one. */
  readonly applied?: number
  readonly asyncStorageWrites?: boolean
  /** Largest `MsgApp` in bytes of entries: their payloads and 64 bytes for each. Default: no limit. */
  readonly maxSizePerMsg?: number
  /**
   * Largest sum of committed entries that are handed out and not applied, in bytes of protobuf. One entry may exceed
   * it. Default: `maxSizePerMsg`.
   */
  readonly maxCommittedSizePerReady?: number
  /** Largest sum of payloads that are proposed and not committed, in bytes. Default: no limit. */
  readonly maxUncommittedEntriesSize?: number
  readonly maxInflightMsgs: number
  /** Largest sum in flight in bytes, counted as for `maxSizePerMsg`. Default: no limit. */
  readonly maxInflightBytes?: number
  readonly checkQuorum?: boolean
  readonly preVote?: boolean
  /** `ReadOnlyLeaseBased` trusts clocks: a leader answers reads without asking other replicas. */
  readonly readOnlyOption?: 'ReadOnlySafe' | 'ReadOnlyLeaseBased'
  readonly disableProposalForwarding?: boolean
  readonly disableConfChangeValidation?: boolean
  readonly stepDownOnRemoval?: boolean
  /** Uniform in [0, 1): decides election timeouts. */
  readonly random: () => number
}

export const emptyConfState: ConfState = {
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
}

export const emptySnapshot: Snapshot = {
  data: new Uint8Array(0),
  metadata: { confState: emptyConfState, index: 0, term: 0 },
}

export const emptyHardState: HardState = { term: 0, vote: 0, commit: 0 }

export function isEmptyHardState({ term, vote, commit }: HardState): boolean {
  return term === 0 && vote === 0 && commit === 0
}
