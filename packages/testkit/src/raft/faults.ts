/** Faults of a simulated Raft cluster: their rates, and how often they happened. */

/**
 * Rates per message, per node and round, or per round. If all are zero, the network is perfect and only calls cause
 * faults.
 */
export interface RaftFaults {
  /** Messages lost, sent twice. */
  readonly drop: number
  readonly duplicate: number
  /** Largest number of rounds for a message or a disk write. Above 0, messages overtake each other. */
  readonly messageRoundsMax: number
  readonly writeRoundsMax: number
  /** Crash of a node per round; it stays down for up to `downRoundsMax`. */
  readonly crash: number
  readonly downRoundsMax: number
  /** Crash of a leader per round. */
  readonly crashLeader: number
  /** A crash in which the disk is lost, per node and round. The node comes back empty, as another peer. */
  readonly wipe: number
  /** A new partition per round, one-way or not; and its end. */
  readonly partition: number
  readonly heal: number
  /** A disk that hangs per node and round; and its end. */
  readonly hang: number
  readonly unhang: number
  /** A node that misses its tick. */
  readonly skipTick: number
  /** A paused process, per node and round, for up to `pauseRoundsMax`. Its messages wait. */
  readonly pause: number
  readonly pauseRoundsMax: number
  /** A directed link that delays all messages, per round, for up to `clogRoundsMax`. */
  readonly clog: number
  readonly clogRoundsMax: number
  /** An old acknowledgement of a write delivered again. */
  readonly repeatAppended: number
  /** Per node and round: the machine's state becomes durable, a snapshot is taken, and the log is compacted. */
  readonly compact: number
  /** Rounds that it takes to fetch a snapshot, and how often the leader gets no report about it. */
  readonly snapshotRoundsMax: number
  readonly loseSnapshotStatus: number
}

export const noRaftFaults: RaftFaults = {
  drop: 0,
  duplicate: 0,
  messageRoundsMax: 0,
  writeRoundsMax: 0,
  crash: 0,
  downRoundsMax: 0,
  crashLeader: 0,
  wipe: 0,
  partition: 0,
  heal: 0,
  hang: 0,
  unhang: 0,
  skipTick: 0,
  pause: 0,
  pauseRoundsMax: 0,
  clog: 0,
  clogRoundsMax: 0,
  repeatAppended: 0,
  compact: 0,
  snapshotRoundsMax: 0,
  loseSnapshotStatus: 0,
}

/** Counted events. A run without a fault or a kind of work has not tested it. */
const counted = [
  ...['elections', 'stepDowns', 'committed', 'proposed', 'lost', 'forwarded', 'truncations'],
  ...['reads', 'readsFailed', 'leaseReads', 'followerReads'],
  ...['crashes', 'tornWrites', 'wipes', 'dropped', 'duplicated', 'clogs', 'pauses', 'partitions', 'hangs', 'coups'],
  ...['confChanges', 'jointConfs', 'learners', 'replaced', 'transfers', 'transfersFailed'],
  ...['compactions', 'snapshotsInstalled', 'snapshotsFailed', 'snapshotStatusLost', 'slept'],
] as const

export type RaftNetworkCounts = Record<string, number>

export function noCounts(): RaftNetworkCounts {
  return Object.fromEntries(counted.map((what) => [what, 0]))
}
