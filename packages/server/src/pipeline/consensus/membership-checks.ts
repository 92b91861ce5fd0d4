/**
 * The checks of a leader before it proposes a change of membership: whether the group can continue without the removed
 * replicas and with the added ones. The Raft core checks Raft's own conditions. This module checks three that Raft does
 * not know: which replicas may be members, whose signatures a checkpoint needs, and which replicas have the whole
 * trail.
 *
 * The checks use the leader's knowledge at this moment. They guard against mistakes, not against later faults.
 */
import { CipherlogError, majorityOf } from '@cipherlog/core'
import { cosignersMax, learnersMax } from '@cipherlog/format'
import type { Configuration, MembershipChange } from '../../replicator.ts'

/** The leader's knowledge of a replica. */
export interface KnownReplica {
  /** Whether it has answered recently; true for the leader. */
  readonly alive: boolean
  /** The first leaf of its trail, as it claims; undefined until it has reported that. */
  readonly trailFrom: number | undefined
}

export interface MembershipView {
  readonly configuration: Configuration
  readonly replica: (peerId: string) => KnownReplica
  /** The newest cosigner set on the log. */
  readonly cosigners: { readonly peerIds: readonly string[]; readonly quorum: number }
  /** Nodes that are listed for groups and have not retired. They follow the root log as learners, and never vote there. */
  readonly nodes: readonly string[]
}

/** The voters and learners after `change`, once a joint configuration has ended. */
export function afterChange(
  { voters, learners, learnersNext }: Configuration,
  { changes }: Pick<MembershipChange, 'changes'>,
): { readonly voters: ReadonlySet<string>; readonly learners: ReadonlySet<string> } {
  const next = { voters: new Set(voters), learners: new Set([...learners, ...learnersNext]) }
  for (const { type, peer } of changes) {
    next.voters.delete(peer)
    next.learners.delete(peer)
    if (type === 'addVoter') next.voters.add(peer)
    else if (type === 'addLearner') next.learners.add(peer)
  }
  return next
}

/**
 * @param force - allow the change although less than a majority would have the whole trail.
 * @throws CipherlogError `ERR_MEMBERSHIP_INVALID`, `ERR_MEMBERSHIP_PENDING`, `ERR_MEMBERSHIP_UNLISTED`,
 *   `ERR_MEMBERSHIP_QUORUM`, `ERR_MEMBERSHIP_COSIGNERS`, `ERR_MEMBERSHIP_TRAIL`
 */
export function checkMembershipChange(view: MembershipView, change: MembershipChange, force: boolean): void {
  const { configuration, cosigners, replica } = view
  const { changes } = change
  const isJoint = configuration.votersOutgoing.length > 0
  if (changes.length === 0) {
    if (!isJoint) throw invalid('names no change, and there is no joint configuration to leave')
    return
  }
  if (isJoint) {
    throw new CipherlogError(
      'ERR_MEMBERSHIP_PENDING',
      'A change is under way: the configuration is joint; wait until it ends, or end it with an empty change.',
    )
  }
  checkNames(view, change)
  const next = afterChange(configuration, change)
  if (next.voters.size === 0) throw invalid('leaves no voter')
  if (next.voters.size > cosignersMax) throw invalid(`leaves ${next.voters.size} voters; at most ${cosignersMax} vote`)
  if (next.learners.size > learnersMax) throw invalid(`leaves ${next.learners.size} learners, more than ${learnersMax}`)

  const aliveAmong = (peers: Iterable<string>): string[] => [...peers].filter((peer) => replica(peer).alive)
  const majority = majorityOf(next.voters.size)
  const alive = aliveAmong(next.voters)
  if (alive.length < majority) {
    throw new CipherlogError(
      'ERR_MEMBERSHIP_QUORUM',
      `After the change ${alive.length} of ${next.voters.size} voters can be reached and ${majority} are needed; bring the others back first.`,
      { details: { voters: [...next.voters], reachable: alive } },
    )
  }
  // Learners cosign too, since they compute the same tree. A change that only adds learners removes no signature, and
  // may add the one that the newest cosigner set waits for.
  const members = [...next.voters, ...next.learners]
  const cosigning = aliveAmong(members).filter((peer) => cosigners.peerIds.includes(peer))
  if (cosigning.length < cosigners.quorum && changes.some(({ type }) => type !== 'addLearner')) {
    throw new CipherlogError(
      'ERR_MEMBERSHIP_COSIGNERS',
      `A checkpoint needs ${cosigners.quorum} cosigners of the newest set, and ${cosigning.length} of them would remain; change the cosigner set first.`,
      { details: { cosigners: cosigners.peerIds, remaining: cosigning } },
    )
  }
  const whole = [...next.voters].filter((peer) => replica(peer).trailFrom === 0)
  if (!force && whole.length < majority) {
    throw new CipherlogError(
      'ERR_MEMBERSHIP_TRAIL',
      `${whole.length} of ${next.voters.size} voters would have the whole trail and ${majority} should; wait until the others have fetched it, or force the change.`,
      { details: { whole } },
    )
  }
}

function checkNames(
  { configuration, cosigners, nodes }: MembershipView,
  { changes, addresses }: MembershipChange,
): void {
  const members = [configuration.voters, configuration.learners].flat()
  const named = new Set<string>()
  for (const { type, peer } of changes) {
    if (named.has(peer)) throw invalid(`names ${peer} twice`)
    named.add(peer)
    if (type === 'remove') {
      if (!members.includes(peer)) throw invalid(`removes ${peer}, which is not a member of the group`)
      continue
    }
    if (type === 'addVoter' && configuration.voters.includes(peer))
      throw invalid(`adds ${peer}, which is already a voter`)
    // A voter that is added as a learner loses its vote.
    if (type === 'addLearner' && configuration.learners.includes(peer))
      throw invalid(`adds ${peer}, which is already a learner`)
    if (!cosigners.peerIds.includes(peer) && !(type === 'addLearner' && nodes.includes(peer))) {
      throw new CipherlogError(
        'ERR_MEMBERSHIP_UNLISTED',
        nodes.includes(peer)
          ? `${peer} is listed for groups only; operators list a replica among the cosigners before it may vote.`
          : `${peer} is not in the newest cosigner set; operators list a replica there before it may take part.`,
        { details: { peerId: peer } },
      )
    }
  }
  const stray = addresses.find(({ peerId }) => !changes.some(({ type, peer }) => type !== 'remove' && peer === peerId))
  if (stray !== undefined) throw invalid(`has an address of ${stray.peerId}, which it does not add`)
}

const invalid = (problem: string): CipherlogError =>
  new CipherlogError('ERR_MEMBERSHIP_INVALID', `The change ${problem}.`)
