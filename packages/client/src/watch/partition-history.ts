/**
 * Reads the applied commands of one partition of a `kv` or `log` namespace. A replica finds them through the index of its trail,
 * so the work follows the size of the partition. That none is missing is its claim.
 */
import { erasesPartition } from '@cipherlog/format'
import { partitionErasuresSince } from '@cipherlog/registry'
import type { NameScope } from '../keys/names.ts'
import type { LogContext, SealedEntry, StoredEntry } from './log-entry.ts'
import { plainReading } from './reading.ts'
import { followWith } from './watch.ts'

interface HistoryOptions {
  readonly signal: AbortSignal | undefined
  /** The replica to ask first, counted from the preferred one. */
  readonly replicaOffset?: number
  readonly headsOnly?: boolean
}

export async function* partitionHistory(
  whole: LogContext,
  scope: NameScope,
  { signal = whole.replicas.closed, replicaOffset = 0, headsOnly = false }: HistoryOptions,
): AsyncGenerator<SealedEntry & StoredEntry> {
  const { namespace } = scope
  const selection = whole.reader.names.selectionOf(scope, undefined)
  const context = { ...whole, selection, opensLater: true, withStored: true } as const
  const reading = { ...plainReading(context, namespace), replicaOffset }
  if (headsOnly) reading.filters = { ...reading.filters, bodies: { commands: [] } }
  for await (const entry of followWith(
    context,
    reading,
    { namespace, caughtUp: true },
    signal,
    whole.replicas.readMsMax,
  )) {
    if (entry.caughtUp === true) return
    yield entry as StoredEntry
  }
  // An iteration that was stopped ends as if there were no more.
  whole.replicas.connection()
  signal.throwIfAborted()
}

/** The newest command that has erased a partition. An erasure that a restore has repeated in its list has none. */
export async function findPartitionErasure(
  context: LogContext,
  scope: NameScope,
  signal: AbortSignal | undefined,
): Promise<StoredEntry | undefined> {
  if (context.view.current.registry.rulesVersion < partitionErasuresSince) return undefined
  let newest: StoredEntry | undefined
  for await (const entry of partitionHistory(context, scope, { signal, headsOnly: true }))
    if (erasesPartition(entry.stored.head)) newest = entry
  return newest
}
