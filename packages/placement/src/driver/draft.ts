/**
 * A plan under construction: the cluster as it will be once every open order is done. Each new order updates it, so that
 * two orders of one plan never count on the same capacity.
 */
import type { ChosenNode } from '../choices/index.ts'
import { boundedGroup, boundedNode } from './reports.ts'
import type { PlacementSettings } from './settings.ts'
import type {
  ClusterView,
  GroupMemory,
  GroupView,
  Transfer,
  Move,
  NodeView,
  Obstacle,
  Order,
  Plan,
  Reason,
  Goal,
} from './view.ts'

export interface DraftNode {
  readonly view: NodeView
  /** The node has reported within `awayMs`. */
  readonly alive: boolean
  /** Why the node's groups must move elsewhere, if they must. */
  readonly leaves: 'lost' | 'retired' | undefined
  readonly groups: Set<DraftGroup>
  load: number
  freeBytes: number
  /** The size of the groups that have moved away, and whose files the node may still have. */
  leavingBytes: number
  arrivals: number
}

export interface DraftGroup {
  readonly view: GroupView
  readonly sinceMs: number
  members: readonly DraftNode[]
  leader: DraftNode | undefined
  /** The group's open order, from this plan or an earlier one. */
  order: Order | undefined
  /** Its load has been measured since it changed. */
  settled: boolean
  /** When it was last moved to spread load, or declined a move. */
  movedMs: number | undefined
  /** Set for `moveAgainMs` after the group has declined a move. */
  readonly declined: GroupMemory['declined']
  /** Set during a move off a filling disk, and for `moveAgainMs` after it. */
  relief: GroupMemory['relief']
}

/** The goal of an order, and its explanation for people. */
interface Motive {
  readonly goal: Goal
  readonly why: string
  /** The node that the order relieves, if its goal is not about the group. */
  readonly node?: string
}

export class Draft {
  readonly view: ClusterView
  readonly settings: PlacementSettings
  readonly nodes: ReadonlyMap<string, DraftNode>
  readonly groups: readonly DraftGroup[]
  /** The nodes that can host groups now. */
  readonly usable: readonly DraftNode[]
  readonly #orders: (Order & { why: string })[] = []
  readonly #transfers: (Transfer & { why: string })[] = []
  readonly #reasons: Reason[] = []
  #openOrders: number
  #orderOf: ((key: string) => Iterable<ChosenNode>) | undefined
  readonly #ordersOf = new Map<DraftGroup, readonly DraftNode[]>()

  constructor(view: ClusterView, settings: PlacementSettings) {
    this.view = view
    this.settings = settings
    const nodes = new Map(view.nodes.map((node) => [node.id, draftNode(boundedNode(node), view.nowMs, settings)]))
    const nodeOf = (id: string): DraftNode => {
      // The node was removed from the list while it still had groups.
      const unlisted = { id, zone: '', retired: true, seenMs: 0, freeBytes: 0 }
      const node = nodes.get(id) ?? draftNode(unlisted, view.nowMs, settings)
      nodes.set(id, node)
      return node
    }
    this.nodes = nodes
    this.groups = view.groups.map(boundedGroup).map((group) => {
      const memory = view.memory?.groups[group.id] ?? { sinceMs: view.nowMs }
      const { sinceMs, leader } = memory
      const declined = declinedBy(group, memory, view.nowMs, settings)
      const settled = view.nowMs - sinceMs >= settings.settleMs
      const leads = !settled && leader !== undefined && group.members.includes(leader) ? leader : group.leader
      return {
        view: group,
        sinceMs,
        settled,
        order: group.order,
        movedMs: declined?.atMs ?? memory.movedMs,
        declined,
        relief: reliefOf(group, memory, view.nowMs, settings),
        members: group.members.map(nodeOf),
        leader: leads === undefined ? undefined : nodeOf(leads),
      }
    })
    for (const group of this.groups) {
      for (const member of group.members) {
        member.groups.add(group)
        member.load += this.loadOn(group, member)
      }
      const {
        relief,
        view: { members, diskBytes },
      } = group
      if (relief === undefined || !members.includes(relief.to)) continue
      nodeOf(relief.to).freeBytes -= diskBytes
      const relieved = nodes.get(relief.from)
      if (relieved !== undefined) relieved.leavingBytes += diskBytes
    }
    this.#openOrders = view.groups.filter(({ id, order }) => order?.group === id).length
    const groupOf = new Map(this.groups.map((group) => [group.view.id, group]))
    for (const group of this.groups) {
      const { order } = group
      if (order?.kind === 'move') this.#move(group, order)
      else if (order?.kind === 'merge') {
        const right = groupOf.get(order.with)
        if (right !== undefined) right.order = order
      }
    }
    this.usable = [...nodes.values()].filter(({ alive, leaves }) => alive && leaves === undefined)
  }

  /** The load that a group puts on one member. */
  loadOn({ view, leader }: DraftGroup, member: DraftNode): number {
    const { groupLoad } = this.settings
    return member === leader ? Math.max(view.leaderLoad, groupLoad) : Math.max(view.followerLoad, groupLoad / 2)
  }

  /** The nodes that the choice allows for a group, best first. */
  orderOf(group: DraftGroup): readonly DraftNode[] {
    this.#orderOf ??= this.settings.choice(this.usable.map(({ view }) => view).sort((a, b) => (a.id < b.id ? -1 : 1)))
    let order = this.#ordersOf.get(group)
    if (order === undefined) {
      order = [...this.#orderOf(group.view.id)].map(({ id }) => this.nodes.get(id)!)
      this.#ordersOf.set(group, order)
    }
    return order
  }

  /**
   * Issues an order, or records why it cannot.
   * @param urgent - the order may use the whole limit of open orders
   * @returns whether it was given
   */
  order(group: DraftGroup, order: Order, { goal, why, node }: Motive, urgent = false): boolean {
    const { ordersMax, paused } = this.settings
    const about = node === undefined ? { group: group.view.id } : { node }
    const allowed = urgent ? ordersMax : Math.ceil(ordersMax / 2)
    if (paused) {
      this.not(goal, 'paused', about, `Placement is paused. Otherwise it would ${textOf(order)}: ${why}.`)
      return false
    }
    if (this.#openOrders >= allowed) {
      this.not(
        goal,
        'ordersMax',
        about,
        `${this.#openOrders} orders are open. This waits until there are fewer than ${allowed}.`,
      )
      return false
    }
    this.#openOrders++
    this.#orders.push({ ...order, why })
    group.order = order
    if (order.kind === 'move') this.#move(group, order)
    if (goal === 'spread') group.movedMs = this.view.nowMs
    return true
  }

  /** Asks the leader of a group to transfer leadership. @returns whether it is asked */
  transfer(group: DraftGroup, to: DraftNode, node: string, why: string): boolean {
    const [id, target] = [group.view.id, to.view.id]
    if (this.settings.paused) {
      const says = `Placement is paused. Otherwise ${target} would lead ${id}: ${why}.`
      this.not('spread', 'paused', { node }, says)
      return false
    }
    if (this.#transfers.length >= this.settings.ordersMax) {
      this.not('spread', 'ordersMax', { node }, `${this.#transfers.length} groups get another leader first.`)
      return false
    }
    const members = group.members.map((member) => ({ member, before: this.loadOn(group, member) }))
    group.leader = to
    group.settled = false
    for (const { member, before } of members) member.load += this.loadOn(group, member) - before
    this.#transfers.push({ group: id, to: target, why })
    return true
  }

  /** Records a change that is desirable but not made, with the reason. */
  not(
    goal: Goal,
    obstacle: Obstacle,
    about: { readonly group: string } | { readonly node: string },
    says: string,
  ): void {
    this.#reasons.push({ wish: goal, obstacle, ...about, says })
  }

  finish(spreading: boolean): Plan {
    const { nowMs, memory } = this.view
    const transferred = new Map(this.#transfers.map(({ group, to }) => [group, to]))
    const groups = this.groups.map(({ view, sinceMs, settled, order, movedMs, declined, relief }) => {
      const before = memory?.groups[view.id]
      const to = transferred.get(view.id)
      const leader = to ?? (settled ? undefined : before?.leader)
      const isCold = view.leaderLoad < this.settings.coldLoad
      const coming = comingOf(order)
      const changed = to !== undefined || order !== undefined
      return [
        view.id,
        {
          sinceMs: changed ? nowMs : sinceMs,
          ...(isCold ? { coldSinceMs: before?.coldSinceMs ?? nowMs } : {}),
          ...(movedMs === undefined ? {} : { movedMs }),
          ...(coming === undefined ? {} : { coming }),
          ...(declined === undefined ? {} : { declined }),
          ...(relief === undefined ? {} : { relief }),
          ...(leader === undefined ? {} : { leader }),
        },
      ] as const
    })
    return {
      orders: this.#orders,
      transfers: this.#transfers,
      reasons: this.#reasons,
      memory: { spreading, groups: Object.fromEntries(groups) },
    }
  }

  #move(group: DraftGroup, { comes, goes }: Move): void {
    const came = comes === undefined ? undefined : this.nodes.get(comes)
    const gone = goes === undefined ? undefined : this.nodes.get(goes)
    if (gone !== undefined && gone.groups.delete(group)) {
      gone.load -= this.loadOn(group, gone)
      // The leaving member keeps its files until the order is done.
      if (group.leader === gone) group.leader = came
    }
    if (came !== undefined && !came.groups.has(group)) {
      came.groups.add(group)
      came.load += this.loadOn(group, came)
      came.freeBytes -= group.view.diskBytes
      came.arrivals++
    }
    group.members = [...group.members.filter((member) => member !== gone && member !== came), ...(came ? [came] : [])]
  }
}

const comingOf = (order: Order | undefined): string | undefined => (order?.kind === 'move' ? order.comes : undefined)

/** No log tells the driver of a refusal. It sees that an order is gone, and that its node is no member. */
function declinedBy(
  { members, order }: GroupView,
  { coming, declined }: GroupMemory,
  nowMs: number,
  { moveAgainMs }: PlacementSettings,
): GroupMemory['declined'] {
  if (coming !== undefined && comingOf(order) !== coming && !members.includes(coming))
    return { node: coming, atMs: nowMs }
  return declined !== undefined && nowMs - declined.atMs < moveAgainMs ? declined : undefined
}

function reliefOf(
  { order }: GroupView,
  { relief }: GroupMemory,
  nowMs: number,
  { moveAgainMs }: PlacementSettings,
): GroupMemory['relief'] {
  if (relief === undefined) return undefined
  if (comingOf(order) === relief.to) return { ...relief, atMs: nowMs }
  return nowMs - relief.atMs < moveAgainMs ? relief : undefined
}

function draftNode(view: NodeView, nowMs: number, { awayMs, lostMs }: PlacementSettings): DraftNode {
  const silentMs = nowMs - view.seenMs
  return {
    view,
    alive: silentMs <= awayMs,
    leaves: view.retired === true ? 'retired' : silentMs > lostMs ? 'lost' : undefined,
    groups: new Set(),
    load: view.otherLoad ?? 0,
    freeBytes: view.freeBytes,
    leavingBytes: 0,
    arrivals: 0,
  }
}

/** Describes an order with a verb phrase, as in "it would …". */
export function textOf(order: Order): string {
  if (order.kind === 'split') return `split ${order.group}`
  if (order.kind === 'merge') return `merge ${order.group} with ${order.with}`
  const { group, comes, goes } = order
  if (goes === undefined) return `add ${comes} to ${group}`
  return comes === undefined ? `remove ${goes} from ${group}` : `replace ${goes} with ${comes} in ${group}`
}
