/** Decides which entries a consumer still has to process. The owner of a name and its standbys must agree on that. */
import type { ConsumeOptions } from './consume.ts'
import type { ConsumerStart, StoredOffset } from './consumer-offset.ts'
import type { Keyring } from '../keys/keyring.ts'
import type { Kv } from '../values/kv.ts'
import type { LogContext, WatchEntry } from './log-entry.ts'
import { follow, type CaughtUp } from './watch.ts'

/** One call of `consume`. */
export interface Consumer {
  readonly context: LogContext
  readonly keyring: Keyring
  readonly offsets: Kv<StoredOffset>
  readonly name: string
  readonly options: ConsumeOptions
  /** Describes the part of the namespace that `changes` yields. Undefined for `consume`. */
  readonly selection?: string | undefined
  /** For `changes`. The first start stores this time with the offset, and later ones take it from there. */
  readonly owing?: { owedAfter: number } | undefined
}

/** The selection of all partitions and tags. */
export const everything = '*'

export async function* entriesAfter(
  { context, offsets, owing, options: { namespace, waitForNamespace, until, proven } }: Consumer,
  { after, from, since, owedAfter }: ConsumerStart,
  signal: AbortSignal,
): AsyncGenerator<WatchEntry | CaughtUp> {
  if (owing !== undefined && (owedAfter ?? after) !== undefined) owing.owedAfter = owedAfter ?? 0
  const start = after === undefined ? { from, since } : { after }
  const range = { namespace, waitForNamespace, until, proven, ...start, caughtUp: true }
  for await (const entry of follow(context, range, signal)) {
    if (entry.caughtUp !== true) {
      // A consumer of all namespaces skips the writes of offsets.
      if (namespace === undefined && entry.namespace === offsets.namespace) continue
      // An offset may have been stored before log time had reached `since`.
      if (entry.logTime < (since ?? 0)) continue
    }
    yield entry
  }
}
