/** Converts the events and the state of the pipeline into Prometheus series. */
import { Gauge } from 'prom-client'
import { verdictName, verdicts } from '@cipherlog/format'
import type { ProofVerifier } from '@cipherlog/proof'
import type { GroupMember } from '../../pipeline/group-member.ts'
import type { MemberObserver } from '../../pipeline/member-options.ts'
import type { ReplicaObserver, TimedStage } from '../../pipeline/replica.ts'
import type { Leadership } from '../../replicator.ts'
import type { NodeLogger } from './logging.ts'
import { scrapedGauge, type Metrics } from './metrics.ts'
import { nodeUses } from '../../pipeline/placement/cluster-view.ts'
import type { PlacementDriverOptions } from '../../pipeline/placement/placement-driver.ts'

/** The series that count the events of one member. */
export type MemberMetrics = {
  readonly [Name in keyof Metrics]: Metrics[Name] extends Gauge ? { set(value: number): void } : Metrics[Name]
}

/** A group adds to the node's counters and durations. The gauges are the root log's, and `group-metrics.ts` has its own. */
export function metricsOfGroup(metrics: Metrics): MemberMetrics {
  const none = { set: (): void => {} }
  return {
    ...metrics,
    hasLeader: none,
    isLeader: none,
    treeSize: none,
    publishedSize: none,
    trailFrom: none,
    proposalsPending: none,
    snapshotBytes: none,
    compactedIndex: none,
    voters: none,
    learners: none,
    joint: none,
  }
}

export function memberObserver(metrics: MemberMetrics): MemberObserver {
  const appendTook = metrics.walAppendDuration.recorder()
  const stageTook = metrics.stageDuration.recorder({ stage: 'appended' })
  return {
    snapshotTaken: (bytes, durationMs) => {
      metrics.snapshotBytes.set(bytes)
      metrics.snapshotDuration.observe(durationMs / 1000)
    },
    snapshotInstalled: () => metrics.snapshotsInstalled.inc(),
    snapshotProblem: (problem) => metrics.snapshotsDiscarded.inc({ problem }),
    snapshotChunk: (bytes) => metrics.snapshotReceivedBytes.inc(bytes),
    payloadRepaired: () => metrics.payloadsRepaired.inc(),
    compacted: (index) => metrics.compactedIndex.set(index),
    trailFrom: (leaf) => metrics.trailFrom.set(leaf),
    configuration: ({ voters, learners, votersOutgoing }) => {
      metrics.voters.set(voters.length)
      metrics.learners.set(learners.length)
      metrics.joint.set(votersOutgoing.length > 0 ? 1 : 0)
    },
    appended: (bytes, durationMs) => {
      metrics.walWriteBytes.inc(bytes)
      appendTook(durationMs / 1000)
      stageTook(durationMs / 1000)
    },
  }
}

export function groupLeadershipObserver(logger: NodeLogger, group: string): (leadership: Leadership) => void {
  return ({ role, leaderId, term }) => logger.info({ group, role, leaderId, term }, 'leadership')
}

export function leadershipObserver(metrics: Metrics, logger: NodeLogger): (leadership: Leadership) => void {
  /** The last known leader, also while there is none. */
  let known: string | undefined
  let present: string | undefined
  return ({ role, leaderId, term }) => {
    metrics.hasLeader.set(leaderId === undefined ? 0 : 1)
    metrics.isLeader.set(role === 'leader' ? 1 : 0)
    if (leaderId !== undefined && leaderId !== known) {
      known = leaderId
      metrics.leaderChangesSeen.inc()
    }
    if (leaderId !== undefined && leaderId !== present) metrics.leadersSeen.inc()
    present = leaderId
    logger.info({ role, leaderId, term }, 'leadership')
  }
}

export function replicaObserver(metrics: MemberMetrics): ReplicaObserver {
  const applyTook = metrics.applyDuration.recorder()
  const of = (stage: TimedStage) => metrics.stageDuration.recorder({ stage })
  const stagesTook = {
    admitted: of('admitted'),
    committed: of('committed'),
    verified: of('verified'),
    applied: of('applied'),
    published: of('published'),
  }
  return {
    refused: (code) => metrics.proposalsRefused.inc({ code }),
    applied: ({ verdicts: all, durationMs }) => {
      metrics.proposalsCommitted.inc()
      applyTook(durationMs / 1000)
      const rejected = all.filter((verdict) => verdict !== verdicts.applied)
      metrics.proposalsApplied.inc(all.length - rejected.length)
      for (const verdict of rejected) metrics.proposalsRejected.inc({ verdict: verdictName(verdict) })
    },
    pending: (count) => metrics.proposalsPending.set(count),
    stage: (stage, durationMs) => stagesTook[stage](durationMs / 1000),
    treeSize: (size) => metrics.treeSize.set(size),
    published: (size) => metrics.publishedSize.set(size),
  }
}

export function countingVerifier(verifier: ProofVerifier, metrics: Metrics): ProofVerifier {
  return {
    async verify(checks, options) {
      const answers = await verifier.verify(checks, options)
      for (const good of answers) metrics.proofVerifications.inc({ result: good ? 'good' : 'bad' })
      return answers
    },
    ...(verifier.ready && { ready: verifier.ready }),
    close: () => verifier.close(),
  }
}

/** Registers the series of the root log that are read at each scrape. */
export function observeLog(
  metrics: Metrics,
  member: Pick<GroupMember, 'replica' | 'replicator' | 'ledger'>,
  damagedEntries: () => number,
): void {
  const { registry } = metrics
  const scrape = (gauge: Gauge, read: () => number): void =>
    void Object.assign(gauge, { collect: () => gauge.set(read()) })
  scrape(metrics.commitIndex, () => member.replicator.status().commitIndex)
  scrape(metrics.appliedIndex, () => member.ledger.appliedIndex)
  scrape(metrics.damagedEntries, damagedEntries)
  scrapedGauge(
    registry,
    'cipherlog_term',
    'Raft term. It grows with each election.',
    () => member.replicator.status().term,
  )
  scrapedGauge(
    registry,
    'cipherlog_checkpoint_time_seconds',
    'Unix time at which a quorum had signed the newest published checkpoint. It is renewed every 20 s, and clients accept it for 60 s.',
    () => member.replica.checkpointTimeSeconds,
  )
  new Gauge({
    name: 'cipherlog_peer_match_index',
    help: 'On the leader: newest log entry that a peer is known to have stored. The peer lacks the committed entries above it.',
    labelNames: ['peer'],
    registers: [registry],
    collect() {
      this.reset()
      for (const [peer, { matchIndex }] of Object.entries(member.replicator.status().members)) {
        this.set({ peer }, matchIndex)
      }
    },
  })
}

/** Reports the view and the orders of the placement driver. Only the leader of the root log has these series. */
export function placementObserver(metrics: Metrics): PlacementDriverOptions['observer'] {
  const { placementNodeLoad, placementNodeGroups, placementNodeLeads, placementOrdersOpen } = metrics
  const blocked = metrics.placementBlockedMoves
  return {
    planned(placement) {
      for (const gauge of [placementNodeLoad, placementNodeGroups, placementNodeLeads, blocked]) gauge.reset()
      placementOrdersOpen.set(placement?.view.groups.filter(({ order }) => order !== undefined).length ?? 0)
      if (placement === undefined) return
      for (const [node, { load, groups, leads }] of nodeUses(placement.view)) {
        placementNodeLoad.set({ node }, load)
        placementNodeGroups.set({ node }, groups)
        placementNodeLeads.set({ node }, leads)
      }
      for (const { wish, obstacle } of placement.plan.reasons) blocked.inc({ wish, obstacle })
    },
    ordered: (kind) => metrics.placementSteps.inc({ kind }),
  }
}
