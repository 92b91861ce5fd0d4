/**
 * Exchanges a node of a group, as an order of the root log asks: the group's leader adds the coming node as a learner,
 * and enters a joint configuration once that node has caught up. The joint configuration stays until the directory has
 * the new members.
 *
 * Invariant: the group says no only while no joint configuration stands in its log.
 */
import { toHex, type Clock } from '@cipherlog/core'
import { type OrderedChange } from '@cipherlog/format'
import { type MembershipChange, type ReplicaAddress, type Replicator, type ReplicatorStatus } from '../../replicator.ts'

/** Time for the coming node to catch up. After it the group says no, and another node can come. */
const comingMsMax = 10 * 60_000
/** Entries that the coming node may lack when it begins to vote. It gets them right away. */
const lagMax = 1000

export interface MoveOrder {
  readonly number: number
  readonly change: Extract<OrderedChange, { readonly type: 'move' }>
}

export interface GroupMoveOptions {
  readonly replicator: Pick<Replicator, 'status' | 'leadingSince' | 'proposeChange'>
  /** The addresses that the root log has of a node. */
  readonly addressOf: (peerId: string) => ReplicaAddress | undefined
  readonly clock: Pick<Clock, 'monotonic'>
}

export class GroupMove {
  readonly #options: GroupMoveOptions
  /** The order that this replica saw last, and when it saw it first as leader. */
  #begun: { readonly order: number; readonly at: number } | undefined

  constructor(options: GroupMoveOptions) {
    this.#options = options
  }

  /**
   * Takes the next step to the joint configuration.
   * @returns the group's answer to the order. Undefined: not yet, call again soon.
   */
  async prepare({ number, change }: MoveOrder): Promise<boolean | undefined> {
    const { replicator, clock, addressOf } = this.#options
    if (!this.#isCurrent) return undefined
    const comes = change.comes && toHex(change.comes)
    const goes = change.goes && toHex(change.goes)
    const { voters, learners, votersOutgoing } = replicator.status().configuration
    if (votersOutgoing.length > 0) {
      if ((comes === undefined || voters.includes(comes)) && (goes === undefined || !voters.includes(goes))) return true
      // It belongs to the move before this one, which the directory has.
      await this.#change('auto', [])
      return undefined
    }
    if (this.#begun?.order !== number) this.#begun = { order: number, at: clock.monotonic() }
    if (clock.monotonic() - this.#begun.at > comingMsMax) return false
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

  /** Whether exactly the present members take part. @param members - their peer ids. */
  isFinished(members: readonly string[]): boolean {
    const { learners, votersOutgoing } = this.#options.replicator.status().configuration
    return votersOutgoing.length === 0 && learners.every((peer) => members.includes(peer))
  }

  /**
   * Leaves the joint configuration, or removes the learner of a move that the group has refused. To be called while no
   * order is open and the directory has the present members.
   * @param members - peer ids of the present members.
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
