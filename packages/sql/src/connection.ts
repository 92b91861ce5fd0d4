/** The calls of a view's database that the planner needs, and the kinds of SQLite's errors. */
import type { StatementSync } from 'node:sqlite'

export interface Connection {
  prepare(text: string): StatementSync
  /** Adds a trigger or an index before a query runs. The database is read-only again afterwards. */
  alter(text: string): void
}

/** Result codes (sqlite.org/rescode.html): IOERR, CORRUPT, FULL, CANTOPEN and NOTADB. */
export const codesOfFile = new Set([10, 11, 13, 14, 26])

/** Whether SQLite has refused a statement for another reason than its file. */
export function isFaultOfSql(error: unknown): error is Error {
  const code = resultCodeOf(error)
  return code !== undefined && !codesOfFile.has(code)
}

export function resultCodeOf(error: unknown): number | undefined {
  const { errcode } = (error ?? {}) as { readonly errcode?: number }
  return errcode === undefined ? undefined : errcode & 0xff
}
