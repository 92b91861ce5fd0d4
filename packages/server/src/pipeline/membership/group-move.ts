/**
 * Moves a group on an order of the root log. The group's leader adds the new node as a learner, and enters a joint
 * configuration once that node has caught up. The joint configuration stays until the directory has the new members.
 *
 * Invariant: the group refuses the order only while its log has no joint configuration.
 */
import { toHex, type Clock } from '@cipherlog/core'
import type { OrderedChange } from '@cipherlog/format'
import type { MembershipChange, ReplicaAddress, Replicator, ReplicatorStatus } from '../../replicator.ts'

/** The time for the new node to catch up. After it the group refuses the order, and another node can be chosen. */
const comingMsMax = 10 * 60_000
/** A new node that is unreachable for this long is down, and the open order would block the repair of the group. */
const unreachableMsMax = 30_000
/** The number of entries that the new node may lack when it begins to vote. It gets them right away. */
const lagMax = 1000

export interface MoveOrder {
  readonly number: number
  readonly change: Extract<OrderedChange, { readonly type: 'move' }>
}

export interface GroupMoveOptions {
  readonly replicator: Pick<Replicator, 'status' | 'leadingSince' | 'proposeChange'>
  /** The addresses of a node in the root log. */
  readonly addressOf: (peerId: string) => ReplicaAddress | undefined
  readonly connected: (peerId: string) => boolean
  readonly clock: Pick<Clock, 'monotonic'>
}

export class GroupMove {
  readonly #options: GroupMoveOptions
  /** The newest order that this replica has seen as leader, when it first saw it, and when it last reached the new node. */
  #begun: { readonly order: number; readonly at: number; reachedAt: number } | undefined

  constructor(options: GroupMoveOptions) {
    this.#options = options
  }

  /**
   * Takes the next step to the joint configuration.
   * @returns the group's answer to the order. Undefined: not yet, call again soon.
   */
  async prepare({ number, change }: MoveOrder): Promise<boolean | undefined> {
    const { replicator, clock, addressOf, connected } = this.#options
    if (!this.#isCurrent) return undefined
    const comes = change.comes && toHex(change.comes)
    const goes = change.goes && toHex(change.goes)
    const { voters, learners, votersOutgoing } = replicator.status().configuration
    if (votersOutgoing.length > 0) {
      if ((comes === undefined || voters.includes(comes)) && (goes === undefined || !voters.includes(goes))) return true
      // The joint configuration belongs to the previous move, which the directory has recorded.
      await this.#change('auto', [])
      return undefined
    }
    const now = clock.monotonic()
    if (this.#begun?.order !== number) this.#begun = { order: number, at: now, reachedAt: now }
    if (comes === undefined || connected(comes)) this.#begun.reachedAt = now
    if (now - this.#begun.at > comingMsMax || now - this.#begun.reachedAt > unreachableMsMax) return false
    if (comes !== undefined && !learners.includes(comes)) {
      await this.#change('auto', [{ type: 'addLearner', peer: comes }], addressOf(comes))
      return undefined
    }
    if (comes !== undefined && !hasCaughtUp(replicator.status(), comes)) return undefined
    await this.#change('jointExplicit', [
      ...(comes === undefined ? [] : [{ type: 'addVoter' as const, peer: comes }]),
      ...(goes === undefined ? [] : [{ type: 'remove' as const, peer: goes }]),
    ])
    return undefined
  }

  /** Whether exactly the current members take part. @param members - their peer ids. */
  isFinished(members: readonly string[]): boolean {
    const { learners, votersOutgoing } = this.#options.replicator.status().configuration
    return votersOutgoing.length === 0 && learners.every((peer) => members.includes(peer))
  }

  /**
   * Leaves the joint configuration, or removes the learner of a move that the group has refused. Must be called while
   * no order is open and the directory has the current members.
   * @param members - peer ids of the current members.
   */
  async finish(members: readonly string[]): Promise<void> {
    if (!this.#isCurrent) return
    const { learners, votersOutgoing } = this.#options.replicator.status().configuration
    const stray = learners.filter((peer) => !members.includes(peer))
    if (votersOutgoing.length > 0) await this.#change('auto', [])
    else if (stray.length > 0) {
      await this.#change(
        'auto',
        stray.map((peer) => ({ type: 'remove', peer })),
      )
    }
  }

  /** Whether this replica leads, and knows all changes of membership that earlier leaders have left in the log. */
  get #isCurrent(): boolean {
    const { replicator } = this.#options
    const since = replicator.leadingSince()
    return since !== undefined && replicator.status().commitIndex >= since
  }

  /** A change without effect is proposed again at the next step. */
  async #change(
    transition: MembershipChange['transition'],
    changes: MembershipChange['changes'],
    address?: ReplicaAddress,
  ): Promise<void> {
    const addresses = address === undefined ? [] : [address]
    await this.#options.replicator.proposeChange({ transition, changes, addresses })
  }
}

/** Whether a node answers, has the state and follows the log. */
function hasCaughtUp({ members, commitIndex }: ReplicatorStatus, peer: string): boolean {
  const progress = members[peer]
  if (progress?.alive !== true || progress.state !== 'replicate') return false
  return progress.matchIndex > 0 && progress.matchIndex >= commitIndex - lagMax
}
