/** The public types of `log.sql` (docs/coding/sql.md). They name no module of Node, so programs for browsers compile too. */
import type { Warning } from '@cipherlog/core'
import type { SqlColumn, SqlParameter, SqlTable, SqlValue } from '@cipherlog/sql/types'
import type { UnreadableValue } from '@cipherlog/value/content'
import type { CallOptions } from '../model/deadline.ts'

/** `timeoutMs` and `signal` limit the first load. By default it fails only when it makes no progress. */
export interface SqlOptions extends CallOptions {
  /**
   * Keeps the view in this file, so that the next start reads only what has changed. The file is **not encrypted**, and only
   * one view can use it at a time. Default: the view is in memory.
   */
  readonly file?: string | undefined
  /**
   * With `file`: expired rows leave the tables at once, but the file is rewritten for them at most once in this time, and at `close`.
   * Erasures do not wait for it. Default: 0.
   */
  readonly expiryRewriteMs?: number | undefined
  /** By namespace: further columns, each with a field of the values. A record with a field of another type is a problem. */
  readonly columns?: Readonly<Record<string, Readonly<Record<string, SqlColumn>>>> | undefined
  /** By namespace: the columns in which {@link SqlView.search} looks. One that is not declared becomes a column of text. */
  readonly search?: Readonly<Record<string, readonly string[]>> | undefined
  /** SQL statements that create indexes, views, triggers and FTS5 tables. They run on the empty tables, before each load. */
  readonly schema?: string | undefined
  /**
   * Called for a value that cannot be opened or does not fit the columns, which then has no row. Without this callback, the first
   * kind fails all queries, and the second kind those that read such a column, unless they name another partition.
   */
  readonly onProblem?: ((problem: UnreadableValue) => void) | undefined
  /** Called instead of `onProblem` for a value that does not fit the columns. It keeps its row, with null in those cells. */
  readonly onMisfit?: ((problem: UnreadableValue) => void) | undefined
  /**
   * The positions of lost values, `origin#leaf.command`, as `cipherlog cluster losses` shows them. Such a record has no row. Any
   * other value that no replica has fails the view with `ERR_VERIFY_BODY`.
   */
  readonly acceptedLosses?: readonly string[] | undefined
  /**
   * Called once for each column whose field no record of its table has, for each accepted loss that the view meets, and for each
   * query whose times may be compared wrongly. Default: a warning of the process.
   */
  readonly onWarning?: ((warning: Warning) => void) | undefined
}

/** `timeoutMs` and `signal` limit the wait for the newest state. They cannot end a statement that is running. */
export interface QueryOptions extends CallOptions {
  /** If true, the query sees every write that was acknowledged before the call. Default: true. */
  readonly linearizable?: boolean | undefined
  /**
   * The tables of the namespaces have only the rows of this partition, also in joins and subqueries. A query that reads any other
   * table or view fails with `ERR_SQL`. Without it, the query sees the rows of all partitions.
   */
  readonly partition?: string | undefined
  /** Says that the query is meant to see all tenants. A table that a schema calls `partitioned` needs this or `partition`. */
  readonly allPartitions?: boolean | undefined
  /**
   * With `partition`: the tables that the query sees whole, such as a price list. Any other table whose records all lack a partition
   * fails the query with `ERR_SQL`, unless a schema calls it `partitioned`.
   */
  readonly shared?: readonly string[] | undefined
  /** Gets the warnings about this query's times in every call. Default: the view's `onWarning` gets each of them once. */
  readonly onWarning?: ((warning: Warning) => void) | undefined
}

export interface SearchOptions extends QueryOptions {
  /** The maximum number of rows. Default: all. */
  readonly limit?: number | undefined
}

/** A local SQLite copy of namespaces, which follows the log. Each namespace is a table. */
export interface SqlView extends AsyncDisposable {
  /**
   * Runs one `select` on the calling thread, and returns an object for each row. `Row` is checked only by the compiler.
   * @param parameters - one for each `?` in the text.
   * @throws TypeError if a time cannot be read or compared as one, or if a `partitioned` table lacks its partition.
   * @throws CipherlogError `ERR_SQL` if the statement is wrong or does not only read; `ERR_CLOSED`, `ERR_FILE`; otherwise as
   *   `list` of a `kv` handle.
   */
  query<Row = Record<string, SqlValue>>(
    text: string,
    parameters?: readonly SqlParameter[],
    options?: QueryOptions,
  ): Promise<Row[]>
  /**
   * Yields the rows of {@link SqlView.query} at once, and again whenever a write, an erasure or an expiry has changed them. A slow
   * reader gets only the newest result. `timeoutMs` and `linearizable` apply to the first result; later ones wait through outages.
   * The `signal` or `close` ends the iteration without an error.
   * @throws as {@link SqlView.query}.
   */
  live<Row = Record<string, SqlValue>>(
    text: string,
    parameters?: readonly SqlParameter[],
    options?: QueryOptions,
  ): AsyncGenerator<Row[], void>
  /** As {@link SqlView.query}, but returns the names of the columns, and an array for each row. */
  table(text: string, parameters?: readonly SqlParameter[], options?: QueryOptions): Promise<SqlTable>
  /**
   * As {@link SqlView.table}, for a result that is too large to keep. `visit` gets one row after the other, and cannot wait.
   * @returns the names of the columns.
   */
  each(
    text: string,
    parameters: readonly SqlParameter[],
    visit: (row: readonly SqlValue[], columns: readonly string[]) => void,
    options?: QueryOptions,
  ): Promise<readonly string[]>
  /**
   * The rows of a table that have all these words in the columns of the option `search`, the best match first. Case and accents
   * do not matter, and no character is an operator.
   * @throws RangeError if the table has no such column, or the text has more than 1,024 characters or 64 words; otherwise
   *   as {@link SqlView.query}.
   */
  search<Row = Record<string, SqlValue>>(table: string, words: string, options?: SearchOptions): Promise<Row[]>
  /** Stops following the log, and releases the file. Closing the log does that too. */
  close(): Promise<void>
}
