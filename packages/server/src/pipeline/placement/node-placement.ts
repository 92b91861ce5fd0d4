/**
 * This node's part in placement: it reports to the leader of the root log, runs the driver while it is that leader
 * itself, and transfers the leadership of a group when the driver asks.
 */
import { errorCode, fromHex, toHex, type Clock, type Logger } from '@cipherlog/core'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import type { Order } from '@cipherlog/placement'
import type { NodeGroups } from '../groups/node-groups.ts'
import { limitsOf } from './limits.ts'
import { type DiskUse, OwnReport } from './own-report.ts'
import type { NodeLoad } from './node-load.ts'
import { type Placement, PlacementDriver, type PlacementDriverOptions } from './placement-driver.ts'

export type PlacementHeader = Extract<PeerHeader, { readonly type: 'nodeReport' | 'leadershipWish' }>

export interface NodePlacementOptions {
  /** Peer id of this replica, in hex. */
  readonly selfId: string
  readonly groups: Pick<NodeGroups, 'root' | 'members' | 'find' | 'split' | 'move' | 'merge'>
  readonly send: (to: string, header: PlacementHeader) => void
  readonly load: NodeLoad
  readonly choice?: PlacementDriverOptions['choice']
  readonly disk: DiskUse
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  readonly observer: PlacementDriverOptions['observer']
  readonly onFatal: (error: unknown) => void
}

export class NodePlacement {
  readonly #options: NodePlacementOptions
  readonly #driver: PlacementDriver
  readonly #report: OwnReport
  #reportedAt = -Infinity

  constructor(options: NodePlacementOptions) {
    this.#options = options
    const { groups, load, disk, clock, logger, observer, onFatal } = options
    this.#report = new OwnReport({ members: () => groups.members, load, disk, clock, logger })
    this.#driver = new PlacementDriver({
      clock,
      logger,
      observer,
      onFatal,
      root: groups.root,
      choice: options.choice,
      order: (order) => this.#order(order),
      transfer: (leader, { group, to }) =>
        this.#send(leader, { type: 'leadershipWish', group: fromHex(group), to: fromHex(to) }),
    })
  }

  /** The newest view and plan of the driver. Undefined if this node does not run it. */
  get placement(): Placement | undefined {
    return this.#driver.placement
  }

  /** Must be called often. */
  tick(): void {
    const { groups, clock } = this.#options
    const settings = groups.root.ledger.registry.groups
    if (settings === undefined) return
    const { leaderId } = groups.root.replicator.status()
    this.#driver.tick()
    const limits = limitsOf(settings)
    if (leaderId === undefined || clock.monotonic() - this.#reportedAt < limits.reportMs) return
    this.#reportedAt = clock.monotonic()
    this.#send(leaderId, this.#report.make(limits))
  }

  #order(order: Order): Promise<unknown> {
    const group = fromHex(order.group)
    if (order.kind === 'split') return this.#options.groups.split(group, fromHex(order.at))
    if (order.kind === 'merge') return this.#options.groups.merge(group, fromHex(order.with))
    const { comes, goes } = order
    return this.#options.groups.move(group, {
      ...(comes === undefined ? {} : { comes: fromHex(comes) }),
      ...(goes === undefined ? {} : { goes: fromHex(goes) }),
    })
  }

  #send(to: string, header: PlacementHeader): void {
    const { selfId, send } = this.#options
    if (to === selfId) this.receive(selfId, header)
    else send(to, header)
  }

  receive(from: string, header: PlacementHeader): void {
    if (header.type === 'nodeReport') this.#driver.receive(from, header)
    else if (from === this.#options.groups.root.replicator.status().leaderId) void this.#transfer(header)
  }

  async #transfer({ group, to }: Extract<PlacementHeader, { readonly type: 'leadershipWish' }>): Promise<void> {
    const { groups, logger, onFatal } = this.#options
    try {
      await groups.find(toHex(group))?.cluster.transferLeadership(toHex(to))
    } catch (error) {
      // The next reports tell the driver which member leads.
      if (errorCode(error) === undefined) onFatal(error)
      else logger.info({ err: error, group: toHex(group), to: toHex(to) }, 'a group keeps its leader')
    }
  }
}
