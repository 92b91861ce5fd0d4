/**
 * Inputs, effects, configuration and status of the Raft core.
 *
 * The core never sees a payload, only an {@link EntryRef}. So these types show that the servers order entries that they
 * cannot read. Terms are those of the Raft dissertation (Ongaro, 2014), cited below as "Raft §", and of etcd's raft.
 */
import type { ConfChange, ConfState, PeerId, SnapshotMeta } from './membership.ts'
import type { Message } from './messages.ts'

/** A log entry without its payload. */
export interface EntryRef {
  /** Term of the leader that appended it, from 1, below 2^32. */
  readonly term: number
  /** Position in the log, from 1. */
  readonly index: number
  /** Log entry kind, u16; 32 is the no-op that opens a term, 34 a change of membership. */
  readonly kind: number
  /** Log time in ms since the Unix epoch, stamped by the leader. It never decreases along the log. */
  readonly time: number
  /** Payload length in bytes, u32. */
  readonly bytes: number
  /** SHA-256 of the payload, 32 bytes. */
  readonly digest: Uint8Array
  /**
   * The payload decoded by the shell, because the core acts on it. Present if and only if `kind` is {@link
   * membershipKind}. An empty payload is {@link leaveJoint}.
   */
  readonly change?: ConfChange
}

/** Kind of the entry without payload that a leader appends first (Raft §6.4). */
export const noOpKind = 32

/** Kind of the entry that changes membership. */
export const membershipKind = 34

/** SHA-256 of the empty string, lowercase hex: the digest of a no-op. */
export const emptyDigestHex = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'

/** The state that must survive a crash besides the log (Raft fig. 3.1). */
export interface HardState {
  /** Below 2^32. */
  readonly term: number
  /** The replica that got this replica's vote in `term`. */
  readonly votedFor: PeerId | undefined
  /** A hint. It is never above the last durable index when it is written, and usually lags. */
  readonly commit: number
}

/**
 * The configuration of a core. All replicas have the same, except for `id`, `priority` and `random`. {@link
 * PersistedState} lists the voters.
 */
export interface RaftConfig {
  readonly id: PeerId
  /**
   * A follower campaigns if it receives nothing from a leader for this many ticks, or up to twice as many at random (Raft
   * §3.4).
   */
  readonly electionTicks: number
  /** A leader sends heartbeats at this interval of ticks; less than `electionTicks`. */
  readonly heartbeatTicks: number
  /**
   * The interval while all members hold all entries and no read waits; less than `electionTicks`. If it is longer than its default,
   * `heartbeatTicks`, appends that all members answer replace every second heartbeat.
   */
  readonly idleHeartbeatTicks?: number
  /** Ask for votes before raising the term (Raft §9.6). */
  readonly preVote: boolean
  /** A leader without contact to a quorum for `electionTicks` steps down; votes are refused while a leader is alive (Raft §6.2, §4.2.3). */
  readonly checkQuorum: boolean
  /** Largest number of append messages in flight to one peer. */
  readonly maxInflightMessages: number
  /** Bytes of entries in flight to one peer above which the next message waits. */
  readonly maxInflightBytes: number
  /** Largest append message in bytes of entries. A single larger entry travels alone. */
  readonly maxAppendBytes: number
  /** Payload bytes appended and not committed above which a leader drops proposals. One proposal always fits. */
  readonly maxUncommittedBytes: number
  /** Largest distance of a leader's stamp from the quorum's lower median clock, in ms. */
  readonly maxClockErrorMs: number
  /** A replica whose oldest write is this many ticks old neither leads nor campaigns; 0: no such limit. */
  readonly diskStallTicks: number
  /** Log time before the first entry: `createdAt` of the genesis, in ms. */
  readonly initialTimeMs: number
  /** Uniform in [0, 1). Decides only election timeouts and the first number of read contexts. */
  readonly random: () => number

  // Optional settings, each with its default.

  /**
   * Bytes of entries in a probe, which has none if the first is larger. A probe is repeated for each answer to a heartbeat, so a
   * distant peer gets several. 0: as `maxAppendBytes`, like etcd. Default: 0.
   */
  readonly maxProbeBytes?: number
  /**
   * Preference for leadership, from 0. A replica refuses its vote to one of lower priority whose log is not newer,
   * if it could be elected itself. Default: 0.
   */
  readonly priority?: number
  /**
   * A refused vote names an entry that the sender knows to be committed. Without this, a group can wait forever for the
   * vote of a replica that knows it is no longer a member and has the longest log (raft-rs). Default: true.
   */
  readonly commitInRefusals?: boolean
  /** A follower sends proposals to its leader instead of dropping them. Default: false. */
  readonly forwardProposals?: boolean
  /** A follower or learner asks its leader for the index of a read instead of failing it. Default: false (etcd: always). */
  readonly forwardReads?: boolean
  /**
   * Time in ms of the monotonic clock for which a leader may answer reads alone after a quorum has answered a
   * heartbeat. It must be less than `electionTicks` by more than clocks can drift apart in that time. Needs
   * `checkQuorum`. 0: no lease reads.
   */
  readonly leaseMs?: number
  /** A group that is idle for this many ticks stops its heartbeats and timers. 0: never. */
  readonly quiesceTicks?: number
  /**
   * A peer that was offered a snapshot and is silent for this many ticks is probed again, and gets another offer if it
   * needs one. 0: only `snapshotStatus` and the peer's own answers end the wait, as in etcd.
   */
  readonly snapshotRetryTicks?: number
  /**
   * The host steps `applyConfChange` when it applies a membership entry, as in etcd. Otherwise the core applies the change
   * once its entry is committed and durable here. Default: false.
   */
  readonly confChangeOnApply?: boolean
  /** A leader that is no longer a voter steps down. Default: true. */
  readonly stepDownOnRemoval?: boolean
  /** Refuse changes that would leave no quorum of answering voters, or make a voter of a lagging peer. Default: true. */
  readonly confChangeGuard?: boolean
  /**
   * Refuse a change while an earlier one has not taken effect, or if the configuration does not allow it. Default: true.
   * If it is false (etcd's DisableConfChangeValidation, for hosts that check when they apply), `confChangeOnApply` must be
   * set.
   */
  readonly confChangeValidation?: boolean
  /**
   * With `confChangeGuard`: largest distance of a peer's last index from the commit index at which it may become a voter.
   * Default: 1000.
   */
  readonly caughtUpEntries?: number
}

/** The entry before a log: the last one that was compacted or came in a snapshot. */
export interface LogBase {
  readonly index: number
  readonly term: number
  /** Its log time, ms. */
  readonly time: number
}

/** The state that the shell read from its disk. */
export interface PersistedState {
  readonly hardState: HardState
  /** The last entry before the log; absent: none. `base.index <= applied`. */
  readonly base?: LogBase
  /** The log in order, from `base.index + 1`; copied. */
  readonly refs: Iterable<EntryRef>
  /** Last index in the machine's durable state. Entries up to it are known to be committed. */
  readonly applied?: number
  /**
   * The configuration as of `confIndex`: from the genesis (0), a snapshot or a `confChanged` effect. The core replays
   * the changes of committed entries after it. No voters: the replica is not a member yet and waits to be contacted.
   */
  readonly confState: ConfState
  /** `base.index <= confIndex`; default 0. Entries up to here are known to be committed. */
  readonly confIndex?: number
  /** The newest snapshot that can be sent to peers. */
  readonly snapshot?: SnapshotMeta
}

/** An entry that a client wants in the log; any kind but {@link membershipKind}. */
export interface Proposal {
  /** Identifies the proposal in effects; chosen by the shell. */
  readonly proposalId: number
  readonly kind: number
  readonly bytes: number
  readonly digest: Uint8Array
}

/**
 * Inputs of the core. `clockMs` is this host's wall clock in whole ms, which is used for stamps and never for timeouts.
 * `monotonicMs` is a clock that never goes back and keeps running while the process is paused.
 *
 * The shell must check a message before it steps it, because the core cannot. It must authenticate `from` and decode
 * the message within its limits. For an `append` or `propose` it must have all payloads and check each against `bytes`,
 * `digest` and `change`. For a `snapshot` it must have fetched and checked the whole snapshot.
 */
export type Input =
  | { readonly type: 'tick'; readonly clockMs: number; readonly monotonicMs?: number }
  | { readonly type: 'message'; readonly message: Message; readonly clockMs: number }
  /**
   * Each proposal is appended or dropped by itself. Appended ones share one write and the messages to each peer, so
   * pass proposals that arrive together in one input. `agreedMs` is a time that most clocks have reached, if the host
   * knows one. Without it, the first entries after an election or after sleep repeat the last stamp, however old that is.
   */
  | {
      readonly type: 'propose'
      readonly proposals: readonly Proposal[]
      readonly clockMs: number
      readonly agreedMs?: number
    }
  /** Proposes an entry of {@link membershipKind}; `change` is its decoded payload. */
  | {
      readonly type: 'proposeConf'
      readonly proposalId: number
      readonly change: ConfChange
      readonly bytes: number
      readonly digest: Uint8Array
      readonly clockMs: number
    }
  /** The append effect `ioId` and all earlier ones are durable. Late and repeated inputs are ignored. */
  | { readonly type: 'appended'; readonly ioId: number }
  /** The machine has applied all entries up to `index`. */
  | { readonly type: 'applied'; readonly index: number }
  /** Only with `confChangeOnApply`, in log order and before `applied`; undefined: the host rejects this change. */
  | { readonly type: 'applyConfChange'; readonly change: ConfChange | undefined }
  /**
   * Asks for the index of a linearizable read. `context` comes back in `readReady` or `readFailed`. With `forwardReads` a
   * follower asks its leader once. The shell asks again, with the same or another context, and only the newest request is
   * answered. The shell bounds the number of open requests. With `lease` and the current `monotonicMs`, the leader may
   * answer at once while it has a lease.
   */
  | { readonly type: 'readIndex'; readonly context: number; readonly lease?: boolean; readonly monotonicMs?: number }
  /** Campaign now instead of waiting for the election timeout. */
  | { readonly type: 'campaign' }
  /** The transport lost its connection to `peer`. Messages in flight may be lost. */
  | { readonly type: 'unreachable'; readonly peer: PeerId }
  /** Transfer leadership to the voter `to`, within an election timeout (Raft §3.10). */
  | { readonly type: 'transferLeadership'; readonly to: PeerId }
  /** Stop leading. */
  | { readonly type: 'stepDown' }
  /**
   * To a leader: the payload of entry `index` is damaged here, and so many voters have said in this term that they do not
   * have that entry that the others are not a majority. The leader steps down and drops this entry and all later ones.
   */
  | { readonly type: 'abandon'; readonly index: number }
  /** Do not refuse votes because of the last known leader (etcd's MsgForgetLeader). Ignored with leases. */
  | { readonly type: 'forgetLeader' }
  /** The log up to `index`, which is applied and durable, is no longer needed. */
  | { readonly type: 'compact'; readonly index: number }
  /** Send this snapshot to peers that need one. */
  | { readonly type: 'snapshotAvailable'; readonly meta: SnapshotMeta }
  /** `peer` has received the whole snapshot that it was offered, or never will (etcd's ReportSnapshot). */
  | { readonly type: 'snapshotStatus'; readonly peer: PeerId; readonly ok: boolean }

/** Reasons why a proposal was not appended. */
export type DropReason =
  | 'not-leader'
  | 'uncommitted-limit'
  /** The leader is transferring leadership. */
  | 'transferring'
  /** An earlier change is not applied here yet, or the configuration is joint. */
  | 'conf-pending'
  /** The change cannot be applied to the configuration, e.g. it leaves no voter. */
  | 'conf-invalid'
  /** Too few voters of the new configuration were heard from recently. */
  | 'would-lose-quorum'
  /** The change would make a voter of a peer whose log lags. */
  | 'learner-behind'

/** Reasons why a transfer of leadership failed. */
export type TransferFailure =
  | 'not-leader'
  /** The target is not a voter, or is this replica. */
  | 'not-a-voter'
  /** Another transfer replaced this one. */
  | 'superseded'
  /** The target did not become leader within an election timeout. */
  | 'timeout'
  /** Leadership went to a replica other than the target. */
  | 'lost-leadership'

/**
 * Work for the shell. Only `append` effects are ordered (by `ioId`). A `send` never waits for one, because the core
 * itself holds messages back.
 */
export type Effect =
  | {
      /**
       * Persist in this order: snapshot, hard state, truncation (drop `truncateFrom` and all later entries), entries.
       * Sync, then step `appended`. Consecutive effects may share one sync, answered by the last `ioId`.
       */
      readonly type: 'append'
      /** 1, 2, 3 …, unique within one Raft object. */
      readonly ioId: number
      /** Replaces log, machine state and configuration by this snapshot, which the shell has stepped before. */
      readonly snapshot?: SnapshotMeta
      readonly hardState?: HardState
      readonly truncateFrom?: number
      /**
       * `proposalId` identifies the payload of an entry that was proposed here. Other payloads came with the message,
       * in order.
       */
      readonly entries: readonly { readonly ref: EntryRef; readonly proposalId?: number }[]
    }
  /**
   * Send this now or drop it. Join an `append` with the payloads, read by (index, term, digest) and checked against the
   * ref. A `snapshot` is an offer, and the receiver fetches the rest. `news`: the message only carries the commit
   * index, which the next append to this peer repeats. It may wait a moment for one and then be dropped.
   */
  | { readonly type: 'send'; readonly to: PeerId; readonly message: Message; readonly news?: true }
  /** All entries up to `index` are committed and durable here: apply them. Entries in a snapshot are not announced. */
  | { readonly type: 'committed'; readonly index: number }
  /** The configuration from `index` on; committed and durable here. */
  | { readonly type: 'confChanged'; readonly index: number; readonly confState: ConfState }
  /** Linearizable: answer the read from the machine once it has applied `index` (Raft §6.4). */
  | { readonly type: 'readReady'; readonly context: number; readonly index: number }
  /** This replica does not lead, or no longer: ask `leaderId`. */
  | { readonly type: 'readFailed'; readonly context: number; readonly leaderId?: PeerId }
  /** The proposal was not appended and will have no effect. */
  | {
      readonly type: 'dropped'
      readonly proposalId: number
      readonly reason: DropReason
      readonly leaderId?: PeerId
    }
  /** The `propose` message that follows sends the proposal to the leader. This replica will not report its outcome. */
  | { readonly type: 'forwarded'; readonly proposalId: number; readonly leaderId: PeerId }
  /**
   * Another leader's entry overwrote the proposal's, or a snapshot covers it. Until this effect, or `committed` at its
   * index, the outcome of a proposal is unknown.
   */
  | { readonly type: 'lost'; readonly proposalId: number }
  | { readonly type: 'leaderChanged'; readonly leaderId: PeerId | undefined; readonly term: number }
  | { readonly type: 'roleChanged'; readonly role: Role; readonly term: number }
  /** The transfer succeeded: `to` is the leader. */
  | { readonly type: 'transferred'; readonly to: PeerId }
  | { readonly type: 'transferFailed'; readonly to: PeerId; readonly reason: TransferFailure }

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

/**
 * `probe`: one append at a time until a match is found. `replicate`: pipelined. `snapshot`: the peer needs a snapshot
 * first.
 */
export type ProgressState = 'probe' | 'replicate' | 'snapshot'

export interface PeerStatus {
  /** Highest index that is durable on the peer and equal to this log. */
  readonly match: number
  /** Index of the next entry to send; always above `match`. */
  readonly next: number
  readonly state: ProgressState
  /** The peer was heard from since the last check of the quorum. */
  readonly recentActive: boolean
  /**
   * The peer was heard from since the check before the last one. Unlike `recentActive`, this stays true for a peer that
   * answers.
   */
  readonly answers: boolean
  /** Append messages in flight. */
  readonly inflight: number
  /** Nothing more is sent until the peer answers. */
  readonly paused: boolean
  /** Last index of the snapshot that the peer was offered; 0: none. */
  readonly pendingSnapshot: number
  readonly isLearner: boolean
}

export interface RaftStatus {
  readonly id: PeerId
  readonly term: number
  readonly role: Role
  readonly leaderId: PeerId | undefined
  readonly votedFor: PeerId | undefined
  /** Highest index known to be committed; may be above `durableIndex`. */
  readonly commit: number
  readonly applied: number
  /** The first entry that the log holds or will hold. */
  readonly firstIndex: number
  readonly lastIndex: number
  /** Log time of the last entry. */
  readonly lastTime: number
  readonly durableIndex: number
  /** Last index of the newest snapshot that can be sent to peers; 0: none. */
  readonly snapshotIndex: number
  readonly confState: ConfState
  readonly isLearner: boolean
  /** The target of a transfer of leadership. */
  readonly leadTransferee: PeerId | undefined
  /** The group is idle: no heartbeats and no timeouts until something happens. */
  readonly quiesced: boolean
  /** The other members as the leader knows them; empty unless this replica leads. */
  readonly peers: Readonly<Record<PeerId, PeerStatus>>
}
