/** Runs the cluster: checks and proposes changes of membership, and transfers leadership. */
import {
  CipherlogError,
  NotLeaderError,
  ProposalOutcomeUnknownError,
  pollUntil,
  toHex,
  type TimedClock,
} from '@cipherlog/core'
import type { Ledger } from '@cipherlog/machine'
import type { ClusterApi, NodeStatus, RequestedChange } from '../../node-api.ts'
import type { Configuration, MembershipChange, Replicator } from '../../replicator.ts'
import { checkMembershipChange } from '../consensus/membership-checks.ts'

/** Time for a change to take effect, including the end of a joint configuration. */
const changeMsMax = 20_000
const pollMs = 20

export interface ClusterControlOptions {
  readonly selfId: string
  readonly replicator: Replicator
  /** The current ledger. */
  readonly ledger: () => Ledger
  readonly status: () => NodeStatus
  /** First leaf of a replica's trail, this one's own included; undefined: not known. */
  readonly trailFromOf: (peerId: string) => number | undefined
  readonly clock: TimedClock
}

export class ClusterControl implements ClusterApi {
  readonly #options: ClusterControlOptions

  constructor(options: ClusterControlOptions) {
    this.#options = options
  }

  status(): NodeStatus {
    return this.#options.status()
  }

  async changeMembership({
    force,
    ...change
  }: RequestedChange): Promise<{ readonly index: number; readonly configuration: Configuration }> {
    const { replicator, ledger, selfId, trailFromOf } = this.#options
    this.#requireLeading()
    const { configuration, members } = replicator.status()
    const { signers, registry } = ledger()
    const { set } = signers.sets.at(-1)!
    checkMembershipChange(
      {
        configuration,
        replica: (peerId) => ({
          alive: peerId === selfId || members[peerId]?.alive === true,
          trailFrom: trailFromOf(peerId),
        }),
        cosigners: { peerIds: set.members.map(({ peerId }) => toHex(peerId)), quorum: set.quorum },
        nodes: registry.nodes().flatMap(({ member, retired }) => (retired ? [] : [toHex(member.peerId)])),
      },
      change,
      force,
    )
    const outcome = await replicator.proposeChange(change)
    switch (outcome.outcome) {
      case 'committed':
        return { index: outcome.index, configuration: await this.#settled(outcome.index, change) }
      case 'unknown':
        throw new ProposalOutcomeUnknownError()
      case 'dropped':
        if (outcome.reason === 'not-leader') throw new NotLeaderError(outcome.leaderId)
        throw new CipherlogError('ERR_BUSY', 'The leader cannot accept a change at this moment; try again soon.')
      case 'refused':
        throw refused(outcome.reason)
    }
  }

  /** Resolves with the configuration once the change is complete. */
  async #settled(index: number, { transition, changes }: Omit<RequestedChange, 'force'>): Promise<Configuration> {
    const { replicator, clock } = this.#options
    const staysJoint = transition === 'jointExplicit' && changes.length > 0
    const settled = await pollUntil(clock, { msMax: changeMsMax, pollMs }, () => {
      const { configuration, commitIndex } = replicator.status()
      const isJoint = configuration.votersOutgoing.length > 0
      return commitIndex >= index && isJoint === staysJoint && hasTakenEffect(configuration, changes) && configuration
    })
    if (settled !== undefined) return settled
    throw new CipherlogError('ERR_TIMEOUT', 'The change is committed, but not complete yet; check the status.', {
      details: { index },
    })
  }

  async transferLeadership(to: string | undefined): Promise<string> {
    const { replicator, selfId } = this.#options
    this.#requireLeading()
    const { configuration, members } = replicator.status()
    const target =
      to ??
      configuration.voters
        .filter((peer) => peer !== selfId && members[peer]?.alive === true)
        .sort((a, b) => members[b]!.matchIndex - members[a]!.matchIndex)[0]
    if (target === undefined) {
      throw new CipherlogError('ERR_TRANSFER_FAILED', 'No other voter is reachable; bring one back first.')
    }
    await replicator.transferLeadership(target)
    return target
  }

  stepDown(): Promise<void> {
    this.#requireLeading()
    this.#options.replicator.stepDown()
    return Promise.resolve()
  }

  #requireLeading(): void {
    const { replicator } = this.#options
    if (replicator.leadingSince() === undefined) throw new NotLeaderError(replicator.status().leaderId)
  }
}

/** A committed change takes effect here only once it is on this disk. */
function hasTakenEffect({ voters, learners }: Configuration, changes: MembershipChange['changes']): boolean {
  return changes.every(({ type, peer }) => {
    if (type === 'remove') return !voters.includes(peer) && !learners.includes(peer)
    return type === 'addVoter' ? voters.includes(peer) : [...voters, ...learners].includes(peer)
  })
}

function refused(reason: 'pending' | 'invalid' | 'quorum' | 'behind'): CipherlogError {
  switch (reason) {
    case 'pending':
      return new CipherlogError('ERR_MEMBERSHIP_PENDING', 'A change is under way; wait until it is over.')
    case 'invalid':
      return new CipherlogError(
        'ERR_MEMBERSHIP_INVALID',
        'The change would not give a valid configuration; check the status.',
      )
    case 'quorum':
      return new CipherlogError(
        'ERR_MEMBERSHIP_QUORUM',
        'Too few of the voters after the change have answered recently; bring them back first.',
      )
    case 'behind':
      return new CipherlogError(
        'ERR_MEMBERSHIP_BEHIND',
        'The replica lags behind the log; add it as a learner and wait until it has caught up.',
      )
  }
}
