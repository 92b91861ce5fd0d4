/** The placement driver. The choices of nodes, which applications use too, are in `@cipherlog/placement/choices`. */
export { plan } from './driver/plan.ts'
export { placementDefaults, type PlacementSettings } from './driver/settings.ts'
export {
  type ClusterView,
  type GroupView,
  type Memory,
  type NodeView,
  type Order,
  type Plan,
  type Transfer,
} from './driver/view.ts'
