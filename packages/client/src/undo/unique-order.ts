/**
 * Divides the changes of an undo into transactions, none of which breaks a unique index.
 *
 * Invariant: a name gets a unique value only after its present holder has given it up, or in the same transaction.
 */
import { preparedBytesMax, transactionGroupsMax } from '@cipherlog/format/transaction'
import { encodeContent } from '@cipherlog/value/content'
import type { FieldIndex } from '../indexes/field-index.ts'
import { confirmed, entryAt, holderOf } from '../indexes/records.ts'
import { inBatches } from '../partitions/batches.ts'
import { namesMax } from '../transactions/attempt.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { LogContext } from '../watch/log-entry.ts'
import type { NameNotUndone } from './options.ts'
import { idOf, type EarlierValue, type Name } from './touched-names.ts'

export interface Change extends Name {
  /** The position of the last write that is undone. */
  readonly position: string
  /** The position of the value that the name has now, if it has one. */
  readonly ifPosition: string | undefined
  /** Undefined for a deletion. */
  readonly restored: EarlierValue | undefined
}

/** @param obstacles - gets each name that an index forbids. The result is then of no use. */
export async function inTransactions(
  log: LogContext,
  indexes: readonly FieldIndex[],
  changes: readonly Change[],
  obstacles: NameNotUndone[],
  signal: AbortSignal,
): Promise<Change[][]> {
  const refuse = ({ name, partition, position }: Change, message: string): void =>
    void obstacles.push({ name, ...(partition !== undefined && { partition }), position, reason: 'index', message })
  const byId = new Map(changes.map((change) => [idOf(change), change]))
  const tokensOf = (index: FieldIndex, change: Change) =>
    change.restored === undefined ? [] : index.tokensOf(change, change.restored.value)
  const needs = new Map(changes.map((change) => [change, new Array<Change>()]))
  const claims = new Map<string, Change>()
  await inBatches(changes, signal, async (change) => {
    for (const index of indexes) {
      const [{ name, unique }, tokens] = [index.definition, tokensOf(index, change)]
      if (tokens === undefined) refuse(change, `would have too many values for the index ${name}`)
      for (const token of unique ? (tokens ?? []) : []) {
        const rival = claims.get(token) ?? change
        claims.set(token, rival)
        const holder = await retryTransient(log.replicas, { signal }, async () => {
          const entry = await entryAt(log.reader, index.placeOf(token, ''), confirmed)
          return entry && holderOf(log.reader, index, token, entry, confirmed)
        })
        const leaving = holder && byId.get(idOf({ ...change, name: holder.name }))
        const other = rival !== change ? rival : leaving === undefined ? holder : undefined
        if (other !== undefined)
          refuse(change, `would have the value of ${JSON.stringify(other.name)} in the unique index ${name}`)
        else if (leaving !== undefined) needs.get(change)!.push(leaving)
      }
    }
  })

  const { logs, current } = log.view
  const commandsMax =
    logs.areMany && (await logs.groupsOf(undefined)).length > transactionGroupsMax ? transactionGroupsMax : namesMax
  // The other half is for padding, heads and index entries.
  const bytesMax = Math.min(preparedBytesMax, current.registry.genesis.limits.bodiesBytesMax) / 2
  const transactions: Change[][] = []
  let [commands, bytes] = [Infinity, Infinity]
  for (const circle of circlesInOrder(needs)) {
    let [ownCommands, ownBytes] = [0, 0]
    for (const change of circle) {
      ownCommands += indexes.reduce((sum, index) => sum + (tokensOf(index, change)?.length ?? 0), 1)
      ownBytes += encodeContent(change.name, change.restored?.value ?? null, change.partition).length
    }
    if (circle.length > 1 && (ownCommands > commandsMax || ownBytes > bytesMax))
      refuse(
        circle[0]!,
        `is one of ${circle.length} names that have exchanged unique values, which are too many for one transaction`,
      )
    if (commands + ownCommands > commandsMax / 2 || bytes + ownBytes > bytesMax) {
      transactions.push([])
      ;[commands, bytes] = [0, 0]
    }
    for (const change of circle) transactions.at(-1)!.push(change)
    commands += ownCommands
    bytes += ownBytes
  }
  return transactions
}

/**
 * The strongly connected components of a graph, each after all that it needs (Tarjan, "Depth-first search and linear graph
 * algorithms", 1972). It does not recurse, because a shifted column makes a path as long as its file.
 */
export function circlesInOrder<T>(needs: ReadonlyMap<T, readonly T[]>): T[][] {
  const circles: T[][] = []
  /** The nodes whose component is not complete. `places` has the index of each, and Infinity for those that have left. */
  const [open, places] = [new Array<T>(), new Map<T, number>()]
  const path: { readonly node: T; next: number; lowest: number }[] = []
  const enter = (node: T): void => {
    places.set(node, open.length)
    path.push({ node, next: 0, lowest: open.push(node) - 1 })
  }
  for (const start of needs.keys()) {
    if (!places.has(start)) enter(start)
    for (let step = path.at(-1); step !== undefined; step = path.at(-1)) {
      const needed = needs.get(step.node)![step.next++]
      if (needed !== undefined) {
        if (places.has(needed)) step.lowest = Math.min(step.lowest, places.get(needed)!)
        else enter(needed)
        continue
      }
      path.pop()
      if (step.lowest < places.get(step.node)!) path.at(-1)!.lowest = Math.min(path.at(-1)!.lowest, step.lowest)
      else {
        circles.push(open.splice(step.lowest))
        for (const node of circles.at(-1)!) places.set(node, Infinity)
      }
    }
  }
  return circles
}
