/**
 * Finds the cursor before the first record of a partition. No proof shows that a part of the log lacks a partition, short of
 * all its heads. So a quorum of members search their indexes, and the earliest answer counts.
 *
 * Invariant: if one member of that quorum is honest, no applied append of the partition precedes the cursor.
 */
import { CipherlogError } from '@cipherlog/core'
import { quorumRead } from '../../transport/quorum-read.ts'
import { backupPointOf } from '../../trust/positions.ts'
import { joinPositions } from '../cursor.ts'
import type { LogContext } from '../log-entry.ts'
import type { FollowedScope } from './leaf-reading.ts'

interface Start {
  readonly positions: readonly { readonly position: string }[]
  /** Neither the log nor its predecessors have a record. */
  readonly isEmpty: boolean
}

/**
 * @param context - that of the log which serves the partition.
 * @param predatesNamespace - whether a log began before the namespace did. No replica need have kept its predecessors then.
 */
export async function partitionStart(
  context: LogContext,
  scope: FollowedScope,
  predatesNamespace: (generation: number) => Promise<boolean>,
  signal: AbortSignal | undefined,
): Promise<string> {
  const { view } = context
  const { lineage } = view
  // The follower reads everything after this checkpoint, which may be old in a handle that has not used the group.
  if (view !== view.logs.root.view) await view.refresh()
  const starts = new Map<number, Promise<Start>>()
  const startIn = (generation: number): Promise<Start> => {
    if (!starts.has(generation)) starts.set(generation, search(generation))
    return starts.get(generation)!
  }
  const search = async (generation: number): Promise<Start> => {
    const before = lineage.before(generation)
    if (before.length > 0 && !(await predatesNamespace(generation))) {
      const earlier = await Promise.all(before.map(startIn))
      // A position in this log would imply that its predecessors were read.
      if (earlier.some(({ isEmpty }) => !isEmpty))
        return { positions: [...new Set(earlier.flatMap(({ positions }) => positions))], isEmpty: false }
    }
    const { treeSize } = (await lineage.endOf(generation)) ?? view.trusted.head!
    signal?.throwIfAborted()
    const first = await firstLeafOf(context, scope, generation, treeSize)
    // A cursor must not name a leaf that a rescue has added.
    const skipped = Math.min(first, (await backupPointOf(lineage, generation))?.restoredSize ?? treeSize)
    const position = `${lineage.originOf(generation)}#${Math.max(0, skipped - 1)}`
    return { positions: [{ position }], isEmpty: first >= treeSize }
  }
  return joinPositions((await startIn(lineage.generation)).positions)
}

/** The first leaf that may have a record; at least `size` if none below it has. */
async function firstLeafOf(
  context: LogContext,
  { namespaces: [namespace], selection }: FollowedScope,
  generation: number,
  size: number,
): Promise<number> {
  const query = { namespace, selection, generation, fromLeaf: 0, lastLeaf: size - 1, bodies: { commands: [] } }
  const over = new AbortController()
  try {
    const claims = await quorumRead(context, 'quorum', async (connection) => {
      // Without a record, the only message says how far the replica has searched.
      for await (const { leaf } of connection.readLeaves(query, over.signal)) return leaf
      return 0
    })
    return Math.min(...claims)
  } finally {
    over.abort()
  }
}

/** An earlier start is right too. If the follower needs leaves that no replica has, it reports that. */
export const allowsEarlierStart = (error: unknown): boolean =>
  error instanceof CipherlogError && error.code !== 'ERR_VERIFY_SPLIT_VIEW'
