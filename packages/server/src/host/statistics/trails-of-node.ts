/** Lists the trails that a node has: of its replicas, of ended groups, and of generations before a restore. */
import { toHex } from '@cipherlog/core'
import type { TrailReader } from '@cipherlog/storage'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'

/** By origin. */
export function trailsOfNode(groups: Pick<NodeGroups, 'root' | 'members' | 'trailOf'>): Map<string, TrailReader> {
  const { ledger, olderTrails } = groups.root
  const trails = new Map<string, TrailReader>(groups.members.map((member) => [member.ledger.origin, member.trail]))
  const others = [
    ...(ledger.directory?.entries ?? []).map(({ group }) => groups.trailOf(toHex(group))),
    ...[...olderTrails.keys()].map((generation) => olderTrails.get(generation)),
  ]
  for (const trail of others) {
    // The origin is the first line of a checkpoint.
    const origin = trail?.checkpoint()?.split('\n', 1)[0]
    if (origin !== undefined && !trails.has(origin)) trails.set(origin, trail!)
  }
  return trails
}
