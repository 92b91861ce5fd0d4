/** The settings of the placement driver that operators have signed, with the defaults of those that they left out. */
import { placementDefaults, type PlacementSettings } from '@cipherlog/placement'
import type { GroupSettings } from '@cipherlog/registry'

export interface Limits extends PlacementSettings {
  /** The capacity of an ordinary node, in processor cores. */
  readonly nodeCores: number
  /** Time between two reports of a node, and between two plans. */
  readonly reportMs: number
}

const reportMsMax = 2_000

export function limitsOf({ membersMin, zonesMin, placement = {} }: GroupSettings): Limits {
  const { nodeMillicores = 1000, ...given } = placement
  const all = { ...placementDefaults, ...given }
  const reportMs = Math.min(reportMsMax, all.settleMs / 5)
  return {
    ...all,
    membersMin,
    zonesMin,
    // A node counts as away before it counts as lost.
    awayMs: Math.min(all.awayMs, all.lostMs / 2),
    nodeCores: nodeMillicores / 1000,
    reportMs,
  }
}
