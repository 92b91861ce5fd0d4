/** The requests of {@link file://./watch.ts}, and its handling of the leaves. A proven stream has a reading of its own. */
import type { LeafRange, WatchedLeaf } from '@cipherlog/api'
import type { Connection } from '../transport/connection.ts'
import { contextsFor, entriesOf, filtersOf, type LeafOfLog, type LogContext, type WatchEntry } from './log-entry.ts'
import type { LogPart } from './log-parts.ts'

/** An item of a stream. */
export type Step = Pick<WatchEntry, 'position' | 'resume' | 'command' | 'logTime' | 'caughtUp'>

/** One request for the leaves of a log. */
export interface LeafSource {
  readonly part: LogPart
  readonly connection: Connection
  readonly fromLeaf: number
  /** Undefined unless the log has ended. */
  readonly treeSize: number | undefined
  /** The time to wait for each leaf that exists already. Undefined if the stream does not say where those end. */
  readonly silentMsMax: number | undefined
  /** Whether the reader waits for the marker that follows the existing leaves. */
  readonly tellsEnd: boolean
  /** Aborts when the reader has left. */
  readonly signal: AbortSignal
  /** Sends the request, which ends when its signal aborts. @param fromLeaf - a later leaf than that of the source. */
  open(signal: AbortSignal, fromLeaf?: number): AsyncIterable<WatchedLeaf>
}

export interface Reading<S extends Step> {
  readonly namespace: string | undefined
  readonly filters: Pick<LeafRange, 'namespace' | 'selection' | 'bodies'>
  /** The stream starts this many replicas after the preferred one. */
  readonly replicaOffset?: number
  /** The newest logs to read. */
  contexts(): Promise<LogContext[]>
  /** Verifies the leaves of a replica, and leaves out those that are of no use. */
  proven?(source: LeafSource): AsyncIterable<WatchedLeaf>
  /** @param isLastResort - as for {@link entriesOf}. */
  stepsOf(context: LogContext, leaf: LeafOfLog, isLastResort: boolean, signal: AbortSignal): Promise<S[]>
}

/** Reads entries, and takes a replica's word for their order. */
export function plainReading(whole: LogContext, namespace: string | undefined): Reading<WatchEntry> {
  return {
    namespace,
    filters: filtersOf(whole, namespace),
    contexts: () => contextsFor(whole, namespace),
    stepsOf: (context, leaf, isLastResort) => entriesOf(context, leaf, namespace, isLastResort),
  }
}
