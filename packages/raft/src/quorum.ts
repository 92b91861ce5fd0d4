/**
 * Majorities as pure functions (Raft §3.3, §3.6.2), and their joint form (Raft §4.3): a joint decision needs a majority
 * of the incoming voters *and* one of the outgoing voters. quorum.test.ts compares them with naive versions.
 */
import { majorityOf } from '@cipherlog/core'
import type { ConfState, PeerId } from './membership.ts'

export type VoteResult = 'won' | 'lost' | 'pending'

/** Whether `holds` is true for a majority of `voters`. */
export function isQuorum<T>(voters: readonly T[], holds: (voter: T) => boolean): boolean {
  let count = 0
  for (const voter of voters) if (holds(voter)) count++
  return count >= majorityOf(voters.length)
}

/** The highest index that a majority of `voters` has reached. There must be at least one voter. */
export function committedIndex<T>(voters: readonly T[], matchOf: (voter: T) => number): number {
  const matches = new Float64Array(voters.length)
  for (let at = 0; at < matches.length; at++) matches[at] = matchOf(voters[at]!)
  matches.sort()
  return matches[voters.length - majorityOf(voters.length)]!
}

/** The vote is won or lost once the missing votes cannot change it. */
export function voteResult<T>(voters: readonly T[], votes: ReadonlyMap<T, boolean>): VoteResult {
  if (isQuorum(voters, (voter) => votes.get(voter) === true)) return 'won'
  if (!isQuorum(voters, (voter) => votes.get(voter) !== false)) return 'lost'
  return 'pending'
}

/** The lists of a configuration that decide. */
type Voters = Pick<ConfState, 'voters' | 'votersOutgoing'>

/** Whether `holds` is true for a quorum of the configuration; false without voters. */
export function isJointQuorum({ voters, votersOutgoing }: Voters, holds: (voter: PeerId) => boolean): boolean {
  return isQuorum(voters, holds) && (votersOutgoing.length === 0 || isQuorum(votersOutgoing, holds))
}

/** The highest index that a quorum of the configuration has reached; 0 without voters. */
export function jointCommittedIndex({ voters, votersOutgoing }: Voters, matchOf: (voter: PeerId) => number): number {
  if (voters.length === 0) return 0
  const incoming = committedIndex(voters, matchOf)
  return votersOutgoing.length === 0 ? incoming : Math.min(incoming, committedIndex(votersOutgoing, matchOf))
}

/** Won if both majorities are won, lost as soon as one is lost. */
export function jointVoteResult(conf: Voters, votes: ReadonlyMap<PeerId, boolean>): VoteResult {
  const incoming = voteResult(conf.voters, votes)
  if (conf.votersOutgoing.length === 0) return incoming
  const outgoing = voteResult(conf.votersOutgoing, votes)
  if (incoming === outgoing) return incoming
  return incoming === 'lost' || outgoing === 'lost' ? 'lost' : 'pending'
}
