/** Shows as Prometheus series what the placement driver sees and does. Only the leader of the root log has them. */
import { nodeUses } from '../../pipeline/placement/cluster-view.ts'
import { type PlacementDriverOptions } from '../../pipeline/placement/placement-driver.ts'
import { type Metrics } from './metrics.ts'

export function placementObserver(metrics: Metrics): PlacementDriverOptions['observer'] {
  const { placementNodeLoad, placementNodeGroups, placementNodeLeads, placementOrdersOpen, placementHindrances } =
    metrics
  return {
    planned(placement) {
      for (const gauge of [placementNodeLoad, placementNodeGroups, placementNodeLeads, placementHindrances])
        gauge.reset()
      placementOrdersOpen.set(placement?.view.groups.filter(({ order }) => order !== undefined).length ?? 0)
      if (placement === undefined) return
      for (const [node, { load, groups, leads }] of nodeUses(placement.view)) {
        placementNodeLoad.set({ node }, load)
        placementNodeGroups.set({ node }, groups)
        placementNodeLeads.set({ node }, leads)
      }
      for (const { wish, obstacle } of placement.plan.reasons) placementHindrances.inc({ wish, obstacle })
    },
    ordered: (kind) => metrics.placementSteps.inc({ kind }),
  }
}
