/**
 * The trails of a log's predecessors: the generations before a restore, and the logs before a group. They prove
 * everything that was written then. For a restored log, the policy chain says which trails must exist: each group start
 * names the size and root of its predecessor.
 */
import { decode } from '@cipherlog/core'
import { policyChain } from '@cipherlog/format'
import { openGroupStart, type Registry } from '@cipherlog/registry'
import type { KnownTree, TrailSource, TrailStore } from '@cipherlog/storage'
import type { EarlierErasures } from '../erase/earlier-logs.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import type { TrailHolders } from './trail-holders.ts'

export interface OlderTree extends KnownTree {
  readonly generation: number
}

/** The trails by generation. More may be added later. */
export interface OlderTrails extends Pick<ReadonlyMap<number, ErasableTrail>, 'get' | 'has'> {
  keys(): Iterable<number>
  /**
   * For the root log: fetches the end of a missing trail, and adds it to the others.
   * @param prepare - runs before anybody can read it.
   * @throws `ERR_TRAIL_BACKFILL`, `ERR_SNAPSHOT_TRAIL`, `ERR_UNAVAILABLE`: ask another replica. `ERR_STORAGE_FAILED`.
   */
  begin?(tree: OlderTree, source: TrailSource, prepare: (store: TrailStore) => Promise<void>): Promise<void>
  /** For the root log: says where a read finds the leaves that a trail still lacks. */
  fetchFrom?(holdersOf: (generation: number) => TrailHolders): void
  /** For the root log: the files of a generation. */
  storeOf?(generation: number): TrailStore | undefined
  /** Whether the trails of all predecessors are complete here. The root log does not count those that it lacks altogether. */
  readonly areWhole?: () => boolean
  /** False for a restored group until the root log on this node has named its predecessor. */
  readonly areKnown?: () => boolean
  /** For a group: grows whenever a node joins the cluster with its own copy of an earlier trail. */
  readonly copyCount?: () => number
  /** For a group: as {@link EarlierLogs.unconfirmed}. */
  readonly unconfirmed?: () => readonly string[]
  /** For a group: the nodes outside it that may have files of it (erase/former-members.ts). */
  readonly formerMembers?: () => readonly string[]
  /** For a group: as {@link EarlierLogs.forget}. */
  readonly forget?: (erasures: EarlierErasures) => Promise<boolean>
}

/** The trees of the generations before that of `registry`, oldest first. */
export function olderTreesOf(registry: Pick<Registry, 'policyChain'>): OlderTree[] {
  const trees: OlderTree[] = []
  let generation = 0
  for (const { event, transitionCheckpoint } of decode(
    policyChain,
    registry.policyChain(() => undefined),
  )[1]) {
    // A link that is not a group start has a transition checkpoint.
    if (transitionCheckpoint !== undefined) continue
    const { start } = openGroupStart(event)
    trees.push({ generation, ...start.end })
    generation = start.generation
  }
  return trees
}
