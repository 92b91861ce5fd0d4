/** Translates the settings, files and connections of this host into the options of a member. */
import { tracing } from '@cipherlog/api/tracing'
import { toHex } from '@cipherlog/core'
import { rulesVersionMax } from '@cipherlog/registry'
import type { GroupMember } from '../pipeline/group-member.ts'
import type { GroupMemberOptions } from '../pipeline/member-options.ts'
import { crossCheckTree } from '../pipeline/publish/cross-check.ts'
import type { NodeConfig } from './config/config.ts'
import { knownMembers, replicasIn } from './peers/known-replicas.ts'
import type { NodeContext } from './node-context.ts'
import { notify } from './telemetry/listeners.ts'
import { countingVerifier, memberObserver, replicaObserver, type MemberMetrics } from './telemetry/observers.ts'
import type { NodeData } from './data/open-data.ts'
import type { PeerTransport } from './peers/peers.ts'

const pendingProposalsMax = 4096
/** Ticks without work after which a group sends no heartbeats. */
const groupQuiesceTicks = 50

/** The inputs that all members of a node have in common. */
export interface MemberSource extends Pick<
  GroupMemberOptions,
  'signedGenesis' | 'ledgerOptions' | 'verifier' | 'admit' | 'version' | 'onFatal' | 'valueCache' | 'trailIndex'
> {
  /** Not started yet. A member may already sign and send while it opens, and those frames are dropped. */
  readonly network: PeerTransport
}

/** The inputs that differ between the logs of a node. */
export interface MemberLog {
  readonly data: NodeData
  readonly raft: GroupMemberOptions['raft']
  /** Default: the series of the node, which are those of the root log. */
  readonly metrics?: MemberMetrics
  /** Called only once the member is open. */
  readonly member: () => GroupMember
}

export function memberOptions(
  context: NodeContext,
  { signedGenesis, ledgerOptions, verifier, admit, version, onFatal, network, valueCache, trailIndex }: MemberSource,
  { data, raft, metrics = context.metrics, member }: MemberLog,
): GroupMemberOptions {
  const { keys, selfId, config, clock, logger } = context
  const { tuning } = config
  const counted = replicaObserver(metrics)
  const rulesOf = (peerId: string): number | undefined =>
    peerId === selfId ? rulesVersionMax : network.rulesVersionMax(peerId)
  return {
    signedGenesis,
    ledgerOptions,
    admit,
    diskReserve: context.diskSpace.reserve,
    version,
    onFatal,
    valueCache,
    trailIndex,
    stores: data.stores,
    applyMarker: data.applyMarker,
    keys,
    raft,
    tickMs: tuning.tickMs,
    clock,
    logger,
    memberObserver: memberObserver(metrics),
    send: (to, header, bodies) => network.send(to, header, bodies),
    connected: (peerId) => network.connected(peerId),
    isUnreachable: (peerId) => network.isUnreachable(peerId),
    isReceiving: (peerId) => network.isReceiving(peerId),
    snapshotBytesPerSecond: config.storage.snapshotBytesPerSecond,
    retention: {
      get entriesMax() {
        return context.config.storage.logEntriesMax
      },
      get bytesMax() {
        return context.config.storage.logBytesMax
      },
    },
    verifier: countingVerifier(verifier, context.metrics),
    observer: {
      ...counted,
      stage(stage, durationMs) {
        counted.stage(stage, durationMs)
        tracing()?.ended(`cipherlog.${stage}`, durationMs)
      },
      admitted: (digest) => context.traces.admitted(digest),
      applied(entry) {
        counted.applied(entry)
        context.traces.applied(entry)
        const { ledger } = member()
        const group = toHex(ledger.group)
        context.namespaces.applied(ledger.origin, entry)
        context.load.applied(group, entry.verdicts.length, entry.verifyMs)
        notify(context.listeners?.onApplied, () => ({
          group,
          digest: entry.digest.slice(),
          verdicts: [...entry.verdicts],
        }))
      },
    },
    isObserved: context.listeners?.onApplied !== undefined,
    crossCheck: crossCheckTree,
    onMembersChanged: () => network.membersChanged(),
    idleMarkMs: tuning.idleMarkMs,
    pendingProposalsMax,
    unappliedCostMsMax: tuning.unappliedCostMsMax,
    rulesVersionOf: rulesOf,
    listedWith: (peerId) => replicasIn(member(), network.listing(peerId)),
    members: () =>
      knownMembers(member(), context).map((known) => ({
        ...known,
        connected: known.peerId === selfId || network.connected(known.peerId),
        rulesVersionMax: rulesOf(known.peerId),
      })),
  }
}

/**
 * A node may have hundreds of groups, so idle ones always sleep. The heartbeats of the root log show that the
 * connections work.
 */
export const groupRaftSettings = (tuning: NodeConfig['tuning']): GroupMemberOptions['raft'] => ({
  ...raftSettings(tuning),
  quiesceTicks: tuning.quiesceTicks || groupQuiesceTicks,
})

export const raftSettings = (tuning: NodeConfig['tuning']): GroupMemberOptions['raft'] => ({
  electionTicks: tuning.electionTicks,
  heartbeatTicks: tuning.heartbeatTicks,
  // Heartbeats are most of the work of an idle node. They also renew a lease, and five must fit into an election timeout.
  idleHeartbeatTicks:
    tuning.heartbeatTicks * (tuning.leaseMs === 0 && tuning.electionTicks >= 10 * tuning.heartbeatTicks ? 2 : 1),
  preVote: true,
  checkQuorum: true,
  maxInflightMessages: 256,
  maxInflightBytes: 32 * 1024 * 1024,
  maxAppendBytes: 1024 * 1024,
  maxProbeBytes: 16 * 1024,
  maxUncommittedBytes: 64 * 1024 * 1024,
  // Two election timeouts without a finished write: a leader with a hanging disk must give up leadership.
  diskStallTicks: tuning.electionTicks * 2,
  priority: tuning.priority,
  leaseMs: tuning.leaseMs,
  quiesceTicks: tuning.quiesceTicks,
  forwardReads: true,
  snapshotRetryTicks: tuning.electionTicks * 10,
  random: Math.random,
})
