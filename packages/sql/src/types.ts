/** The types of columns, cells and results. They name no module of Node, so programs for browsers compile too. */

export type ColumnType = 'text' | 'integer' | 'real' | 'boolean' | 'date' | 'bytes'

/**
 * By default a column shows the field of its own name. `field` names another one, or the path to a nested one. With `of`, it
 * shows the `by` or `reason` of the write instead, or the label of its `writer`, which is the id in hex for a client without one.
 */
export type SqlColumn =
  | ColumnType
  | { readonly type: ColumnType; readonly field?: string | readonly string[] | undefined; readonly of?: undefined }
  | { readonly type: 'text'; readonly of: 'by' | 'reason' | 'writer'; readonly field?: undefined }

/** An integer is a bigint only if a number cannot hold it. */
export type SqlValue = null | number | bigint | string | Uint8Array

/** A boolean becomes 1 or 0, as the field of a value does. A `Date`, or text that spells a time, is compared as a time. */
export type SqlParameter = SqlValue | boolean | Date

export interface SqlTable {
  readonly columns: readonly string[]
  readonly rows: readonly (readonly SqlValue[])[]
}

/** Rows of one table have changed. */
export interface Change {
  readonly namespace: string
  /** Undefined if the rows have no partition, or if it is not known. */
  readonly partition?: string | undefined
}
