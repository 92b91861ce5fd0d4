/** `cipherlog sql`: runs queries on a local copy of namespaces. */
import { createInterface } from 'node:readline'
import type { ReadStream } from 'node:tty'
import type { SqlParameter, SqlTable, SqlValue, UnreadableValue } from '@cipherlog/client'
import { CipherlogError } from '@cipherlog/core'
import { collect, oneOf } from '../../arguments/arguments.ts'
import { parseExactJson, toStrictJson } from '../../arguments/exact-json.ts'
import type { CliCommand, Context } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { csvCell } from '../../export/csv-cells.ts'
import { readText } from '../../files.ts'
import { withReadOnlyLog } from '../../session.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import { printError } from '../../terminal/output.ts'
import { table } from '../../terminal/table.ts'

const formats = ['table', 'csv', 'json'] as const

interface SqlFlags {
  readonly namespace: readonly string[]
  readonly format?: (typeof formats)[number]
  readonly file?: string
  readonly schema?: string
  readonly skipUnreadable?: true
}

const importQueries = () => import('@cipherlog/client/sql/query')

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
    .requiredOption('--namespace <name>', 'a kv or log namespace, which becomes a table; repeatable', collect)
    .option('--format <format>', `${formats.join(', ')}; default: table`, (text) => oneOf(text, formats, 'format'))
    .option('--file <file>', 'keep the copy in this file, which is not encrypted, so that the next run starts faster')
    .option('--schema <file>', 'a file of SQL statements that create indexes, views and tables for text search')
    .option('--skip-unreadable', 'leave out the records that cannot be opened, with a warning for each')
    .handle(runSql)
}

async function runSql(context: Context, query: string | undefined, texts: string[], flags: SqlFlags): Promise<void> {
  const { output } = context
  if (output.json && flags.format !== undefined) throw new UsageError('Give --json or --format, not both.')
  const parameters = texts.map(parameterOf)
  // A slip is reported before the load, which can take minutes.
  if (query !== undefined) (await importQueries()).checkQuery(query, parameters)
  const schema = flags.schema === undefined ? undefined : await readText(flags.schema)
  const { describeRecord } = await import('@cipherlog/client/watch/unreadable')
  const warn = (problem: UnreadableValue) => output.warn(`Skipped ${describeRecord(problem)}: ${problem.error.code}.`)
  await withReadOnlyLog(context, async (log) => {
    output.progress('Loading …')
    const view = await log.sql(flags.namespace, { file: flags.file, schema, onProblem: flags.skipUnreadable && warn })
    output.progress(undefined)
    // A warning must not become a field of a row.
    const run = async (text: string) =>
      print(context, await view.table(text, parameters).finally(() => output.flush()), flags)
    await (query === undefined ? readStatements(context, run) : run(query))
    await view.close()
  })
}

/** An object or a list stays text, which is how SQLite's functions take JSON. */
function parameterOf(text: string): SqlParameter {
  const value = /^\s*[[{]/.test(text) ? undefined : parseExactJson(text, 'A parameter, ')
  return value === undefined ? text : (value as SqlParameter)
}

async function print({ output }: Context, result: SqlTable, { format }: SqlFlags): Promise<void> {
  const { objectsOf } = await importQueries()
  const { columns, rows } = result
  const shown = (cell: SqlValue): string => (cell === null ? '' : onOneLine(formatValue(cell)))
  if (output.json) for (const row of objectsOf(result)) output.result(row, '')
  else if (format === 'json') output.result(result, toStrictJson(objectsOf(result)))
  // Readers of CSV skip an empty line.
  else if (format === 'csv') for (const row of [columns, ...rows]) output.result(row, row.map(csvCell).join() || '""')
  else
    output.result(
      result,
      table(
        columns.map(onOneLine),
        rows.map((row) => row.map(shown)),
      ),
    )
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
  const lines = createInterface({ input: stdin, terminal, prompt: 'sql> ', ...(terminal && { output: stderr }) })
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
