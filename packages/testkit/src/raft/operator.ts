/**
 * The operator of a simulated Raft cluster. It replaces peers whose disks are gone, and ends joint configurations that
 * do not end by themselves. Otherwise it adds, removes, promotes and demotes peers at random.
 */
import type { ConfChange, ConfChangeSingle, PeerId } from '@cipherlog/raft'
import type { Prng } from '../prng.ts'
import type { RaftNetwork } from './network.ts'

const votersMax = 7
const transitions = ['auto', 'jointImplicit', 'jointExplicit'] as const

/** Proposes one change at a leader, if there is one. `restless`: also changes without a reason. */
export function operate(network: RaftNetwork, prng: Prng, restless: boolean): void {
  const { leaders, confState, wipedVoters } = network
  if (leaders.length === 0) return
  const leader = prng.pick(leaders)
  const change =
    confState.votersOutgoing.length > 0
      ? leave(confState.autoLeave, restless && prng.chance(0.1))
      : wipedVoters.length > 0
        ? replacement(network, wipedVoters[0]!)
        : restless
          ? random(network, prng)
          : undefined
  if (change !== undefined) network.proposeConf(leader, change)
}

/** Sometimes also ends a configuration that ends by itself. The core must accept or refuse that. */
function leave(autoLeave: boolean, anyway: boolean): ConfChange | undefined {
  return autoLeave && !anyway ? undefined : { transition: 'auto', changes: [] }
}

/**
 * Replaces `gone` by the peer that now runs in its place. It first becomes a learner, and then one joint change
 * exchanges them.
 */
function replacement({ ids, confState }: RaftNetwork, gone: PeerId): ConfChange {
  const now = ids.find((id) => id.slice(0, 24) === gone.slice(0, 24))!
  if (!confState.learners.includes(now)) return { transition: 'auto', changes: [{ type: 'addLearner', peer: now }] }
  const changes: ConfChangeSingle[] = [
    { type: 'remove', peer: gone },
    { type: 'addVoter', peer: now },
  ]
  return { transition: 'jointImplicit', changes }
}

function random({ ids, confState }: RaftNetwork, prng: Prng): ConfChange | undefined {
  const count = prng.pick([1, 1, 1, 2, 2, 3])
  const changes: ConfChangeSingle[] = []
  const voters = new Set(confState.voters)
  for (const peer of prng.shuffle(ids).slice(0, count)) {
    const type = prng.pick(['addVoter', 'addVoter', 'addVoter', 'addLearner', 'remove'] as const)
    // With fewer than three voters no disk may be lost, which would test less.
    if (type !== 'addVoter' && voters.has(peer) && voters.size <= 3) continue
    if (type === 'addVoter') voters.add(peer)
    else voters.delete(peer)
    changes.push({ type, peer })
  }
  // Former learners on wiped nodes stay in the configuration. They are removed from time to time.
  const stale = confState.learners.find((id) => !ids.includes(id))
  if (stale !== undefined) changes.push({ type: 'remove', peer: stale })
  if (changes.length === 0 || voters.size > votersMax) return undefined
  return { transition: prng.pick(transitions), changes }
}
