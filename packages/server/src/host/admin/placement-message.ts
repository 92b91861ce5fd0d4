/** What the placement driver sees and plans, as it stands in the API. */
import { create, type MessageInitShape } from '@bufbuild/protobuf'
import { GetPlacementResponseSchema, type GetPlacementResponse, type PlacementStepSchema } from '@cipherlog/api'
import { type Order } from '@cipherlog/placement'
import { nodeUses } from '../../pipeline/placement/cluster-view.ts'
import { type Placement } from '../../pipeline/placement/placement-driver.ts'

export function placementMessage({ view, plan, paused }: Placement): GetPlacementResponse {
  const uses = nodeUses(view)
  return create(GetPlacementResponseSchema, {
    paused,
    nodes: view.nodes.map(({ id, zone, retired = false, seenMs, freeBytes }) => ({
      peerId: id,
      zone,
      retired,
      silentMs: BigInt(Math.round(view.nowMs - seenMs)),
      freeBytes: BigInt(freeBytes),
      ...uses.get(id)!,
    })),
    groups: view.groups.map(({ id, leader = '', leaderLoad, followerLoad, stateBytes, diskBytes, order }) => ({
      group: id,
      leaderId: leader,
      leaderLoad,
      followerLoad,
      stateBytes: BigInt(stateBytes),
      diskBytes: BigInt(diskBytes),
      ...(order === undefined ? {} : { order: stepOf(order) }),
    })),
    steps: [
      ...plan.orders.map(stepOf),
      ...plan.transfers.map(({ group, to, why }) => ({ kind: 'transfer', group, comes: to, why })),
    ],
    reasons: plan.reasons.map(({ wish, obstacle, group = '', node = '', says }) => {
      return { wish, obstacle, group, peerId: node, says }
    }),
  })
}

function stepOf(order: Order & { readonly why?: string }): MessageInitShape<typeof PlacementStepSchema> {
  const { kind, group, why = '' } = order
  if (kind === 'merge') return { kind, group, with: order.with, why }
  if (kind === 'split') return { kind, group, why }
  return { kind, group, comes: order.comes ?? '', goes: order.goes ?? '', why }
}
