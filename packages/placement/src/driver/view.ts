/** The input and the output of the placement driver. Ids are any strings; `groups` uses lowercase hex. */
import type { ChosenNode } from '../choices/index.ts'

/** A node that operators have listed. Its `weight` is its capacity; an ordinary node has 1. */
export interface NodeView extends ChosenNode {
  readonly zone: string
  /** The node is to be drained of its groups. */
  readonly retired?: boolean
  /** The time of its newest report or, if it has not reported to this driver yet, the time at which the driver started. */
  readonly seenMs: number
  /** 0 if it is unknown. */
  readonly freeBytes: number
  /** Its load outside the groups of this view, such as the root log. In the unit of `leaderLoad`. */
  readonly otherLoad?: number
}

/** A group that serves a range; neither the root log nor a group that has ended. */
export interface GroupView {
  readonly id: string
  /** The first routing key of its range. `to` is the first key after the range; without it the range has no end. */
  readonly from: string
  readonly to?: string
  readonly members: readonly string[]
  readonly leader?: string
  /**
   * The load on the leader's node, as a share of an ordinary node's capacity, over the last minute or since it became the
   * leader. A successor without a measurement counts for half of its predecessor's load.
   */
  readonly leaderLoad: number
  /** The same for each other member. */
  readonly followerLoad: number
  /** The size of the values in its range, which is the part that a split divides. */
  readonly stateBytes: number
  /** The disk space that a new member needs. */
  readonly diskBytes: number
  /** Where its leader would split it. Absent if nothing can be divided, such as a single partition. */
  readonly splitAt?: string
  /** The order that it has not answered yet, from the driver or from an operator. */
  readonly order?: Order
}

export interface ClusterView {
  readonly nowMs: number
  readonly nodes: readonly NodeView[]
  /** Must reflect all orders of earlier plans, however recent. */
  readonly groups: readonly GroupView[]
  /** The memory from this driver's last plan. Without it the driver observes for `settleMs` before it spreads load. */
  readonly memory?: Memory
}

export interface Split {
  readonly kind: 'split'
  readonly group: string
  readonly at: string
}

/** `group` and its right neighbour become one. */
export interface Merge {
  readonly kind: 'merge'
  readonly group: string
  readonly with: string
}

/** Replaces, adds or removes one member. If `goes` is the leader, `comes` becomes the leader afterwards. */
export interface Move {
  readonly kind: 'move'
  readonly group: string
  readonly comes?: string
  readonly goes?: string
}

/** An order, as the root log records it. */
export type Order = Split | Merge | Move

/** Asks the leader of a group to transfer leadership to another member. This is not an order, and no log records it. */
export interface Transfer {
  readonly group: string
  readonly to: string
}

/** The state that the driver needs for its next plan. Losing it only delays some changes. */
export interface Memory {
  /** Load is being spread, until the difference is small. */
  readonly spreading: boolean
  readonly groups: Readonly<Record<string, GroupMemory>>
}

export interface GroupMemory {
  /** When the driver first saw the group, or last changed it. */
  readonly sinceMs: number
  /** Since when the group has had almost no load. */
  readonly coldSinceMs?: number
  /** When the group was last moved to spread load, or declined a move. */
  readonly movedMs?: number
  /** The node that the group's open move brings in. */
  readonly coming?: string
  /** The last node that did not join although it was ordered to, because its move was cancelled or given up. */
  readonly declined?: { readonly node: string; readonly atMs: number }
  /** The group's last move off a filling disk. Its history follows later, so the reports do not show the effect at once. */
  readonly relief?: { readonly from: string; readonly to: string; readonly atMs: number }
  /** The member that was asked to lead. The driver assumes that it leads until reports arrive. */
  readonly leader?: string
}

/** The goal of a change. */
export type Goal = 'replace' | 'add' | 'zones' | 'split' | 'spread' | 'merge'

/** The reason why a change is not made. `says` has the numbers. */
export type Obstacle =
  /** Placement is paused. */
  | 'paused'
  /** The group has an order that it has not answered. */
  | 'orderOpen'
  /** As many orders are open as are allowed at a time. */
  | 'ordersMax'
  /** A member is away, but not for long enough to count as lost. */
  | 'away'
  /** The group has lost its majority: only `restoreGroup` helps. */
  | 'noQuorum'
  /** No node can take a new member. */
  | 'noNode'
  /** All nodes are too busy, or the disk of a member is too full. */
  | 'noRoom'
  /** No possible move or split would make the load more even. */
  | 'nothingHelps'
  /** Recent changes do not show in the load yet. */
  | 'settling'
  /** The group cannot be divided. */
  | 'noSplitPoint'
  /** The neighbours have different members. */
  | 'otherMembers'

export interface Reason {
  /** The goal. The admin API and the metrics have released it under this name. */
  readonly wish: Goal
  readonly obstacle: Obstacle
  readonly group?: string
  readonly node?: string
  /** A sentence for people. */
  readonly says: string
}

export interface Plan {
  /** Each order with its reason. At most one per group. */
  readonly orders: readonly (Order & { readonly why: string })[]
  readonly transfers: readonly (Transfer & { readonly why: string })[]
  /** The changes that are not made, and why. */
  readonly reasons: readonly Reason[]
  /** Pass it in with the next view. */
  readonly memory: Memory
}
