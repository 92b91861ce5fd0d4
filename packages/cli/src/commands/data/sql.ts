/** `cipherlog sql`: runs queries on a local copy of namespaces. */
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import type { ReadStream } from 'node:tty'
import type { Schema } from '@cipherlog/app'
import type { QueryOptions, SqlOptions, SqlParameter, SqlTable, SqlValue, SqlView } from '@cipherlog/client'
import { parseExactJson, toStrictJson } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText } from '@cipherlog/common/files'
import { longLosses } from '@cipherlog/common/positions'
import { CipherlogError } from '@cipherlog/core'
import { csvCell } from '@cipherlog/value/fields/output'
import { collect, oneOf, acceptLossHelp } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { readLines } from '../../import/lines.ts'
import { bindSchema, loadSchema } from '../../session/load-schema.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import { forTerminal, printError } from '../../terminal/output.ts'
import { table } from '../../terminal/table.ts'
import { columnHelp, columnOptionsOf, misfitsHelp, searchHelp } from './sql-columns.ts'

const formats = ['table', 'csv', 'excel', 'json'] as const
/** Rows are printed in pieces of about this length. */
const pieceLength = 65_536
const moduleName = /\.[cm]?[jt]sx?$/i

interface SqlFlags {
  readonly namespace?: readonly string[]
  readonly format?: (typeof formats)[number]
  readonly file?: string
  readonly column?: readonly string[]
  readonly search?: readonly string[]
  readonly words?: string
  readonly schema?: string
  readonly skipUnreadable?: true
  readonly keepMisfits?: true
  readonly acceptLoss?: readonly string[]
  readonly partition?: string
  readonly allPartitions?: true
  readonly shared?: readonly string[]
}

const importQueries = () => import('@cipherlog/sql/query')

export function addSql(program: CliCommand): void {
  program
    .command('sql')
    .summary('run a SQL query on a local copy of namespaces')
    .description('copy namespaces into a local SQLite database, and run a query on it. Servers do not see the query')
    .argument('[query]', 'one select; default: a prompt, or the statements on standard input')
    .argument(
      '[parameter...]',
      'one for each ? of the query: a number, true, false, null, or text; digits within double quotes are text',
    )
    .option(
      '--namespace <name>',
      'a kv or log namespace, which becomes a table; repeatable; default: all that you can read',
      collect,
    )
    .option('--column <column>', columnHelp, collect)
    .option('--search <column>', searchHelp, collect)
    .option('--words <words>', 'instead of a query: print the rows that have all these words, the best match first')
    .option('--partition <name>', 'see only the rows of this partition, in every table')
    .option('--all-partitions', 'see the rows of all tenants, also in tables that the schema declares as partitioned')
    .option(
      '--shared <namespace>',
      'with --partition: a table that is seen whole, such as a price list; repeatable',
      collect,
    )
    .option('--format <format>', `${formats.join(', ')}; default: table`, (text) => oneOf(text, formats, 'format'))
    .option('--file <file>', 'keep the copy in this file, which is not encrypted, so that the next run starts faster')
    .option(
      '--schema <file>',
      'a schema module (.ts, .js) with columns and search fields, or a file of SQL statements that create indexes and views',
    )
    .option(
      '--skip-unreadable',
      'leave out the records that cannot be opened or do not fit a column, with a warning for each',
    )
    .option('--keep-misfits', misfitsHelp)
    .option('--accept-loss <position>', acceptLossHelp, collect)
    .onClosedPipe('stop')
    .handle(runSql)
}

async function runSql(context: Context, query: string | undefined, texts: string[], flags: SqlFlags): Promise<void> {
  const { output } = context
  if (output.json && flags.format !== undefined) throw new UsageError('Give --json or --format, not both.')
  if (flags.partition === '') throw new UsageError('--partition is empty. Give the name of the partition.')
  const { checkQuery, realParameter, searchQueryOf, spellingsOf } = await importQueries()
  const module = moduleName.test(flags.schema ?? '') ? await loadSchema(flags.schema!) : undefined
  const namespaces = flags.namespace ?? (await (await import('./sql-tables.ts')).findTables(context))
  const given = columnOptionsOf(namespaces, flags.column, flags.search)
  const { columns, search = {} } = module === undefined ? given : await withSchema(module, namespaces, given)
  const { partition, allPartitions, shared, words, skipUnreadable, keepMisfits } = flags
  const parameters = texts.map((text) => parameterOf(text, realParameter))
  const searched = Object.keys(search).filter((name) => search[name]!.length > 0)
  if (words !== undefined && (query !== undefined || searched.length !== 1))
    throw new UsageError(
      'With --words, give no query, and search one table: name its columns with --search, or choose it with --namespace.',
    )
  // A slip is reported before the load, which can take minutes.
  if (words !== undefined) searchQueryOf(searched[0]!, words)
  if (query !== undefined) checkQuery(query, parameters)
  if (partition !== undefined) spellingsOf(partition)
  const schema = flags.schema === undefined || module !== undefined ? undefined : await readText(flags.schema)
  const { callbacksOf } = await import('@cipherlog/services/agent/sql/warnings')
  const callbacks = callbacksOf({ skipUnreadable, keepMisfits }, 'Skipped', (message) => output.warn(message))
  await withReadOnlyLog(context, async (log) => {
    if (module !== undefined) await bindSchema(log, module)
    output.progress('Loading …')
    const acceptedLosses = await longLosses(log, flags.acceptLoss)
    const view = await log.sql(namespaces, { file: flags.file, columns, search, schema, acceptedLosses, ...callbacks })
    output.progress(undefined)
    // Excel takes CSV without a byte order mark for Windows-1252. Programs that read `csv` expect none.
    if (flags.format === 'excel') context.stdout.write('\ufeff')
    const options = {
      ...(partition !== undefined && { partition }),
      shared,
      allPartitions,
      onWarning: callbacks.onWarning,
    }
    const show = (rows: Rows) =>
      print(context, (visit) => rows(visit).catch(blameParameters), flags).finally(() => output.flush())
    const run = (text: string) => show((visit) => view.each(text, parameters, visit, options))
    if (words !== undefined) await show(rowsOfSearch(view, searched[0]!, words, options))
    else await (query === undefined ? readStatements(context, run) : run(query))
    await view.close()
  })
}

async function withSchema(schema: Schema, tables: readonly string[], given: Pick<SqlOptions, 'columns' | 'search'>) {
  const { checkSchema } = await import('@cipherlog/app/schema/define-schema')
  const { withColumnsOf } = await import('@cipherlog/app/view')
  return withColumnsOf(checkSchema(schema).namespaces, tables, given)
}

function rowsOfSearch(view: SqlView, table: string, words: string, options: QueryOptions): Rows {
  return async (visit) => {
    // A search that finds nothing still has a header.
    const { columns } = await view.table(`select * from "${table}" limit 0`, [], options)
    for (const row of await view.search(table, words, options))
      visit(
        columns.map((name) => row[name]!),
        columns,
      )
    return columns
  }
}

/** The SDK refuses a parameter with a TypeError, which the command would show as a fault of its own. */
function blameParameters(error: unknown): never {
  throw error instanceof TypeError ? new UsageError(`The query is refused: ${error.message}.`) : error
}

/** An object or a list stays text, which is how SQLite's functions take JSON. As in SQL, 100.0 is no integer. */
function parameterOf(text: string, asReal: (value: number) => SqlParameter): SqlParameter {
  const value = /^\s*[[{]/.test(text) ? undefined : parseExactJson(text, 'A parameter, ')
  if (typeof value === 'number' && /[.e]/i.test(text)) return asReal(value)
  return value === undefined ? text : (value as SqlParameter)
}

type Rows = (visit: Parameters<SqlView['each']>[2]) => ReturnType<SqlView['each']>

/** Only a table needs all rows at once, for the widths of its columns. */
async function print({ output, stdout }: Context, each: Rows, { format = 'table' }: SqlFlags): Promise<void> {
  const { objectsOf } = await importQueries()
  const objectOf = (row: readonly SqlValue[], columns: SqlTable['columns']) => objectsOf({ columns, rows: [row] })[0]!
  if (output.json) {
    await each((row, columns) => {
      // A warning must not become a field of a row.
      output.flush()
      output.result(objectOf(row, columns), '')
    })
    return
  }
  if (format === 'table') {
    const rows: string[][] = []
    const columns = await each((row) =>
      rows.push(row.map((cell) => (cell === null ? '' : onOneLine(formatValue(cell))))),
    )
    return output.result(rows, table(columns.map(onOneLine), rows))
  }
  // Readers of CSV skip an empty line.
  const csvLine = (row: readonly SqlValue[]): string => `${row.map(csvCell).join() || '""'}\n`
  const beginningOf = (columns: SqlTable['columns']): string => (format !== 'json' ? csvLine(columns) : '[')
  let [piece, isFirst] = ['', true]
  // A query cannot wait for a slow pipe. Bytes that wait there take no room in the heap.
  const write = (text: string) => stdout.write(Buffer.from(forTerminal(stdout, text)))
  const columns = await each((row, names) => {
    if (isFirst) piece = beginningOf(names)
    piece += format !== 'json' ? csvLine(row) : `${isFirst ? '' : ','}${toStrictJson(objectOf(row, names))}`
    isFirst = false
    if (piece.length < pieceLength) return
    write(piece)
    piece = ''
  })
  write(`${isFirst ? beginningOf(columns) : piece}${format !== 'json' ? '' : ']\n'}`)
}

/** The decoder of `readline` would keep a byte order mark, and replace the bytes of another encoding without an error. */
async function* decoded(stdin: Context['stdin']): AsyncGenerator<string> {
  for await (const lines of readLines(stdin, 'Standard input')) yield lines.map(({ text }) => `${text}\n`).join('')
}

/** A prompt continues after an error, and a script ends at its first one. */
async function readStatements(context: Context, run: (text: string) => Promise<void>): Promise<void> {
  const { splitStatements } = await importQueries()
  const { stdin, stderr, output } = context
  const terminal = stdin.isTTY === true
  const runTyped = async (text: string): Promise<void> => {
    // A statement blocks this thread, so the terminal itself has to turn Ctrl-C into a signal.
    const { isRaw } = stdin as ReadStream
    if (isRaw) (stdin as ReadStream).setRawMode(false)
    try {
      await run(text)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      printError(error, output.json, context)
    }
    if (isRaw && isOpen) (stdin as ReadStream).setRawMode(true)
  }
  if (terminal) output.note('End each query with a semicolon. Ctrl-D leaves.')
  const input = terminal ? stdin : Readable.from(decoded(stdin))
  const lines = createInterface({ input, terminal, prompt: 'sql> ', ...(terminal && { output: stderr }) })
  let [pending, isOpen] = ['', true]
  lines.once('close', () => (isOpen = false))
  try {
    lines.prompt()
    for await (const line of lines) {
      const { statements, rest } = splitStatements(`${pending}${line}\n`)
      pending = rest
      for (const text of statements) await (terminal ? runTyped(text) : run(text))
      lines.setPrompt(pending === '' ? 'sql> ' : '...> ')
      if (isOpen) lines.prompt()
    }
  } finally {
    lines.close()
  }
  if (!terminal && pending !== '') await run(pending)
}
