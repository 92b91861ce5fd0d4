/** The inputs of a member, and the two parts that both a full and a joining member build from them. */
import { toHex, type Logger, type TimedClock } from '@cipherlog/core'
import type { NodeKeys } from '@cipherlog/format'
import type { LedgerOptions } from '@cipherlog/machine'
import type { RaftConfig } from '@cipherlog/raft'
import type { Registry } from '@cipherlog/registry'
import type { TrailSource, WalRetention } from '@cipherlog/storage'
import type { Configuration } from '../replicator.ts'
import { toPeerHeader } from './consensus/peer-messages.ts'
import { RaftReplicator, type RaftReplicatorOptions } from './consensus/raft-replicator.ts'
import type { SweepProgress } from './retention/sweep-progress.ts'
import type { GroupHeader } from './groups/group-router.ts'
import type { MemberRole } from './member-role.ts'
import type { MemberInfo } from './replica-status.ts'
import type { ReplicaOptions } from './replica.ts'
import type { MemberStores } from './snapshots/installation.ts'
import type { SnapshotProblem } from './snapshots/snapshot-fetcher.ts'
import { SnapshotInstaller, type SnapshotInstallerOptions } from './snapshots/snapshot-installer.ts'
import type { BackfillOptions } from './repair/backfill.ts'
import type { SnapshotPacer } from './snapshots/snapshot-pacer.ts'
import { DiskReserve } from './space/disk-reserve.ts'
import type { SpaceAdmission } from './space/space-admission.ts'
import type { IsReceiving } from './waiting-ticks.ts'
import type { PeerDisks } from './space/peer-disks.ts'

/** The events of a member, for metrics. */
export interface MemberObserver {
  snapshotTaken(bytes: number, durationMs: number): void
  snapshotInstalled(): void
  snapshotProblem(problem: SnapshotProblem): void
  snapshotChunk(bytes: number): void
  payloadRepaired(bytes: number): void
  compacted(index: number): void
  trailFrom(leaf: number): void
  configuration(configuration: Configuration): void
  appended(bytes: number, durationMs: number): void
}

type ReplicaSettings = Pick<
  ReplicaOptions,
  | 'verifier'
  | 'observer'
  | 'crossCheck'
  | 'valueCache'
  | 'trailIndex'
  | 'admit'
  | 'idleMarkMs'
  | 'pendingProposalsMax'
  | 'unappliedCostMsMax'
  | 'applyMarker'
  | 'version'
  | 'onMembersChanged'
>

/** The settings, stores and connections that a member gets from its host. */
export interface GroupMemberOptions extends ReplicaSettings {
  readonly keys: NodeKeys
  readonly signedGenesis: Uint8Array
  readonly ledgerOptions: LedgerOptions
  readonly stores: MemberStores
  readonly raft: Omit<RaftConfig, 'id' | 'initialTimeMs' | 'maxClockErrorMs'>
  readonly tickMs: number
  readonly clock: TimedClock
  readonly logger: Logger
  readonly memberObserver: MemberObserver
  /** A program listens to the applied entries, so a follower learns of each commit at once. */
  readonly isObserved?: boolean
  /** Only the root log uses it, because the directory names the members of a group. */
  readonly listedWith?: SnapshotInstallerOptions['listedWith']
  /** The members that the host knows, this replica included. */
  readonly members: () => readonly Omit<MemberInfo, 'trailFrom'>[]
  /** The newest rules that a replica, this one included, claims to support. Undefined until it has reported them. */
  readonly rulesVersionOf: (peerId: string) => number | undefined
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: GroupHeader, bodies: readonly Uint8Array[]) => boolean
  readonly connected: (peerId: string) => boolean
  readonly isReceiving?: IsReceiving
  /** Whether the last attempt to connect to a peer has failed. Default: that is never known. */
  readonly isUnreachable?: ((peerId: string) => boolean) | undefined
  /** The highest rate at which a snapshot is fetched. */
  readonly snapshotBytesPerSecond: number
  /** How much of the log is kept for lagging peers although a snapshot covers it. */
  readonly retention: WalRetention
  /** The free space on the disk. All members of a node share one instance. Default: space is never short. */
  readonly diskReserve?: DiskReserve | undefined
  /** Called once. From then on the replica answers, signs and writes nothing. */
  readonly onFatal: (error: unknown) => void
}

/** The links between a member and the other logs of its node. */
export interface NodeLinks extends Pick<ReplicaOptions, 'judge'> {
  readonly role: MemberRole
  /** Default: snapshots run at full speed. */
  readonly snapshotPacer?: SnapshotPacer
  /** Default: admission ignores the space on the disk. */
  readonly spaceAdmission?: SpaceAdmission
  /** Default: all peers have room. */
  readonly peerDisks?: PeerDisks
  /** Whether there is room to purge the write-ahead log. Default: there is. */
  readonly canRewriteLog?: () => boolean
  /** Default: no sweep of retention runs. */
  readonly sweepProgress?: Pick<SweepProgress, 'invalidate'>
  /** The trail with this origin in each backup that the operator has named. */
  readonly seed?: (origin: string) => readonly TrailSource[] | undefined
  /** Whether these peers are a quorum of each successor of a trail. */
  readonly isQuorum?: (generation: number, peers: readonly string[]) => boolean
  readonly oldestFirst?: BackfillOptions['oldestFirst']
}

/** Connects the Raft core of a log to the write-ahead log and the transport of the host. */
export function createReplicator(
  { keys, raft, stores, send, clock, logger }: GroupMemberOptions,
  registry: Pick<Registry, 'genesis' | 'startedAt'>,
  log: Pick<RaftReplicatorOptions, 'group' | 'state' | 'recovering' | 'filled' | 'onAppended' | 'onFatal'>,
): RaftReplicator {
  const { group } = log
  const { maxClockErrorMs } = registry.genesis.limits
  return new RaftReplicator({
    ...log,
    config: { ...raft, id: toHex(keys.peerId), maxClockErrorMs, initialTimeMs: registry.startedAt },
    wal: stores.wal,
    clock,
    logger,
    send: (to, message, payloads) => void send(to, toPeerHeader(message, group), payloads),
    declineSnapshot: (to, index) => void send(to, { type: 'snapshotStatus', group, index, ok: false }, []),
  })
}

/** Connects the snapshot installer of a log to the stores, the transport and the metrics of the host. */
export function createInstaller(
  {
    stores,
    ledgerOptions,
    send,
    connected,
    isReceiving,
    isUnreachable,
    snapshotBytesPerSecond,
    diskReserve = new DiskReserve(),
    tickMs,
    memberObserver,
    logger,
  }: GroupMemberOptions,
  log: Pick<
    SnapshotInstallerOptions,
    'cluster' | 'group' | 'members' | 'applied' | 'trailOf' | 'leave' | 'enter' | 'begin' | 'listedWith' | 'onFatal'
  >,
): SnapshotInstaller {
  return new SnapshotInstaller({
    ...log,
    stores,
    ledgerOptions,
    connected,
    isReceiving,
    isUnreachable,
    send: (to, request) => send(to, request, []),
    reserve: diskReserve,
    bytesPerSecond: snapshotBytesPerSecond,
    tickMs,
    logger,
    onProblem: (problem) => memberObserver.snapshotProblem(problem),
    onChunk: (bytes) => memberObserver.snapshotChunk(bytes),
  })
}
