/**
 * Finds the cursor from which a follower must read `log` namespaces, so that it skips the history before them.
 *
 * A batch record has the log time and the number of the newest key event, and neither ever decreases in a log or its successors.
 * Invariant: a cursor is not later than a proven batch record which shows that no wanted command precedes it. So a replica can
 * make a follower begin too early, but never too late. The follower of a partition [asks a quorum](./partition-start.ts) first.
 */
import type { BatchRecord } from '@cipherlog/format'
import { decodeKeyEvent } from '@cipherlog/registry'
import { backupPointOf } from '../../trust/positions.ts'
import { joinPositions } from '../cursor.ts'
import type { LogContext } from '../log-entry.ts'
import { batchOf } from './batch-records.ts'
import { leafReading, type FollowedScope } from './leaf-reading.ts'
import { allowsEarlierStart, partitionStart } from './partition-start.ts'

export interface FirstCursorOptions {
  /** Also skips the records that are past the present retention time, by proven log time. */
  readonly skipsExpired?: boolean
  readonly signal?: AbortSignal | undefined
}

/**
 * A cursor shortly before the creation of the namespaces, or before the first record of a partition, for the argument `after` of a follower.
 * @returns undefined if the follower must read from the beginning.
 */
export async function firstCursorOf(
  whole: LogContext,
  scope: FollowedScope,
  { skipsExpired = false, signal }: FirstCursorOptions = {},
): Promise<string | undefined> {
  const { events, current } = whole.view.logs.root.view
  const createdBy = new Map<string, number>()
  // Event 0 is the genesis.
  for (let number = 1; number < events.length; number++) {
    const { operation } = decodeKeyEvent(events[number]!).event
    if (operation.type === 'createNamespace') createdBy.set(operation.name, number)
  }
  const isTooEarly = ({ registryHead, logTime }: BatchRecord): boolean =>
    scope.namespaces.every((name) => {
      const keepMs = skipsExpired ? current.registry.namespace(name)?.retention?.keepMs : undefined
      const isExpired = keepMs !== undefined && logTime + keepMs <= current.batchRecord.logTime
      return isExpired || registryHead.number < (createdBy.get(name) ?? 0)
    })
  const searched = new Set<string>()
  const positionsIn = async (context: LogContext, generation: number): Promise<{ position: string }[]> => {
    const { lineage } = context.view
    const origin = lineage.originOf(generation)
    if (searched.has(origin)) return []
    searched.add(origin)
    const skipped = await countSkipped(context, generation, isTooEarly, signal)
    // A position implies that the predecessors of its log were read.
    if (skipped > 0) return [{ position: `${origin}#${skipped - 1}` }]
    return (await Promise.all(lineage.before(generation).map((each) => positionsIn(context, each)))).flat()
  }
  const newest = await leafReading(whole, scope).contexts()
  if (scope.selection !== undefined) {
    const context = newest[0]!
    const predates = async (generation: number) => isTooEarly((await batchOf(context, generation, 0)).record)
    try {
      return await partitionStart(context, scope, predates, signal)
    } catch (error) {
      if (!allowsEarlierStart(error)) throw error
    }
  }
  const positions = (await Promise.all(newest.map((each) => positionsIn(each, each.view.lineage.generation)))).flat()
  return positions.length === 0 ? undefined : joinPositions(positions)
}

/** The number of leaves at the beginning of one log whose batches are too early. */
async function countSkipped(
  context: LogContext,
  generation: number,
  isTooEarly: (record: BatchRecord) => boolean,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { view } = context
  // A cursor must not name a leaf that a rescue has added.
  const size = (await backupPointOf(view.lineage, generation))?.restoredSize ?? view.trusted.head!.treeSize
  let [low, high] = [0, size]
  while (low < high) {
    signal?.throwIfAborted()
    context.onSearch?.()
    const middle = Math.floor((low + high) / 2)
    try {
      const { leaf, record } = await batchOf(context, generation, middle)
      if (isTooEarly(record)) low = Math.min(leaf + 1, size)
      else high = record.firstLeaf
    } catch (error) {
      if (allowsEarlierStart(error)) break
      throw error
    }
  }
  return low
}
