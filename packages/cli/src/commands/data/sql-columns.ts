/** The flags that declare the columns of a view, for `cipherlog sql` and for the agent. */
import type { SqlColumn, SqlOptions } from '@cipherlog/client'
import { parseExactJson } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'

export const columnHelp =
  'TABLE.COLUMN=TYPE: a field as a column of text, integer, real, boolean, date or bytes; add :FIELD if the field has another name, or :@by, :@reason or :@writer for that fact of the write; repeatable'
export const misfitsHelp = 'keep the records that do not fit a column, with null in that cell and a warning for each'
export const searchHelp = 'TABLE.COLUMN: a column of text in which to search for words; repeatable'

/** The SDK checks the types and the names. @throws UsageError */
export function columnOptionsOf(
  namespaces: readonly string[],
  declared: readonly string[] = [],
  searched: readonly string[] = [],
): Pick<SqlOptions, 'columns' | 'search'> {
  // A namespace can have dots too, so the longest one counts.
  const longestFirst = namespaces.toSorted((a, b) => b.length - a.length)
  const split = (text: string): [table: string, rest: string] => {
    const table = longestFirst.find((name) => text.startsWith(`${name}.`))
    if (table !== undefined) return [table, text.slice(table.length + 1)]
    throw new UsageError(`The column ${text} must begin with a namespace of the view, as in ${namespaces[0]}.${text}.`)
  }
  const columns = new Map(namespaces.map((name) => [name, new Map<string, SqlColumn>()]))
  for (const text of declared) {
    const [table, rest] = split(text)
    const [, name, type, field] = /^([^=]+)=([^:]+)(?::(.+))?$/s.exec(rest) ?? []
    if (name === undefined)
      throw new UsageError(`Write the column ${text} as TABLE.COLUMN=TYPE, such as ${table}.total=integer.`)
    if (columns.get(table)!.has(name))
      throw new UsageError(`The column ${table}.${name} is declared twice; leave one out.`)
    const of = /^@(by|reason|writer)$/.exec(field ?? '')?.[1]
    const shown = of === undefined ? { field: field && fieldOf(field) } : { of }
    columns.get(table)!.set(name, { type, ...shown } as SqlColumn)
  }
  const search = searched.map(split)
  const byTable = <T>(of: (table: string) => T) => Object.fromEntries(namespaces.map((table) => [table, of(table)]))
  return {
    columns: byTable((table) => Object.fromEntries(columns.get(table)!)),
    search: byTable((table) => search.filter(([each]) => each === table).map(([, name]) => name)),
  }
}

function fieldOf(text: string): string | string[] {
  const path = text.startsWith('[') ? parseExactJson(text, 'A field, ') : [text]
  if (Array.isArray(path) && path.every((step) => typeof step === 'string')) return path
  throw new UsageError(`Write the path ${text} as a list of names in JSON, such as ["address","city"].`)
}
