/** The status of a replica for operators and programs, and its readiness for clients. */
import type { StatusQuery } from '@cipherlog/api'
import { toHex } from '@cipherlog/core'
import { modes, type NodeKeys } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { rulesVersionMax, type Registry } from '@cipherlog/registry'
import type { TrailReader } from '@cipherlog/storage'
import type { NodeStatus } from '../node-api.ts'
import type { Problem, ProblemCode, Severity } from '../problem.ts'
import type { ReplicaAddress, Replicator } from '../replicator.ts'
import type { PausedEntry } from './apply/apply-loop.ts'
import { pausedBefore } from './unavailable.ts'

/** The facts about a member that are not in the log. An address is empty if it is unknown. */
export interface MemberInfo extends ReplicaAddress {
  readonly connected: boolean
  /** As the member claims; undefined until it has sent it. */
  readonly trailFrom: number | undefined
  readonly rulesVersionMax: number | undefined
}

export interface ReplicaView {
  readonly ledger: Ledger
  readonly replicator: Pick<Replicator, 'status'>
  readonly keys: Pick<NodeKeys, 'peerId'>
  readonly trail: TrailReader
  /** The members that the host knows, this replica included. */
  readonly members: () => readonly MemberInfo[]
  /** The role of this replica in the group, and the state of its log. */
  readonly condition: () => Pick<NodeStatus, 'membership' | 'damagedEntries' | 'inDoubt'>
  readonly version: string
}

/** The parts of the status that change all the time. */
export interface ReplicaMoment {
  readonly publishedSize: number
  readonly paused: PausedEntry | undefined
  readonly stopping: boolean
  readonly olderGenerations: NodeStatus['olderGenerations']
}

export function statusOf(
  { ledger, replicator, keys, members, condition, trail, version }: ReplicaView,
  { publishedSize, paused, olderGenerations }: ReplicaMoment,
  { keyUses = false }: StatusQuery = {},
): NodeStatus {
  const { registry } = ledger
  const raft = replicator.status()
  const self = toHex(keys.peerId)
  const { configuration } = raft
  return {
    origin: ledger.origin,
    cluster: toHex(registry.cluster),
    group: toHex(ledger.group),
    generation: ledger.generation,
    peerId: self,
    role: raft.role,
    leaderId: raft.leaderId,
    term: raft.term,
    commitIndex: raft.commitIndex,
    appliedIndex: ledger.appliedIndex,
    treeSize: ledger.treeSize,
    publishedSize,
    registryNumber: registry.head.number,
    logTime: ledger.logTime,
    rulesVersion: registry.rulesVersion,
    rulesVersionMax,
    configuration,
    ...condition(),
    compactedIndex: raft.compactedIndex,
    snapshotIndex: raft.snapshotIndex,
    paused: paused && { index: paused.index, kind: paused.kind, digest: paused.digest && toHex(paused.digest) },
    peers: members().map((member) => {
      const { peerId, api, peers: peersAddress, connected, trailFrom, rulesVersionMax: peerRules } = member
      const progress = raft.members[peerId]
      const isSelf = peerId === self
      return {
        peerId,
        apiAddress: api,
        peersAddress,
        connected: connected || isSelf,
        matchIndex: isSelf ? raft.lastIndex : progress?.matchIndex,
        learner: configuration.learners.includes(peerId),
        voter: configuration.voters.includes(peerId) || configuration.votersOutgoing.includes(peerId),
        incarnation: Number.parseInt(peerId.slice(-8), 16),
        state: progress?.state,
        nextIndex: progress?.nextIndex,
        paused: progress?.paused,
        inflight: progress?.inflight,
        pendingSnapshot: progress?.pendingSnapshot,
        trailFrom: isSelf ? trail.trailFrom : trailFrom,
        rulesVersionMax: isSelf ? rulesVersionMax : peerRules,
      }
    }),
    mode: registry.genesis.mode === modes.production ? 'production' : 'development',
    trailFrom: trail.trailFrom,
    olderGenerations,
    version,
    provingKeys: provingKeysOf(registry),
    keyUses: keyUses ? ledger.usedVersions.map((use) => ({ ...use, keyset: toHex(use.keyset) })) : undefined,
  }
}

function provingKeysOf({ circuits }: Registry): NodeStatus['provingKeys'] {
  if (circuits.length === 0) return 'none'
  return circuits.every(({ ceremony }) => ceremony !== undefined) ? 'ceremony' : 'development'
}

/** The problems that keep a replica from serving clients, and the data that it lacks. */
export function problemsOf(
  { replicator, trail, condition, keys }: ReplicaView,
  { publishedSize, paused, stopping }: Omit<ReplicaMoment, 'olderGenerations'>,
): Problem[] {
  const { leaderId } = replicator.status()
  const { membership, inDoubt, damagedEntries } = condition()
  const of = (code: ProblemCode, severity: Severity, says: string, action?: string): Problem => ({
    code,
    severity,
    says,
    action,
    subject: code === 'no-leader' ? 'cluster' : `replica ${toHex(keys.peerId)}`,
  })
  const reasons = [
    membership === 'joining' &&
      of('joining', 'info', 'this replica is not a member of the group yet', 'add it as a learner'),
    membership === 'removed' && of('removed', 'warning', 'this replica was removed from the group', 'stop it'),
    inDoubt && of('in-doubt', 'warning', 'the log of this replica may have lost entries', 'start the other replicas'),
    stopping && of('stopped', 'critical', 'the replica has stopped', 'read the last error in its log'),
    paused !== undefined && of('applying-paused', 'critical', pausedBefore(paused), pausedAdvice),
    leaderId === undefined &&
      of('no-leader', 'critical', 'no leader is known', 'start the replicas that are down, or repair the network'),
    publishedSize > trail.size && of('replaying', 'info', 'the log is being replayed up to the checkpoint'),
  ]
  // These do not make the replica unready.
  const notes = [
    trail.trailFrom > 0 &&
      of('trail-incomplete', 'info', `the trail begins at leaf ${trail.trailFrom}; older leaves are being fetched`),
    damagedEntries > 0 &&
      of('log-damaged', 'warning', `${damagedEntries} entries of the log are damaged and being fetched`, damageAdvice),
  ]
  return [
    ...reasons.filter((found) => found !== false).map((found) => ({ ...found, isUnready: true })),
    ...notes.filter((found) => found !== false),
  ]
}

const pausedAdvice = 'install software that can apply it, or have operators quarantine it'
const damageAdvice = 'replace the disk if this happens again'
