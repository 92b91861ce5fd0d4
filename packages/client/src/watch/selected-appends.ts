/**
 * Reads the appends of one partition, by their tags. A replica is asked to leave the other leaves out, and the client selects
 * the commands again from their signed heads. So a replica that ignores the selection only costs time.
 */
import type { Tags } from '@cipherlog/value/content'
import type { NameScope } from '../keys/names.ts'
import { eachWithDeadline } from '../model/deadline.ts'
import { readWithDeadline, retryUntilAborted } from '../transport/read-retries.ts'
import { findNamespace } from '../trust/namespaces.ts'
import type { LogContext, SealedEntry, WatchEntry } from './log-entry.ts'
import { readLog, type LogPage, type ReadOptions } from './read-log.ts'
import { follow, withLosses, type CaughtUp, type WatchOptions } from './watch.ts'

/** Partition and tags are in their stored forms. */
export interface AppendScope extends NameScope {
  readonly tags: Tags | undefined
}

/** Decrypts only the entries of the page. @param msMax - as for {@link readLog}. */
export function readAppends(
  whole: LogContext,
  scope: AppendScope,
  options: ReadOptions,
  msMax: number,
): Promise<LogPage> {
  const { from, after, since, until, limit, backwards, cursor: start } = options
  const page = { namespace: scope.namespace, from, after, since, until, limit, backwards, cursor: start }
  return readWithDeadline(whole.replicas, options, async (signal) => {
    const context = { ...(await selecting(whole, scope)), opensLater: true } as const
    const { entries, cursor } = await readLog(context, page, msMax, signal)
    // Concurrent calls share their requests for envelopes.
    const opened = entries.map(async ({ open, ...entry }: SealedEntry) =>
      inScope({ ...entry, ...(await open?.()) }, scope),
    )
    return { entries: await Promise.all(opened), cursor }
  })
}

export function watchAppends(
  whole: LogContext,
  scope: AppendScope,
  options: WatchOptions & { readonly caughtUp?: boolean | undefined },
): AsyncGenerator<WatchEntry | CaughtUp> {
  const { from, after, since, until, caughtUp, proven } = options
  const accepting = withLosses(whole, options)
  async function* entries(left: AbortSignal): AsyncGenerator<WatchEntry | CaughtUp> {
    whole.replicas.connection()
    const signal = AbortSignal.any([left, whole.replicas.closed])
    const context = await retryUntilAborted(whole.replicas, Infinity, signal, () => selecting(accepting, scope))
    if (context === undefined) return
    for await (const entry of follow(
      context,
      { namespace: scope.namespace, from, after, since, until, caughtUp, proven },
      left,
    )) {
      yield entry.caughtUp === true ? entry : inScope(entry, scope)
    }
  }
  return eachWithDeadline(whole.clock, options, entries, { endsQuietly: true })
}

async function selecting(whole: LogContext, scope: AppendScope): Promise<LogContext> {
  await findNamespace(whole.view, scope.namespace, 'log')
  return { ...whole, selection: whole.reader.names.selectionOf(scope, scope.tags) }
}

/** The head shows the partition even if the record cannot be opened. */
const inScope = (entry: WatchEntry, { partition }: NameScope): WatchEntry =>
  partition === undefined ? entry : { ...entry, partition }
