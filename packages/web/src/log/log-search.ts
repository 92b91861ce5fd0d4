/**
 * Searches logs for commands and key events, newest first by log time. It reads only as far as the rows that are wanted,
 * and keeps a bounded number of them, so the length of a log does not matter.
 */
import { decode, toHex } from '@cipherlog/core'
import { leafKinds, leafRecord } from '@cipherlog/format'
import type { Labels } from '@cipherlog/audit/key-event-words'
import { detailsOf, namesClient, openLeafBytes, type RowDetails } from '../audit/read-leaf.ts'
import type { KnownLog } from '../watch/known-logs.ts'
import { kindOf } from '../watch/log-ends.ts'
import { hasVerdict, spanOf, type Filter } from './filter.ts'
import { LogCursor, type TrailNode } from './log-cursor.ts'

export const pageRows = 50
/** The user can go back over this many rows. */
export const keptRowsMax = 20 * pageRows
/** The bytes of packs that one log holds, and that all logs hold together. */
const pieceBytesMax = 524_288
const heldBytesMax = 16_777_216

export interface FoundRow extends RowDetails {
  readonly log: KnownLog
}

export interface LogSearchOptions {
  readonly logs: readonly KnownLog[]
  readonly filter: Filter
  readonly labels: Labels
  readonly nodesOf: (log: KnownLog) => readonly TrailNode[]
  /** Called after each step, which may be very often. */
  readonly onChange: () => void
}

export class LogSearch {
  /** The number of leaves in all logs. */
  readonly leaves: number
  /** The number of the first row of the current page, from 0. */
  offset = 0
  /** The log time down to which the search has come. */
  reached: number | undefined
  /** Why the search has stopped by itself. {@link resume} tries again. */
  problem: Error | undefined
  readonly #options: LogSearchOptions
  readonly #from: number
  #cursors: LogCursor[]
  #rows: FoundRow[] = []
  /** The number of rows before those that are kept. */
  #dropped = 0
  #isWanted = false
  #running: Promise<void> | undefined

  constructor(options: LogSearchOptions) {
    const { logs, filter, nodesOf } = options
    const { from, until } = spanOf(filter)
    this.#options = options
    this.#from = from
    this.leaves = logs.reduce((sum, { size }) => sum + size, 0)
    const limits = { until, pieceBytesMax: Math.min(pieceBytesMax, heldBytesMax / logs.length) }
    this.#cursors = logs.map((log) => new LogCursor({ log, nodes: () => nodesOf(log), ...limits }))
  }

  /** The rows of the current page that are found so far. */
  get rows(): readonly FoundRow[] {
    const first = this.offset - this.#dropped
    return this.#rows.slice(first, first + pageRows)
  }

  /** The leaves that were searched, or skipped because of their time. */
  get searched(): number {
    return this.#cursors.reduce((left, { index }) => left - index - 1, this.leaves)
  }

  get isSearching(): boolean {
    return this.#isWanted && !this.isSettled
  }

  /** Whether the current page is complete: it is full, or there is nothing more to search. */
  get isSettled(): boolean {
    return this.#cursors.length === 0 || this.#found >= this.offset + pageRows
  }

  get hasNewer(): boolean {
    return this.offset - pageRows >= this.#dropped
  }

  /** Whether there may be another page. */
  get hasOlder(): boolean {
    return this.#found > this.offset + pageRows || (this.isSettled && this.#cursors.length > 0)
  }

  get #found(): number {
    return this.#dropped + this.#rows.length
  }

  /** Goes to the next older (1) or newer (-1) page. */
  turn(pages: 1 | -1): Promise<void> {
    this.offset += pages * pageRows
    if (this.offset - this.#dropped > keptRowsMax) {
      this.#rows = this.#rows.slice(pageRows)
      this.#dropped += pageRows
    }
    return this.resume()
  }

  /** Resolves when the page is complete, or the search has stopped. */
  resume(): Promise<void> {
    this.#isWanted = true
    this.problem = undefined
    this.#options.onChange()
    return (this.#running ??= this.#run().finally(() => (this.#running = undefined)))
  }

  stop(): void {
    this.#isWanted = false
    this.#options.onChange()
  }

  async #run(): Promise<void> {
    try {
      while (this.isSearching) {
        const newest = this.#cursors.reduce((a, b) => (b.time > a.time ? b : a))
        await this.#step(newest)
        if (newest.index < 0) this.#cursors = this.#cursors.filter((cursor) => cursor !== newest)
        this.#options.onChange()
      }
    } catch (error) {
      this.problem = error as Error
      this.stop()
    }
  }

  /** A step that fails changes nothing, so no row is lost or doubled. */
  async #step(cursor: LogCursor): Promise<void> {
    const { record, time } = cursor
    if (record === undefined) return cursor.load()
    if (time < this.#from) return cursor.end()
    const rows = await this.#rowsOf(cursor, record)
    this.#rows.push(...rows)
    this.reached = time
    cursor.next()
  }

  /** The matching rows of a leaf, its last command first. */
  async #rowsOf(cursor: LogCursor, record: Uint8Array): Promise<FoundRow[]> {
    const { filter, labels } = this.#options
    const { namespace, client, verdict } = filter
    const kind = kindOf(record)
    const isKeyEvent = kind === leafKinds.keyEvent && (namespace ?? client ?? verdict) === undefined
    if (!isKeyEvent && kind !== leafKinds.commandBundle) return []
    // The record names the client and the verdicts, so most bundles need not be fetched for those filters.
    const { client: id, verdicts: decided = [], digest } = decode(leafRecord, record)
    if (client !== undefined && (id === undefined || !namesClient(client, toHex(id), labels))) return []
    const commands = isKeyEvent ? [0] : [...decided.keys()].filter((i) => hasVerdict(filter, decided[i]!))
    if (commands.length === 0) return []
    const leaf = openLeafBytes({ index: cursor.index, record, signed: await cursor.signed(digest) })
    return commands
      .filter((i) => namespace === undefined || leaf.bundle?.heads[i]?.namespace === namespace)
      .map((i) => ({ ...detailsOf(leaf, i, labels), log: cursor.log }))
      .toReversed()
  }
}
