/**
 * Reads the applied commands of one partition of a `kv` or `log` namespace. A replica finds them through the index of its trail,
 * so the work follows the size of the partition. Nothing proves that the replica has sent all of them.
 */
import { appendOperation, erasesPartition } from '@cipherlog/format'
import { partitionErasuresSince } from '@cipherlog/registry'
import type { Tags } from '@cipherlog/value/content'
import type { NameScope } from '../keys/names.ts'
import { retryTransient } from '../transport/read-retries.ts'
import { contextsFor, entriesOf, type LogContext, type SealedEntry, type StoredEntry } from './log-entry.ts'
import { partitionName, RemovalRules } from './proven/removal-rules.ts'
import { plainReading } from './reading.ts'
import { followWith } from './watch.ts'

interface HistoryOptions {
  readonly signal: AbortSignal | undefined
  /** The replica to ask first, counted from the preferred one. */
  readonly replicaOffset?: number
  readonly headsOnly?: boolean
  /** Selects the appends that have these. */
  readonly tags?: Tags
}

export async function* partitionHistory(
  whole: LogContext,
  scope: NameScope,
  { signal = whole.replicas.closed, replicaOffset = 0, headsOnly = false, tags }: HistoryOptions,
): AsyncGenerator<SealedEntry & StoredEntry> {
  const { namespace } = scope
  const selection = whole.reader.names.selectionOf(scope, tags)
  const context = { ...whole, selection, opensLater: true, withStored: true } as const
  const reading = { ...plainReading(context, namespace), replicaOffset }
  if (headsOnly) {
    reading.filters = { ...reading.filters, bodies: { commands: [] } }
    // No body was requested, so a missing one is no reason to ask another replica.
    reading.stepsOf = (of, leaf) => entriesOf(of, leaf, namespace, true)
  }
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
  // A close or an abort ends the stream quietly. These calls then throw, so that a part does not pass for the whole.
  whole.replicas.connection()
  signal.throwIfAborted()
}

/** The log that serves a partition now. */
export async function logOfPartition(
  whole: LogContext,
  scope: NameScope,
  signal: AbortSignal | undefined,
): Promise<LogContext> {
  const selecting = { ...whole, selection: whole.reader.names.selectionOf(scope, undefined) }
  return (await retryTransient(whole.replicas, { signal }, () => contextsFor(selecting, scope.namespace)))[0]!
}

/** Reads the history from each replica, so that one of them cannot hide a command. `see` gets most commands several times. */
export async function readAllHistories(
  context: LogContext,
  scope: NameScope,
  { signal, headsOnly = false }: Pick<HistoryOptions, 'signal' | 'headsOnly'>,
  see: (entry: SealedEntry & StoredEntry) => unknown,
): Promise<void> {
  const { replicas } = await logOfPartition(context, scope, signal)
  await Promise.all(
    replicas.addresses.map(async (_, replicaOffset) => {
      for await (const entry of partitionHistory(context, scope, { signal, headsOnly, replicaOffset })) await see(entry)
    }),
  )
}

/** Whether any replica shows an append of the partition with these tags, even an erased one. */
export async function hasAppend(
  context: LogContext,
  scope: NameScope,
  tags: Tags,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const { replicas } = await logOfPartition(context, scope, signal)
  const shows = async (_: string, replicaOffset: number): Promise<boolean> => {
    for await (const { op } of partitionHistory(context, scope, { signal, headsOnly: true, replicaOffset, tags })) {
      if (op === appendOperation) return true
    }
    return false
  }
  return (await Promise.all(replicas.addresses.map(shows))).includes(true)
}

/** The log time of the newest restore that has repeated the erasure of a partition. No command stands for such an erasure. */
export function timeOfListedErasure({ view, reader }: LogContext, scope: NameScope): number | undefined {
  const { partition } = reader.names.selectionOf(scope, undefined)
  return new RemovalRules(view.logs.root.view).listedAt(partitionName(scope.namespace, partition))
}

/** The log time of the newest erasure of a partition, by a command or by a restore. Undefined if there is none. */
export async function timeOfErasure(
  context: LogContext,
  scope: NameScope,
  signal: AbortSignal | undefined,
): Promise<number | undefined> {
  if (context.view.current.registry.rulesVersion < partitionErasuresSince) return undefined
  let newest = timeOfListedErasure(context, scope)
  await readAllHistories(context, scope, { signal, headsOnly: true }, ({ stored, logTime }) => {
    if (erasesPartition(stored.head)) newest = Math.max(newest ?? 0, logTime)
  })
  return newest
}
