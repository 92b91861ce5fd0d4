/**
 * Reads a part of the log page by page, in either direction. What is known of an entry: {@link file://./log-entry.ts}.
 *
 * A cursor is a place on the log. So it stays valid over restarts, later writes and restores.
 */
import { type CallOptions } from '../model/deadline.ts'
import { type LogContext, type WatchEntry } from './log-entry.ts'
import { type Moment } from './log-time.ts'
import { readBackwards } from './read-backwards.ts'
import { follow } from './watch.ts'

/** Entries are in memory together, each with its value. */
const limitMax = 10_000
const limitDefault = 100

/** The part of the log to read: from a leaf, a position or a time, up to a position or a time. */
export interface LogRange {
  /**
   * The first leaf to read, in the newest generation. By default, and with 0, reading begins at the start of the log,
   * in the oldest generation that replicas have kept. Positions of entries stay valid after a restore, and numbers do
   * not: see `after`.
   */
  readonly from?: number | undefined
  /**
   * Continues after this place (`entry.resume`, `entry.position`, `done.position`), in any generation. No command is
   * repeated or left out. `origin#leaf` stands for all commands of a leaf. In a cluster with many groups only `resume`
   * holds the place in each of them; with a position, the other groups are read from their beginning.
   */
  readonly after?: string | undefined
  /** Begins with the first command at or after this log time. */
  readonly since?: Moment | undefined
  /**
   * A place is the last one that is read; of groups that it does not name, nothing is. A time is the first one that is not, so that days can be read in turn.
   * `watch` ends there once a command with that time or a later one has come. On a quiet log that may take long, and
   * `read` ends at once.
   */
  readonly until?: string | Moment | undefined
}

export interface ReadOptions extends LogRange, CallOptions {
  /** Only commands of this namespace, which must exist. */
  readonly namespace?: string | undefined
  /** Entries on a page, 1 to 10,000; default 100. */
  readonly limit?: number | undefined
  /** The newest entry comes first. */
  readonly backwards?: boolean | undefined
  /** Of the page before; the other options stay the same. */
  readonly cursor?: string | undefined
}

export interface LogPage {
  readonly entries: readonly WatchEntry[]
  /** For the next page. Undefined: there was nothing more in this range. */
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
  const { limit = limitDefault, backwards = false, cursor, namespace, from, after, since, until } = options
  const range = { from, after, since, until }
  if (!Number.isInteger(limit) || limit < 1 || limit > limitMax) {
    throw new RangeError(`limit is a whole number from 1 to ${limitMax}`)
  }
  const page = backwards
    ? await context.view.logs.unlessEnded(() => readBackwards(context, range, { namespace, cursor, limit, signal }))
    : await pageForwards(context, cursor === undefined ? range : { after: cursor, until }, {
        namespace,
        limit,
        signal,
        msMax,
      })
  // If the log was closed meanwhile, the page may lack entries.
  context.replicas.connection()
  return page
}

async function pageForwards(
  context: LogContext,
  range: LogRange,
  options: {
    readonly namespace: string | undefined
    readonly limit: number
    readonly signal: AbortSignal
    readonly msMax: number
  },
): Promise<LogPage> {
  const { namespace, limit, signal, msMax } = options
  const entries: WatchEntry[] = []
  for await (const entry of follow(context, { namespace, caughtUp: true, ...range }, signal, msMax)) {
    if (entry.caughtUp === true) break
    // One more than wanted shows that there is a next page.
    if (entries.length === limit) return { entries, cursor: entries.at(-1)!.resume }
    entries.push(entry)
  }
  return { entries, cursor: undefined }
}
