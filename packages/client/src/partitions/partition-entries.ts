/**
 * Deletes the index entries of an erased partition.
 *
 * Invariant: an entry goes only after its record, and only if it is stale and unchanged. So a later write keeps its entry.
 */
import { equalBytes } from '@cipherlog/core'
import { partitionOfKey } from '@cipherlog/format'
import type { Value } from '@cipherlog/value/content'
import { kvAt } from '../indexes/entries.ts'
import type { FieldIndex } from '../indexes/field-index.ts'
import { confirmed, entryAt, entryIn } from '../indexes/records.ts'
import { isStale } from '../indexes/scan.ts'
import type { NameScope } from '../keys/names.ts'
import type { Deadline } from '../model/deadline.ts'
import { timeOfErasure } from '../watch/partition-history.ts'
import { inBatches } from './batches.ts'
import type { PartitionContext } from './erase-partition.ts'

/** Finds the entries while their records can be read. @returns the work that follows the erasure, if there are indexes. */
export async function planEntries(
  { log, writer }: PartitionContext,
  scope: NameScope,
  deadline: Deadline | undefined,
): Promise<(() => Promise<void>) | undefined> {
  const registered = writer.view.current.registry.indexesOf(scope.namespace)
  if (registered?.definitions === undefined) return undefined
  const [context, signal] = [await writer.indexes, deadline?.signal]
  const { indexes } = await writer.contexts.beforeSending(deadline, () => context.definitions.of(scope.namespace))
  const found: { readonly index: FieldIndex; readonly place: NameScope & { readonly name: string } }[] = []
  /** The records do not lead to all entries, because an earlier call has erased some, or this client cannot open them. */
  let needsScan = (await timeOfErasure(log, scope, signal)) !== undefined
  const ofList = { signal, confirmed: true, onProblem: () => void (needsScan = true) }
  for await (const { name, value } of kvAt<Value>(context, scope).list(ofList)) {
    for (const index of indexes) {
      for (const token of index.tokensOf(scope, value) ?? [])
        found.push({ index, place: index.placeOf(token, index.idOf(scope, name)) })
    }
  }

  async function scan(namespace: string): Promise<void> {
    const id = writer.names.selectionOf(scope, undefined).partition
    for await (const listed of kvAt<Value>(context, { namespace }).list({ ...ofList, allPartitions: true })) {
      const { content } = entryIn(listed)
      const owner = partitionOfKey(content?.key)
      if (owner === undefined || !equalBytes(owner, id)) continue
      const index = indexes.find(({ definition }) => equalBytes(definition.id, content!.index))
      if (index !== undefined)
        found.push({ index, place: { namespace, partition: listed.partition, name: listed.name } })
    }
  }

  const deleteFound = () =>
    inBatches(found.splice(0), signal, ({ index, place }) =>
      writer.contexts.beforeSending(deadline, async () => {
        const entry = await entryAt(context.reader, place, confirmed)
        if (entry !== undefined) await isStale(context, index, place, entry, true)
      }),
    )
  return async () => {
    await deleteFound()
    if (needsScan) await scan(registered.companion).then(deleteFound)
  }
}
