/**
 * Moves a group on an order of the root log. The group's leader adds the new node as a learner, and enters a joint
 * configuration once that node has caught up. The joint configuration stays until the directory has the new members.
 *
 * Invariants:
 * - The group refuses the order only while its log has no joint configuration.
 * - No leader enters the joint configuration after a refusal, even one that is not applied yet.
 */
import { formatDuration, toHex, type Clock, type Logger } from '@cipherlog/core'
import type { OrderedChange } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { Problem } from '../../problem.ts'
import type { MembershipChange, ReplicaAddress, Replicator, ReplicatorStatus } from '../../replicator.ts'
import type { PeerFetches } from '../snapshots/peer-fetches.ts'
import { MoveProgress, type MoveFailure } from './move-progress.ts'

/** A move blocks all other orders to its group, including repairs, so operators are told of one that takes this long. */
const longMs = 60 * 60_000
/** The number of entries that the new node may lack when it begins to vote. It gets them right away. */
const lagMax = 1000

export interface MoveOrder {
  readonly number: number
  readonly change: Extract<OrderedChange, { readonly type: 'move' }>
}

/** The open move of a group, or else its last one, as the leader sees it. */
export interface MoveState {
  /** 0 if the group has never had an order. */
  readonly order: number
  /** `switching`: the configuration is joint. `declining`: the order is refused, and the learner is still there. */
  readonly stage: 'none' | 'copying' | 'switching' | 'done' | 'declining' | 'declined'
  /** Peer ids. They are not known once the order is refused. */
  readonly comes?: string | undefined
  readonly goes?: string | undefined
  /** Set if this replica has refused the order. */
  readonly reason?: MoveFailure | 'cancelled' | undefined
  readonly copiedBytes?: number | undefined
  readonly totalBytes?: number | undefined
  readonly lackingEntries?: number | undefined
}

export interface GroupMoveOptions {
  readonly replicator: Pick<Replicator, 'status' | 'leadingSince' | 'proposeChange'>
  readonly ledger: () => Pick<Ledger, 'appliedIndex' | 'group' | 'role' | 'signers'>
  readonly fetches: Pick<PeerFetches, 'of' | 'forget'>
  /** The addresses of a node in the root log. */
  readonly addressOf: (peerId: string) => ReplicaAddress | undefined
  readonly connected: (peerId: string) => boolean
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
}

export class GroupMove {
  readonly #options: GroupMoveOptions
  /** The newest order that this replica has worked on as leader, and the term in which it did. */
  #begun: { readonly order: number; readonly term: number; readonly progress: MoveProgress } | undefined
  /** The newest order that this replica refuses whenever it leads. */
  #refused: { readonly order: number; readonly reason: NonNullable<MoveState['reason']> } | undefined

  constructor(options: GroupMoveOptions) {
    this.#options = options
  }

  /**
   * Takes the next step to the joint configuration.
   * @returns the group's answer to the order. Undefined: not yet, call again soon.
   */
  async prepare(order: MoveOrder): Promise<boolean | undefined> {
    const { replicator, addressOf, logger } = this.#options
    if (!this.#isCurrent) return undefined
    const { comes, goes } = peersOf(order)
    const { learners, votersOutgoing } = replicator.status().configuration
    if (votersOutgoing.length > 0) {
      if (this.#isJointFor(order)) return true
      // The joint configuration belongs to the previous move, which the directory has recorded.
      await this.#change('auto', [])
      return undefined
    }
    const failure = this.#observe(order.number, comes)
    if (failure !== undefined && this.#refused?.order !== order.number) {
      this.#refused = { order: order.number, reason: failure }
    }
    if (this.#refused?.order === order.number) {
      logger.warn({ ...this.#refused, comes, goes }, 'the group declines a move')
      return false
    }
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

  #observe(order: number, comes: string | undefined): MoveFailure | undefined {
    const { replicator, fetches, connected, clock } = this.#options
    const { term, commitIndex, members } = replicator.status()
    const now = clock.monotonic()
    // The node may have advanced under another leader, which this replica has not watched.
    if (this.#begun?.order !== order || this.#begun.term !== term) {
      this.#begun = { order, term, progress: new MoveProgress(now) }
      if (comes !== undefined) fetches.forget(comes)
    }
    const joiner =
      comes === undefined
        ? { isConnected: true, fetch: undefined, lackingEntries: 0 }
        : {
            isConnected: connected(comes),
            fetch: fetches.of(comes),
            lackingEntries: Math.max(0, commitIndex - (members[comes]?.matchIndex ?? 0)),
          }
    return this.#begun.progress.observe(now, joiner)
  }

  #isJointFor(order: MoveOrder): boolean {
    const { comes, goes } = peersOf(order)
    const { voters, votersOutgoing } = this.#options.replicator.status().configuration
    if (votersOutgoing.length === 0) return false
    return (comes === undefined || voters.includes(comes)) && (goes === undefined || !voters.includes(goes))
  }

  /**
   * Makes this replica refuse an order, now or when it becomes the leader, unless the configuration is joint by then.
   * Any other number than that of the open move has no effect, so a late or repeated call cannot hit another move.
   */
  cancel(order: number): void {
    if (this.#open?.number === order && this.#refused?.order !== order) this.#refused = { order, reason: 'cancelled' }
  }

  get #open(): MoveOrder | undefined {
    const { openOrder } = this.#options.ledger().role
    return openOrder?.change.type === 'move' ? { number: openOrder.number, change: openOrder.change } : undefined
  }

  /** Undefined unless this replica leads. */
  get state(): MoveState | undefined {
    if (!this.#isCurrent) return undefined
    const open = this.#open
    if (open !== undefined) {
      const progress = this.#progressOf(open.number)
      return {
        order: open.number,
        stage: this.#isJointFor(open) ? 'switching' : 'copying',
        ...peersOf(open),
        copiedBytes: progress?.fetch?.bytes,
        totalBytes: progress?.fetch?.totalBytes,
        lackingEntries: progress?.lackingEntries,
      }
    }
    const { role, signers } = this.#options.ledger()
    if (role.answeredOrder === undefined) return { order: 0, stage: 'none' }
    const { order, leaf } = role.answeredOrder
    const sets = signers.sets.map(({ set }) => set.members.map(({ peerId }) => toHex(peerId)))
    const [before, members] = [sets[0]!, sets.at(-1)!]
    if (signers.sets[1]?.eventLeaf === leaf) {
      const comes = members.find((peer) => !before.includes(peer))
      return { order, stage: 'done', comes, goes: before.find((peer) => !members.includes(peer)) }
    }
    const reason = this.#refused?.order === order ? this.#refused.reason : undefined
    return { order, stage: this.isFinished(members) ? 'declined' : 'declining', reason }
  }

  #progressOf(order: number): MoveProgress | undefined {
    const begun = this.#begun
    return begun?.order === order && begun.term === this.#options.replicator.status().term ? begun.progress : undefined
  }

  problems(): readonly Problem[] {
    const { ledger, clock } = this.#options
    if (this.#open === undefined) return []
    const { order = 0, stage, comes } = this.state ?? {}
    const ms = clock.monotonic() - (this.#progressOf(order)?.startedAt ?? Infinity)
    if (stage !== 'copying' || ms < longMs) return []
    const says = `node ${comes} has been copying the group for more than ${formatDuration(longMs)}, and no repair of the group can begin meanwhile`
    const action = `wait, or run \`cipherlog cluster groups cancel ${toHex(ledger().group)}\``
    return [{ code: 'move-slow', severity: 'warning', subject: 'cluster', says, action }]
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

  /** Whether this replica leads, and has applied the changes of membership and the answers of all earlier leaders. */
  get #isCurrent(): boolean {
    const { replicator, ledger } = this.#options
    const since = replicator.leadingSince()
    return since !== undefined && ledger().appliedIndex >= since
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

function peersOf({ change: { comes, goes } }: MoveOrder): Record<'comes' | 'goes', string | undefined> {
  return { comes: comes && toHex(comes), goes: goes && toHex(goes) }
}

/** Whether a node answers, has the state and follows the log. */
function hasCaughtUp({ members, commitIndex }: ReplicatorStatus, peer: string): boolean {
  const progress = members[peer]
  if (progress?.alive !== true || progress.state !== 'replicate') return false
  return progress.matchIndex > 0 && progress.matchIndex >= commitIndex - lagMax
}
