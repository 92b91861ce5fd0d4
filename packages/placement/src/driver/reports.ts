/** Clamps the reports of nodes, so that one faulty node cannot spoil the plan for all others. */
import type { GroupView, NodeView } from './view.ts'

/** The capacity of a hundred ordinary nodes. */
const loadMax = 100
const bytesMax = 2 ** 53

/** A value that is not a number counts as 0: no load, no space. */
const within = (value: number, max: number): number => (value > 0 ? Math.min(value, max) : 0)

export const boundedNode = (node: NodeView): NodeView => ({
  ...node,
  freeBytes: within(node.freeBytes, bytesMax),
  otherLoad: within(node.otherLoad ?? 0, loadMax),
})

export const boundedGroup = (group: GroupView): GroupView => ({
  ...group,
  leaderLoad: within(group.leaderLoad, loadMax),
  followerLoad: within(group.followerLoad, loadMax),
  stateBytes: within(group.stateBytes, bytesMax),
  diskBytes: within(group.diskBytes, bytesMax),
})
