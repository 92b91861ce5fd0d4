/** `cipherlog export NS`: the contents of a namespace for other programs, as CSV, JSON Lines or JSON. */
import { createWriteStream } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import type { Cipherlog, CounterReading, Kv } from '@cipherlog/client'
import { CipherlogError } from '@cipherlog/core'
import { collect, integer, oneOf } from '../../arguments/arguments.ts'
import { longPosition, shortPosition } from '../../arguments/positions.ts'
import type { CliCommand, Context } from '../../context.ts'
import { toStrictJson } from '../../arguments/exact-json.ts'
import { UsageError } from '../../exit-codes.ts'
import { csvCell } from '../../export/csv-cells.ts'
import { exportedFields, isAdded, valueField, type ExportedFields } from '../../export/exported-fields.ts'
import { openStream, requireWritable } from '../../files.ts'
import { decimalText } from '../../import/amount.ts'
import { readLines } from '../../import/lines.ts'
import { decimalsMax } from '../../import/planned-records.ts'
import { formatOfFile, sourceFormats, type SourceFormat } from '../../import/source-values.ts'
import { forTerminal } from '../../terminal/output.ts'
import { withReadOnlyLog } from '../../session.ts'
import { kvOf, withPartition, type PartitionOptions } from './partition.ts'

interface ExportOptions extends PartitionOptions {
  readonly format?: SourceFormat
  readonly out?: string
  readonly after?: string
  readonly cell?: readonly string[]
  readonly cells?: string
  readonly decimals?: number
}

/** Totals of the current pass over the namespace. */
interface Found {
  records: number
  /** Records that this keyring cannot open. */
  unreadable: number
  /** Position of the last record of a log. */
  last: string | undefined
}

/** @param found - is filled while the rows are read. @param until - the last position that is read. */
type ReadRows = (found: Found, until?: string) => AsyncIterable<ExportedFields>

/** The number of sums that are read concurrently. */
const sumsTogether = 32

export function addExport(program: CliCommand): void {
  withPartition(program.command('export'))
    .summary('write a namespace as CSV, JSON Lines or JSON')
    .description('write the contents of a log, kv or counter as CSV, JSON Lines or JSON')
    .argument('<namespace>', 'the namespace')
    .option('--format <format>', `${sourceFormats.join(', ')}; default: by the file extension, or jsonl`, (text) =>
      oneOf(text, sourceFormats, 'format'),
    )
    .option('--out <file>', 'write to this new file; default: standard output')
    .option('--after <position>', 'log: only records after this position, where an earlier export ended')
    .option('--cell <name>', 'counter: only this cell; may be repeated', collect)
    .option('--cells <file>', 'counter: only the cells listed in this file, one per line')
    .option('--decimals <n>', 'counter: 2 writes 1250 as 12.50; default: 0', integer(0, decimalsMax))
    .handle(async (context, namespace: string, options: ExportOptions) => {
      const { out } = options
      if (out !== undefined) await requireWritable(out)
      const format = options.format ?? formatOfFile(out ?? '') ?? 'jsonl'
      const signal = context.stopSignal()
      const found = await withReadOnlyLog(context, async (log) => {
        const read = await rowsOf(log, namespace, options, signal)
        const found: Found = { records: 0, unreadable: 0, last: undefined }
        await writeTexts(context, out, textsOf(format, read, found, signal))
        return found
      })
      const { records, last, unreadable } = found
      if (out !== undefined) {
        context.output.result({ file: out, records, unreadable, last }, `${records} records written to ${out}`)
      }
      if (unreadable > 0) {
        context.output.note(`${unreadable} records are left out, because this client cannot open them.`)
      }
      if (last !== undefined)
        context.output.note(
          `To export newer records later: cipherlog export ${namespace} --after ${shortPosition(last)}`,
        )
    })
}

async function rowsOf(
  log: Cipherlog,
  namespace: string,
  { after, cell = [], cells, decimals = 0, ...options }: ExportOptions,
  signal: AbortSignal,
): Promise<ReadRows> {
  const definition = await log.view.find(({ registry }) => registry.namespace(namespace))
  const machine = definition?.machine
  if (machine !== 'counter' && [...cell, cells, decimals || undefined].some((option) => option !== undefined))
    throw new UsageError('--cell, --cells and --decimals are for counters.')
  if (machine !== 'kv' && options.partition !== undefined) throw new UsageError('--partition is for a kv.')
  if (machine === 'counter') {
    if (after !== undefined) throw new UsageError('--after is for logs. A counter has sums.')
    if (cell.length === 0 && cells === undefined) return (found) => allSums(log, namespace, decimals, found)
    const names = new Set([...cell, ...(cells === undefined ? [] : await linesOf(cells))])
    return (found) => sums(log, namespace, [...names], decimals, found)
  }
  if (machine === 'kv') {
    if (after !== undefined) throw new UsageError('--after is for logs. Values are exported together.')
    return (found) => values(kvOf(log, namespace, options), options.partition === undefined, found)
  }
  if (machine !== undefined && machine !== 'log')
    throw new UsageError(`${namespace} is a ${machine}. An export takes a log, a kv or a counter.`)
  const start = await longPosition(log, after)
  return (found, until) => records(log, namespace, { after: start, until, signal }, found)
}

async function linesOf(file: string): Promise<string[]> {
  const texts: string[] = []
  for await (const lines of readLines(await openStream(file), file)) texts.push(...lines.map(({ text }) => text))
  return texts.filter((text) => text !== '')
}

async function* records(
  log: Cipherlog,
  namespace: string,
  range: { readonly after: string | undefined; readonly until: string | undefined; readonly signal: AbortSignal },
  found: Found,
): AsyncGenerator<ExportedFields> {
  for await (const entry of log.watch({ ...range, namespace, caughtUp: true })) {
    if (entry.caughtUp === true) return
    const { verdictName, op, position, logTime, value, problem, subjectId } = entry
    if (verdictName !== 'applied' || op !== 'append') continue
    if (problem !== undefined) found.unreadable++
    if (value === undefined) continue
    found.records++
    found.last = position
    yield exportedFields({ position, time: new Date(logTime).toISOString(), subjectId }, value)
  }
}

/** The export of one partition does not name it, so that an import can put its values anywhere. */
async function* values(kv: Kv, allPartitions: boolean, found: Found): AsyncGenerator<ExportedFields> {
  const onProblem = (): void => void found.unreadable++
  for await (const { name, position, value, partition, expiresAt, subjectId } of kv.list({
    onProblem,
    allPartitions,
  })) {
    found.records++
    yield exportedFields(
      { position, name, partition: allPartitions ? partition : undefined, expiresAt, subjectId },
      value,
    )
  }
}

async function* allSums(
  log: Cipherlog,
  namespace: string,
  decimals: number,
  found: Found,
): AsyncGenerator<ExportedFields> {
  const onProblem = (): void => void found.unreadable++
  for await (const { name, unnamed, ...reading } of log.counter(namespace).list({ values: true, onProblem })) {
    found.records++
    yield { cell: name, ...(unnamed && { unnamed }), ...fieldsOf(reading, decimals) }
  }
}

function fieldsOf({ value, count, position, logTime }: CounterReading, decimals: number): ExportedFields {
  return { sum: decimalText(value, decimals), count, position, time: new Date(logTime).toISOString() }
}

/** Yields the sums of the named cells, skipping empty ones. */
async function* sums(
  log: Cipherlog,
  namespace: string,
  cells: readonly string[],
  decimals: number,
  found: Found,
): AsyncGenerator<ExportedFields> {
  for (let from = 0; from < cells.length; from += sumsTogether) {
    const names = cells.slice(from, from + sumsTogether)
    const readings = await Promise.all(names.map((cell) => log.counter(namespace).read({ cell })))
    for (const [i, reading] of readings.entries()) {
      if (reading === undefined) continue
      found.records++
      yield { cell: names[i]!, ...fieldsOf(reading, decimals) }
    }
  }
}

async function* textsOf(
  format: SourceFormat,
  read: ReadRows,
  found: Found,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const rows = async function* (found: Found, until?: string): AsyncGenerator<ExportedFields> {
    yield* read(found, until)
    // An iteration that was stopped ends as if there were no more.
    if (signal.aborted) throw new CipherlogError('ERR_CANCELED', 'Interrupted. The export is not complete.')
  }
  if (format === 'csv') {
    yield* csvOf(rows, found)
    return
  }
  let isFirst = true
  for await (const row of rows(found)) {
    yield `${format === 'jsonl' ? '' : isFirst ? '[\n' : ',\n'}${toStrictJson(row)}${format === 'jsonl' ? '\n' : ''}`
    isFirst = false
  }
  if (format === 'json') yield isFirst ? '[]\n' : '\n]\n'
}

/** Reads twice, because any record may have columns of its own. */
async function* csvOf(rows: ReadRows, found: Found): AsyncGenerator<string> {
  const columns = new Set<string>()
  const first: Found = { records: 0, unreadable: 0, last: undefined }
  for await (const row of rows(first)) for (const name of Object.keys(row)) columns.add(name)
  if (columns.size === 0) return
  // An import recognises the table by its first column, and objects list fields that are named by numbers first.
  const names = [...columns].toSorted((a, b) => Number(isAdded(b)) - Number(isAdded(a)))
  // Excel takes a file without a byte order mark for Windows-1252.
  yield `\ufeff${names.map(csvCell).join()}\r\n`
  for await (const row of rows(found, first.last)) {
    if (Object.keys(row).some((name) => !columns.has(name))) {
      throw new CipherlogError(
        'ERR_CANCELED',
        'The export stopped, because values with new fields were written while it ran. Run it again.',
      )
    }
    // With an empty cell, the record null would come back as an object without fields.
    const cells = row[valueField] === null ? { ...row, [valueField]: 'null' } : row
    yield `${names.map((name) => csvCell(Object.hasOwn(cells, name) ? cells[name] : undefined)).join()}\r\n`
  }
}

/** A file appears when it is complete. */
async function writeTexts({ stdout, output }: Context, out: string | undefined, texts: AsyncIterable<string>) {
  output.progress(undefined)
  if (out === undefined) {
    const shown = async function* (): AsyncGenerator<string> {
      for await (const text of texts) yield forTerminal(stdout, text)
    }
    await pipeline(shown, stdout, { end: false })
    return
  }
  let count = 0
  const counted = async function* (): AsyncGenerator<string> {
    for await (const text of texts) {
      yield text
      if (++count % 100 === 0) output.progress(`${count} records`)
    }
  }
  const part = `${out}.part`
  try {
    await pipeline(counted, createWriteStream(part, { flush: true }))
    await rename(part, out)
  } catch (error) {
    await rm(part, { force: true })
    throw error
  } finally {
    output.progress(undefined)
  }
}
