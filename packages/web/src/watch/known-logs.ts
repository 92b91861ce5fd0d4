/** The logs of a cluster, each with the largest tree that this browser has verified. */
import { toHex } from '@cipherlog/core'
import { splitOrigin, type GroupEntry } from '@cipherlog/format'
import { originOfGroup } from '@cipherlog/registry'
import type { WatchedGroup } from './groups.ts'
import type { Proven } from './root-proof.ts'

export interface KnownLog {
  readonly origin: string
  readonly name: string
  readonly size: number
  readonly rootHash: Uint8Array
  /** The peer ids of its last members, in hex. Empty for a root log, which every node has. */
  readonly members: readonly string[]
  /** Log time in milliseconds; undefined if it is unknown, or if the log has not ended. */
  readonly endedAt?: number | undefined
}

/**
 * The root log first, then the groups, then the root logs from before a restore.
 * @param entries - the verified directory, which also proves the trees of ended groups.
 */
export function knownLogs(
  { policy, checkpoint }: Pick<Proven, 'policy' | 'checkpoint'>,
  entries: readonly GroupEntry[],
  groups: readonly WatchedGroup[],
): KnownLog[] {
  const { origin, size, rootHash } = checkpoint
  const watched = new Map(groups.map((group) => [group.id, group.checkpoint]))
  const ofGroups = entries.flatMap((entry): KnownLog[] => {
    const { number, group, recorded, successors, members, endedAt } = entry
    const trees = [watched.get(toHex(group)), recorded && { size: recorded.treeSize, rootHash: recorded.rootHash }]
    const [tree] = trees.filter((each) => each !== undefined).toSorted((a, b) => b.size - a.size)
    // Entry 0 describes the root log.
    if (number === 0 || tree === undefined) return []
    return [
      {
        origin: originOfGroup(policy, entry),
        size: tree.size,
        rootHash: tree.rootHash,
        endedAt,
        name: `group ${toHex(group).slice(0, 8)}${successors === undefined ? '' : ' (ended)'}`,
        members: members.members.map(({ peerId }) => toHex(peerId)),
      },
    ]
  })
  const restored = policy.groupStarts.map(({ start: { oldOrigin, end } }, i) => ({
    origin: oldOrigin,
    name: `root log before restore ${i + 1}`,
    size: end.treeSize,
    rootHash: end.rootHash,
    members: [],
  }))
  return [{ origin, name: 'root log', size, rootHash, members: [] }, ...ofGroups, ...restored]
}

/** `<cluster>/<group>/<generation>`: the end of an origin, and the folder of its log below a node's `/trail/`. */
export const folderOf = (origin: string): string => splitOrigin(origin).folder
