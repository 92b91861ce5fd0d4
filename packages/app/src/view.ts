/** `app.sql`: a view with the tables and columns of a schema. */
import { Cipherlog, type SqlOptions, type SqlView } from '@cipherlog/client'
import { checkArgument, declaredColumns } from '@cipherlog/operator/schema'
import type { Binding } from './handle.ts'
import { allows } from './schema/rights.ts'

export async function openView(
  log: Cipherlog,
  { schema: { namespaces }, grants, warn }: Binding,
  chosen: readonly string[] | undefined,
  given: SqlOptions = {},
): Promise<SqlView> {
  const readable = [...namespaces].filter(
    ([name, { machine }]) => (machine === 'kv' || machine === 'log') && allows(grants, name, 'read', log.clock.now()),
  )
  if (chosen === undefined && readable.length === 0)
    throw new RangeError('the schema lets this client read no kv or log namespace, so a view would have no table')
  const tables = chosen ?? readable.map(([name]) => name)
  checkArgument('the namespaces of sql()', tables, 'Array')
  checkArgument('the options of sql()', given, 'object')
  return Cipherlog.prototype.sql.call(log, tables, {
    ...given,
    ...withColumnsOf(namespaces, tables, given),
    onWarning: given.onWarning ?? warn,
  })
}

/** The columns and searched fields that a schema declares for these tables, together with the caller's own. */
export function withColumnsOf(
  namespaces: Binding['schema']['namespaces'],
  tables: readonly string[],
  given: Pick<SqlOptions, 'columns' | 'search'>,
): Pick<SqlOptions, 'columns' | 'search'> {
  // Merging would hide the mistakes in the caller's own columns.
  const added = declaredColumns(tables, given)
  const byTable = <T>(of: (table: string) => T) => Object.fromEntries(tables.map((table) => [table, of(table)]))
  const searched = (table: string) => added.get(table)!.flatMap(({ name, isSearched }) => (isSearched ? [name] : []))
  return {
    columns: byTable((table) => ({ ...namespaces.get(table)?.columns, ...given.columns?.[table] })),
    search: byTable((table) => [...(namespaces.get(table)?.search ?? []), ...searched(table)]),
  }
}
