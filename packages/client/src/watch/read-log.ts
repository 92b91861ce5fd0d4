/**
 * Reads a part of the log page by page, in either direction. {@link file://./log-entry.ts} says what is proven about an
 * entry.
 *
 * A cursor consists of positions on the log, so it stays valid across restarts, later writes and restores.
 */
import type { OptionKinds } from '@cipherlog/value/arguments'
import type { Value } from '@cipherlog/value/content'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import type { LogContext, WatchEntry } from './log-entry.ts'
import { logRangeKinds, type LogRange } from './log-range.ts'
import type { PageOptions } from './read-backwards.ts'
import { follow, followedName } from './watch.ts'

/** Entries are in memory together, each with its value. */
const limitMax = 10_000
const limitDefault = 100

export interface ReadOptions extends LogRange, CallOptions {
  /** Only commands of this namespace, which must exist. */
  readonly namespace?: string | undefined
  /** The number of entries on a page, 1 to 10,000. Default: 100. */
  readonly limit?: number | undefined
  /** If true, the newest entry comes first. */
  readonly backwards?: boolean | undefined
  /** The `cursor` of the previous page. The other options must stay the same. */
  readonly cursor?: string | undefined
}

export const readOptionKinds: OptionKinds<ReadOptions> = {
  ...callOptionKinds,
  ...logRangeKinds,
  namespace: ['string'],
  limit: ['number'],
  backwards: ['boolean'],
  cursor: ['string'],
}

export interface LogPage<T = Value> {
  readonly entries: readonly WatchEntry<T>[]
  /** Pass this as `cursor` to get the next page. Undefined at the end of the range. */
  readonly cursor: string | undefined
}

/**
 * Throws as {@link follow}, and if no replica answers in time.
 * @param msMax - time to wait for the next leaf.
 */
export async function readLog(
  context: LogContext,
  options: ReadOptions,
  msMax: number,
  signal = context.replicas.closed,
): Promise<LogPage> {
  const { limit = limitDefault, backwards = false, cursor, from, after, since, until } = options
  const namespace = followedName(context.view, options.namespace)
  const range = { from, after, since, until }
  if (!Number.isInteger(limit) || limit < 1 || limit > limitMax) {
    throw new RangeError(`limit must be a whole number from 1 to ${limitMax}`)
  }
  const paging = { namespace, cursor, limit, signal }
  const page = backwards
    ? await pageBackwards(context, range, paging)
    : await pageForwards(context, range, paging, msMax)
  // If the log was closed meanwhile, the page may lack entries.
  context.replicas.connection()
  return page
}

async function pageBackwards(context: LogContext, range: LogRange, paging: PageOptions): Promise<LogPage> {
  // A browser loads this code only if it reads backwards.
  const { readBackwards } = await import('./read-backwards.ts')
  return context.view.logs.unlessEnded(() => readBackwards(context, range, paging))
}

async function pageForwards(
  context: LogContext,
  whole: LogRange,
  { namespace, cursor, limit, signal }: PageOptions,
  msMax: number,
): Promise<LogPage> {
  const range = cursor === undefined ? whole : { after: cursor, until: whole.until }
  const entries: WatchEntry[] = []
  for await (const entry of follow(context, { namespace, caughtUp: true, proven: false, ...range }, signal, msMax)) {
    if (entry.caughtUp === true) break
    // One more than wanted shows that there is a next page.
    if (entries.length === limit) return { entries, cursor: entries.at(-1)!.resume }
    entries.push(entry)
  }
  return { entries, cursor: undefined }
}
