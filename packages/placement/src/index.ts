/** The placement driver. The choices of nodes, which applications use too, are in `@cipherlog/placement/choices`. */
export { plan } from './driver/plan.ts'
export { placementDefaults, type PlacementSettings } from './driver/settings.ts'
export type { ClusterView, GroupView, Memory, NodeView, Order, Plan, Transfer } from './driver/view.ts'
