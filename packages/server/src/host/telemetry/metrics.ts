/**
 * The Prometheus series of a node. The help text of a series names the etcd series that counts the same. Each node has
 * a registry of its own, so that several nodes can run in one process (embedding, tests).
 */
import { verdicts } from '@cipherlog/format'
import { Counter, Gauge, Registry } from 'prom-client'
import { BufferedHistogram } from './buffered-histogram.ts'

/** 0.1 ms to 3.3 s, doubling. The sync of a fast disk is at the low end, and a hanging one is above the high end. */
export const durationBuckets = Array.from({ length: 16 }, (_, i) => 0.0001 * 2 ** i)

/**
 * The codes with which a leader refuses the proposals of writers. Each has a series from the start, so that an increase
 * is seen from 0 on. The refusals of key events (`ERR_REGISTRY_`) are many, and get theirs when they happen.
 */
const refusals = [
  'ERR_BODY_DIGEST',
  'ERR_BUSY',
  'ERR_CLIENT_UNKNOWN',
  'ERR_DISK_FULL',
  'ERR_GATE',
  'ERR_GROUP_ENDED',
  'ERR_GROUP_RANGE',
  'ERR_GROUP_STALE',
  'ERR_KIND',
  'ERR_OTHER_CLUSTER',
  'ERR_OTHER_GROUP',
  'ERR_PROOF',
  'ERR_PROOF_UNCHECKED',
  'ERR_REGISTRY_AHEAD',
  'ERR_SEQUENCE_CONFLICT',
  'ERR_SEQUENCE_GAP',
  'ERR_SEQUENCE_PAST',
  'ERR_SESSION_EXPIRED',
  'ERR_SESSION_UNKNOWN',
  'ERR_SIGNATURE',
  'ERR_TOO_LARGE',
  'ERR_DECISION',
  'ERR_DECISION_EARLY',
  'ERR_KEYS_LOCKED',
  'ERR_ORIGIN',
]

export type Metrics = ReturnType<typeof createMetrics>

export function createMetrics() {
  const registry = new Registry()
  const registers = [registry]
  const gauge = (name: string, help: string) => new Gauge({ name: `cipherlog_${name}`, help, registers })
  const counter = <const L extends string = never>(name: string, help: string, labelNames: readonly L[] = []) =>
    new Counter<L>({ name: `cipherlog_${name}`, help, labelNames, registers })
  const histogram = <const L extends string = never>(name: string, help: string, labelNames: readonly L[] = []) =>
    new BufferedHistogram<L>({ name: `cipherlog_${name}`, help, labelNames, buckets: durationBuckets, registers })
  /** In a cluster with many logs: one series for each group beside the root log. */
  const ofGroup = (name: string, help: string) =>
    new Gauge({ name: `cipherlog_group_${name}`, help, labelNames: ['group'], registers })
  /** At the leader of the root log, which runs the placement driver. */
  const ofPlacement = <const L extends string = never>(name: string, help: string, labelNames: readonly L[] = []) =>
    new Gauge<L>({ name: `cipherlog_placement_${name}`, help, labelNames, registers })
  const proposalsRefused = counter(
    'proposals_refused_total',
    'Proposals that were refused before they reached the log.',
    ['code'],
  )
  for (const code of refusals) proposalsRefused.inc({ code }, 0)
  const proposalsRejected = counter('proposals_rejected_total', 'Commands rejected by a verdict.', ['verdict'])
  for (const verdict of Object.keys(verdicts)) if (verdict !== 'applied') proposalsRejected.inc({ verdict }, 0)
  return {
    registry,
    hasLeader: gauge('has_leader', '1 if this replica knows a leader of the root log.'),
    isLeader: gauge('is_leader', '1 if this replica leads the root log.'),
    leaderChangesSeen: counter(
      'leader_changes_seen_total',
      'Changes to a different leader. A re-elected leader is not counted: see leaders_seen_total.',
    ),
    leadersSeen: counter(
      'leaders_seen_total',
      'Times that a leader became known, including a re-elected one: etcd_server_leader_changes_seen_total.',
    ),
    commitIndex: gauge(
      'log_commit_index',
      'Newest log entry known to be committed: etcd_server_proposals_committed_total.',
    ),
    appliedIndex: gauge(
      'log_applied_index',
      'Newest log entry applied: etcd_server_proposals_applied_total. Committed entries above it wait to be applied.',
    ),
    proposalsCommitted: counter(
      'proposals_committed_total',
      'Proposals that this replica has applied or rejected; for committed entries see log_commit_index.',
    ),
    proposalsApplied: counter(
      'proposals_applied_total',
      'Commands that were applied and not rejected. A proposal has up to 256.',
    ),
    proposalsRefused,
    proposalsRejected,
    proposalsPending: gauge('proposals_pending', 'Proposals without an answer yet.'),
    walAppendDuration: histogram(
      'wal_append_duration_seconds',
      'Time until an append to the write-ahead log is durable; cipherlog_disk_write_duration_seconds has trail and state too.',
    ),
    walWriteBytes: counter('wal_write_bytes_total', 'Bytes written to the write-ahead log.'),
    peerSentBytes: counter('peer_sent_bytes_total', 'Bytes of frames handed to the connection of a peer.', ['peer']),
    peerSentFrames: counter('peer_sent_frames_total', 'Frames handed to the connection of a peer.', ['peer']),
    peerReceivedBytes: counter('peer_received_bytes_total', 'Bytes of frames received from a peer.', ['peer']),
    peerDroppedFrames: counter('peer_dropped_frames_total', 'Frames dropped: not connected or queue full.', ['peer']),
    peerUnknownFrames: counter('peer_unknown_frames_total', 'Frames of unknown kind, ignored.', ['peer']),
    peerRoundTripTime: histogram('peer_round_trip_time_seconds', 'Time of a ping to a peer and back.', ['peer']),
    treeSize: gauge('tree_size', 'Leaves of the root log.'),
    publishedSize: gauge('published_size', 'Size of the newest published checkpoint.'),
    applyDuration: histogram('apply_duration_seconds', 'Time to apply one log entry.'),
    stageDuration: histogram('stage_duration_seconds', 'Time that commands spend before a stage.', ['stage']),
    peerStrayFrames: counter('peer_stray_frames_total', 'Frames of groups that do not run here, ignored.', ['peer']),
    voters: gauge('voters', 'Voters of the root log, as far as this replica knows.'),
    learners: gauge('learners', 'Learners of the root log, as far as this replica knows.'),
    joint: gauge('membership_joint', '1 while a change of members is under way (joint consensus).'),
    compactedIndex: gauge('log_compacted_index', 'Entries up to this index have been removed from the log.'),
    damagedEntries: gauge('log_damaged_entries', 'Entries whose payload is damaged and not fetched yet.'),
    payloadsRepaired: counter('log_payloads_repaired_total', 'Damaged payloads fetched from peers.'),
    scrubFindings: counter('log_scrub_findings_total', 'Damaged records that scrubbing the log has found.'),
    snapshotDuration: histogram('snapshot_duration_seconds', 'Time to write a snapshot.'),
    snapshotBytes: gauge('snapshot_bytes', 'Size of the newest snapshot taken here.'),
    snapshotsInstalled: counter('snapshots_installed_total', 'Snapshots of others installed here.'),
    snapshotReceivedBytes: counter('snapshot_received_bytes_total', 'Bytes of snapshots fetched from peers.'),
    snapshotsDiscarded: counter('snapshots_discarded_total', 'Snapshots, or parts of them, that failed a check.', [
      'problem',
    ]),
    trailFrom: gauge('trail_from', 'First leaf whose trail files are here.'),
    trailMissingLeaves: gauge('trail_missing_leaves', 'Leaves of all trails here that have yet to be fetched.'),
    trailDamagedTiles: gauge('trail_damaged_tiles', 'Runs of 256 leaves with damage that is not repaired yet.'),
    trailRepairedFiles: counter('trail_repaired_files_total', 'Damaged files of trails that were replaced.'),
    trailScrubbedBytes: counter('trail_scrubbed_bytes_total', 'Bytes of trails that the scrubber has read.'),
    trailScrubProgress: gauge(
      'trail_scrub_progress_ratio',
      'Part of all leaves here that the current pass has verified.',
    ),
    trailScrubTime: gauge('trail_scrub_timestamp_seconds', 'When the last pass over the trails ended; 0: none has.'),
    indexBacklog: gauge('index_backlog_leaves', 'Leaves in full packs that the trail index does not cover yet.'),
    indexFailures: counter('index_failures_total', 'Times that the trail index was damaged or could not be written.'),
    archiveFailures: counter('archive_failures_total', 'Moves, reads and removals in the archive that have failed.'),
    mirrorFailures: counter('mirror_failures_total', 'Updates of the mirror of the trail that have failed.'),
    groupHasLeader: ofGroup('has_leader', '1 if this replica knows a leader of the group.'),
    groupIsLeader: ofGroup('is_leader', '1 if this replica leads the group.'),
    groupTreeSize: ofGroup('tree_size', 'Leaves of the log of the group.'),
    groupPublishedSize: ofGroup('published_size', 'Size of the newest published checkpoint of the group.'),
    groupTrailFrom: ofGroup('trail_from', 'First leaf of the group whose trail files are here.'),
    groupLoad: ofGroup('load', 'Part of a processor core that the group takes here.'),
    groupRequests: counter('group_requests_total', 'Requests of clients to the group on this node.', ['group']),
    groupStateBytes: ofGroup('state_bytes', 'Size of the newest snapshot of the group here.'),
    groupDiskBytes: ofGroup('disk_bytes', 'Size of the folder of the group here, measured every ten minutes.'),
    placementNodeLoad: ofPlacement('node_load', 'Load of a node, as a share of what an ordinary one can do.', ['node']),
    placementNodeGroups: ofPlacement('node_groups', 'Groups of which a node has a replica.', ['node']),
    placementNodeLeads: ofPlacement('node_leads', 'Groups that a node leads.', ['node']),
    placementOrdersOpen: ofPlacement('orders_open', 'Groups that have not carried out their order yet.'),
    placementBlockedMoves: ofPlacement(
      'blocked_moves',
      'Moves that the placement driver wants and cannot make, by reason.',
      ['wish', 'obstacle'],
    ),
    placementSteps: counter('placement_steps_total', 'Orders given to groups, and leaders asked to hand over.', [
      'kind',
    ]),
    proofVerifications: counter('proof_verifications_total', 'Zero-knowledge proofs checked.', ['result']),
  }
}

/** Registers a gauge whose value is read at each scrape. It is NaN while `read` gives undefined. */
export function scrapedGauge(
  registry: Registry,
  name: string,
  help: string,
  read: () => Promise<number | undefined> | number | undefined,
): void {
  new Gauge({
    name,
    help,
    registers: [registry],
    async collect() {
      this.set((await read()) ?? NaN)
    },
  })
}
