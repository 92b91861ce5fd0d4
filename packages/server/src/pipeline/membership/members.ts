/**
 * The members of the group, with their addresses from the log and their own reports. It also knows whether this replica
 * is a member.
 */
import { toHex, type Logger } from '@cipherlog/core'
import type { LogSigners } from '@cipherlog/machine'
import type { MembershipState } from '../../node-api.ts'
import type { Configuration, ReplicaAddress, Replicator } from '../../replicator.ts'

export interface MembersOptions {
  readonly selfId: string
  readonly replicator: Pick<Replicator, 'status'>
  /** Addresses in earlier entries of the log. */
  readonly addresses: readonly ReplicaAddress[]
  readonly connected: (peerId: string) => boolean
  readonly logger: Logger
}

export class Members {
  readonly selfId: string
  readonly #options: MembersOptions
  readonly #addresses = new Map<string, ReplicaAddress>()
  readonly #trailFrom = new Map<string, number>()
  /** A member reported that this replica is not in the group as of this entry. */
  #removedAt: number | undefined
  #wasMember: boolean

  constructor(options: MembersOptions) {
    this.#options = options
    this.selfId = options.selfId
    this.#wasMember = isMember(this.#configuration, this.selfId)
    this.learn(options.addresses)
  }

  get #configuration(): Configuration {
    return this.#options.replicator.status().configuration
  }

  /** Addresses that the log names. */
  get addresses(): ReadonlyMap<string, ReplicaAddress> {
    return this.#addresses
  }

  learn(addresses: readonly ReplicaAddress[]): void {
    for (const address of addresses) this.#addresses.set(address.peerId, address)
  }

  /** First leaf of another member's trail, as it claims. */
  trailFromOf(peerId: string): number | undefined {
    return this.#trailFrom.get(peerId)
  }

  recordTrailFrom(peerId: string, leaf: number): void {
    this.#trailFrom.set(peerId, leaf)
  }

  /** The role of this replica in the group, as far as it knows. */
  get membership(): MembershipState {
    const configuration = this.#configuration
    if (this.#removedAt !== undefined) return 'removed'
    if (!isMember(configuration, this.selfId)) return this.#wasMember ? 'removed' : 'joining'
    return configuration.learners.includes(this.selfId) ? 'learner' : 'voter'
  }

  /** The voters, of both configurations if it is joint. */
  get voters(): readonly string[] {
    const { voters, votersOutgoing } = this.#configuration
    return [...voters, ...votersOutgoing]
  }

  /** The other members that frames can be sent to. */
  connected(): string[] {
    return otherMembers(this.#configuration, this.selfId).filter((peer) => this.#options.connected(peer))
  }

  /** Connected nodes that have leaves of the log, members or not. */
  withTrail(): string[] {
    return [...this.#trailFrom.keys()].filter((peer) => this.#options.connected(peer))
  }

  /** The other members, and the replicas whose signatures a transition needs. */
  cosigners({ sets }: Pick<LogSigners, 'sets'>): Set<string> {
    const { voters, learners, votersOutgoing } = this.#configuration
    const peers = new Set([...voters, ...learners, ...votersOutgoing])
    for (const { set } of sets.slice(-2)) for (const { peerId } of set.members) peers.add(toHex(peerId))
    peers.delete(this.selfId)
    return peers
  }

  /** Called when a change of membership has taken effect. */
  configured(configuration: Configuration, index: number, named: readonly ReplicaAddress[]): void {
    this.learn(named)
    if (isMember(configuration, this.selfId)) {
      this.#wasMember = true
      this.#removedAt = undefined
    }
    this.#options.logger.info({ index, ...configuration }, 'membership')
  }

  /** A peer reports that this replica is not a member as of entry `index`. */
  notMember(index: number): void {
    const { replicator, logger } = this.#options
    if (!this.#wasMember || index <= replicator.status().commitIndex || this.#removedAt !== undefined) return
    this.#removedAt = index
    logger.warn({ index }, 'this replica was removed from the group: stop it')
  }
}

/** All members but `selfId`, which need not be one. */
export function otherMembers({ voters, votersOutgoing, learners }: Configuration, selfId: string): string[] {
  return [...new Set([...voters, ...votersOutgoing, ...learners])].filter((peerId) => peerId !== selfId)
}

function isMember({ voters, learners, votersOutgoing }: Configuration, peerId: string): boolean {
  return voters.includes(peerId) || learners.includes(peerId) || votersOutgoing.includes(peerId)
}
