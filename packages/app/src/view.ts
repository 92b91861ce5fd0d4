/** `app.sql`: a view with the tables and columns of a schema. */
import { Cipherlog, type SqlOptions, type SqlView, type UnreadableValue } from '@cipherlog/client'
import { checkArgument, declaredColumns } from '@cipherlog/client/schema'
import type { Binding } from './handle.ts'
import { partitionMissing } from './schema/check-record.ts'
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
  const { onWarning = warn } = given
  const warned = new Set<unknown>()
  // A record from before a change of the schema must not stop the queries of its table.
  const keepRow = ({ error: { details, message } }: UnreadableValue): void => {
    if (!warned.has(details['namespace']))
      onWarning({
        code: 'record-misfit',
        severity: 'warning',
        message: `${message} The option onMisfit names all such records.`,
      })
    warned.add(details['namespace'])
  }
  const view = await Cipherlog.prototype.sql.call(log, tables, {
    ...given,
    ...withColumnsOf(namespaces, tables, given),
    onMisfit: given.onMisfit ?? (given.onProblem === undefined ? keepRow : undefined),
    onWarning,
  })
  const search = view.search.bind(view)
  view.search = async (table, words, options) => {
    const isScoped = options?.partition !== undefined || options?.allPartitions === true
    if (namespaces.get(table)?.partitioned === true && !isScoped) throw partitionMissing(table)
    return search(table, words, options)
  }
  return view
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
