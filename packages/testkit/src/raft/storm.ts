/**
 * Faults of a simulated Raft cluster, at the rates of its options, and unexpected actions of its nodes. The cluster's own
 * randomness decides about them, so the same seed gives the same faults.
 */
import { type Node } from './node.ts'
import { type RaftNetwork } from './network.ts'

/** Causes the faults of one round. */
export function strike(network: RaftNetwork): void {
  const { prng, faults, links, counts, round, nodes } = network
  if (prng.chance(faults.heal)) network.heal()
  const places = nodes.map(({ at }) => at)
  if (prng.chance(faults.partition)) {
    counts['partitions']!++
    links.partitionAtRandom(prng, places, network.leaders)
  }
  if (prng.chance(faults.clog)) {
    counts['clogs']!++
    const until = round + prng.between(1, faults.clogRoundsMax)
    links.clogAtRandom(prng, places, network.leaders, until)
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
