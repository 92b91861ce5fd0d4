/** A member's trail among its peers: it tells them where the trail begins, serves its files, and backfills missing leaves. */
import type { AppliedState } from '../applied-state.ts'
import type { GroupHeader } from '../groups/group-router.ts'
import type { MemberRole } from '../member-role.ts'
import type { Members } from '../membership/members.ts'
import { Backfill, type BackfillOptions } from './backfill.ts'
import type { EndedNotes } from './ended-notes.ts'
import { TrailExchange, type TrailExchangeOptions } from './trail-exchange.ts'
import { lackingLeavesOf, olderHolders, type TrailHolders } from './trail-holders.ts'

export interface TrailSharingOptions
  extends
    Pick<BackfillOptions, 'olderTrails' | 'oldestFirst' | 'seed' | 'onFetched' | 'onFilled' | 'logger' | 'onFatal'>,
    Pick<TrailHolders, 'judge' | 'isQuorum' | 'claimRoom'>,
    Pick<TrailExchangeOptions, 'isReceiving'> {
  readonly applied: () => AppliedState
  readonly role: Pick<MemberRole, 'trailPeers' | 'olderTrees'>
  readonly members: Members
  readonly endedNotes: Pick<EndedNotes, 'ofGeneration'>
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: GroupHeader, bodies: readonly Uint8Array[]) => boolean
}

export class TrailSharing {
  readonly #options: TrailSharingOptions
  readonly exchange: TrailExchange
  readonly backfill: Backfill
  /** The nodes that have leaves of this log. */
  readonly holders: TrailHolders
  #announced = 0

  constructor(options: TrailSharingOptions) {
    this.#options = options
    const { applied, olderTrails, role, members, send, logger, onFilled, onFatal } = options
    this.exchange = new TrailExchange({
      group: applied().ledger.group,
      trail: (generation) => (generation === undefined ? applied().trail : olderTrails?.storeOf?.(generation)),
      send,
      isReceiving: options.isReceiving,
      logger,
    })
    this.holders = {
      peers: () => role.trailPeers(members),
      trailFromOf: (peer) => members.trailFromOf(peer),
      source: (peer, generation) => this.exchange.source(peer, generation),
      judge: options.judge,
      seed: options.seed,
      isQuorum: options.isQuorum,
      claimRoom: options.claimRoom,
    }
    olderTrails?.fetchFrom?.((generation) => olderHolders(this.holders, generation))
    this.backfill = new Backfill({
      ...this.holders,
      trail: () => applied().trail,
      oldestFirst: options.oldestFirst,
      olderTrails,
      olderTrees: () =>
        role
          .olderTrees(applied().ledger.registry)
          .map((tree) => ({ ...tree, isIntactNote: options.endedNotes.ofGeneration(tree.generation) })),
      logger,
      onFetched: options.onFetched,
      onFilled: (trailFrom) => {
        onFilled(trailFrom)
        this.announceToAll()
      },
      onFatal,
    })
  }

  /**
   * The leaves that this trail and those from before a restore may lack. No change of members counts on this replica before it
   * has them.
   */
  get lackingLeaves(): number {
    const { applied, olderTrails } = this.#options
    const older = [...(olderTrails?.storeOf ? olderTrails.keys() : [])].map((each) =>
      lackingLeavesOf(olderTrails!.storeOf!(each)!),
    )
    const missing = this.backfill.missingTrees.map(({ treeSize }) => treeSize)
    return [...older, ...missing].reduce((sum, leaves) => sum + leaves, lackingLeavesOf(applied().trail))
  }

  tick(): void {
    this.backfill.tick()
    // Checks and repairs open and close tiles.
    if (this.lackingLeaves !== this.#announced) this.announceToAll()
  }

  /** Tells a peer where this trail begins. */
  announce(to: string): void {
    const { applied, send } = this.#options
    const trailFrom = this.lackingLeaves
    // The number may be the old one again by the next tick, and this peer must learn that.
    if (trailFrom !== this.#announced) this.#announced = -1
    send(to, { type: 'replicaStatus', group: applied().ledger.group, trailFrom }, [])
  }

  announceToAll(): void {
    this.#announced = this.lackingLeaves
    for (const peer of this.#options.members.connected()) this.announce(peer)
  }
}
