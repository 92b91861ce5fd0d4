/**
 * Faults of a simulated Raft cluster, and unexpected actions of its nodes: their rates, their counts, and the code that
 * causes them. The cluster's own randomness decides, so the same seed gives the same faults.
 */
import type { RaftNetwork } from './network.ts'
import type { Node } from './node.ts'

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
  'elections',
  'stepDowns',
  'committed',
  'proposed',
  'lost',
  'forwarded',
  'truncations',
  'reads',
  'readsFailed',
  'leaseReads',
  'followerReads',
  'crashes',
  'tornWrites',
  'wipes',
  'dropped',
  'duplicated',
  'clogs',
  'pauses',
  'partitions',
  'hangs',
  'coups',
  'confChanges',
  'jointConfs',
  'learners',
  'replaced',
  'transfers',
  'transfersFailed',
  'compactions',
  'snapshotsInstalled',
  'snapshotsFailed',
  'snapshotStatusLost',
  'slept',
] as const

export type RaftNetworkCounts = Record<string, number>

export function noCounts(): RaftNetworkCounts {
  return Object.fromEntries(counted.map((what) => [what, 0]))
}

/** Causes the faults of one round. */
export function strike(network: RaftNetwork): void {
  const { prng, faults, links, counts, round, nodes } = network
  if (prng.chance(faults.heal)) network.heal()
  const positions = nodes.map(({ at }) => at)
  if (prng.chance(faults.partition)) {
    counts['partitions']!++
    links.partitionAtRandom(prng, positions, network.leaders)
  }
  if (prng.chance(faults.clog)) {
    counts['clogs']!++
    const until = round + prng.between(1, faults.clogRoundsMax)
    links.clogAtRandom(prng, positions, network.leaders, until)
  }
  for (const node of nodes) {
    strikeNode(network, node)
    if (network.runs(node) && prng.chance(faults.compact)) network.compact(node.at, prng.pick([0, 1, 3, 10]))
  }
}

function strikeNode(network: RaftNetwork, node: Node): void {
  const { prng, faults, counts, round } = network
  const { at, raft } = node
  if (raft === undefined) {
    if (round >= node.downUntil && !node.dismissed) network.restart(at)
  } else if (prng.chance(faults.wipe) && network.canLose(node.id)) {
    network.wipe(at)
    node.downUntil = round + prng.between(1, faults.downRoundsMax)
  } else if (prng.chance(raft.status.role === 'leader' ? faults.crashLeader + faults.crash : faults.crash)) {
    network.crash(at)
    node.downUntil = round + prng.between(1, faults.downRoundsMax)
  } else if (node.pausedUntil > 0 && network.runs(node)) {
    node.pausedUntil = 0
    // A stale read is most likely now: the leader wakes up and is asked before it receives a message.
    if (prng.chance(0.7)) network.read(at, prng.chance(0.7))
  } else if (prng.chance(faults.pause)) {
    counts['pauses']!++
    node.pausedUntil = round + prng.between(1, faults.pauseRoundsMax)
  } else if (prng.chance(faults.hang)) {
    counts['hangs']!++
    node.diskHangs = true
  } else if (prng.chance(faults.unhang)) {
    node.diskHangs = false
  }
}

/** Makes one running node campaign, step down, transfer leadership or forget its leader for no reason. */
export function disturb(network: RaftNetwork): void {
  const { prng, running, ids } = network
  if (running.length === 0) return
  const at = prng.pick(running)
  const what = prng.pick(['campaign', 'campaign', 'unreachable', 'transfer', 'transfer', 'stepDown', 'forgetLeader'])
  if (what === 'campaign' || what === 'stepDown' || what === 'forgetLeader') network.step(at, { type: what })
  else if (what === 'unreachable') network.step(at, { type: 'unreachable', peer: prng.pick(ids) })
  else network.step(network.leaders[0] ?? at, { type: 'transferLeadership', to: prng.pick(ids) })
}

/** Cuts a leader off while another node is elected, so that the old leader does not know that it is deposed. */
export function coup(network: RaftNetwork): void {
  const { prng, nodes, counts, leaders, round, electionTicks } = network
  const [leader] = leaders
  const others = network.running.filter((at) => at !== leader)
  if (leader === undefined || others.length === 0) return
  counts['coups']!++
  const next = prng.pick(others)
  if (prng.chance(0.3)) {
    // The leader is paused during the election, and is asked as soon as it wakes up.
    counts['pauses']!++
    nodes[leader]!.pausedUntil = round + 4 * electionTicks
    return
  }
  if (prng.chance(0.5)) {
    network.step(leader, { type: 'transferLeadership', to: nodes[next]!.id })
    network.settle()
  } else {
    network.step(next, { type: 'campaign' })
  }
  const rest = nodes.map(({ at }) => at).filter((at) => at !== leader)
  network.partition(rest, [leader], prng.chance(0.5))
}
