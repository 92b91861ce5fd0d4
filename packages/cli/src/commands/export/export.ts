/** `cipherlog export NS`: the contents of a namespace for other programs, as CSV, JSON Lines or JSON. */
import type {
  Cipherlog,
  CounterReading,
  Listed,
  MissingValue,
  PastValue,
  UnreadableSum,
  UnreadableValue,
  Warning,
  WatchOptions,
} from '@cipherlog/client'
import { toStrictJson } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import { openStream, requireWritable } from '@cipherlog/common/files'
import { longLosses, shortPosition } from '@cipherlog/common/positions'
import { parseMoment } from '@cipherlog/common/units'
import { CipherlogError, counted } from '@cipherlog/core'
import { decimalText } from '@cipherlog/value/fields'
import { csvTable, exportedFields, withTypes, type ExportedFields } from '@cipherlog/value/fields/output'
import { acceptLossHelp, collect, integer, noteTimes, oneOf } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import type { UnreadableRecords } from '../../export/unreadable-records.ts'
import { writeTexts } from '../../export/write-texts.ts'
import { readLines } from '../../import/lines.ts'
import { decimalsMax } from '../../import/planned-records.ts'
import { formatOfFile, sourceFormats, type SourceFormat } from '../../import/source-values.ts'
import { warnOnce } from '../../terminal/output.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { exportWithProof, requireKnownPartition, type ProofOptions } from './export-with-proof.ts'
import { kvOf, readerOf, withoutPartition, withPartitionAndTags, type TagOptions } from '../data/partition.ts'
import { rangeOf, withLongPositions } from '../data/watch.ts'

interface ExportOptions extends ProofOptions {
  readonly after?: string
  readonly cell?: readonly string[]
  readonly cells?: string
  readonly decimals?: number
  readonly skipFiles?: true
}

/** Totals of the current pass over the namespace. */
interface Found {
  records: number
  /** Records that this keyring cannot open. */
  unreadable: UnreadableRecords
  /** Records of a log that were erased, or dropped by its retention. Undefined for other namespaces. */
  erased?: number | undefined
  /** Records of a log whose loss the user has accepted. */
  lost?: number | undefined
  /** The cursor after the last record of a log. A position alone would leave out the partitions of other groups. */
  last: string | undefined
  hasFiles?: boolean
  /** The values of a past time that the export lacks. Undefined unless a kv is exported at a time. */
  missing?: MissingValue[]
}

/** @param found - is filled while the rows are read. @param until - the last position that is read. */
type ReadRows = (found: Found, until?: string) => AsyncIterable<ExportedFields>

/** The number of sums that are read concurrently. */
const sumsTogether = 32

export function addExport(program: CliCommand): void {
  withPartitionAndTags(
    withoutPartition(program.command('export')),
    'log: only records with this tag, of --partition or else of no partition',
  )
    .summary('write a namespace as CSV or JSON, or records with their proofs')
    .description(
      'write the contents of a log, kv or counter as CSV, JSON Lines or JSON. With --self-contained, --name or --subject, an outsider can verify the file',
    )
    .argument('[namespace]', 'the namespace; leave it out with --subject')
    .option('--format <format>', `${sourceFormats.join(', ')}; default: by the file extension, or jsonl`, (text) =>
      oneOf(text, sourceFormats, 'format'),
    )
    .option('--out <file>', 'write to this new file; default: standard output')
    .option('--after <position>', 'log: only records after this position, where an earlier export ended')
    .option('--since <time>', 'log: start at this time, such as 2026-12-24, 2026-12-24T18:00Z or 2h (ago)')
    .option(
      '--until <time>',
      'log: stop before this time, or after this position; kv: write the values as they were at this time',
    )
    .option('--proof', 'log: write JSON Lines that `audit export` can verify to be complete')
    .option(
      '--self-contained',
      'log: as --proof, and add the proof of each record, so that the file can be verified offline',
    )
    .option('--name <name>', 'kv: write every version of this name, with who, when and why, and with its proof')
    .option('--subject <subject>', 'write everything that was written with this subject, with its proof')
    .option('--namespaces <name...>', 'with --subject: search only these namespaces')
    .option(
      '--withhold <position>',
      'with --name or --subject: leave out the content of this record; may be repeated',
      collect,
    )
    .option('--schema <file>', 'with --subject: stop at a value that this schema gives to another subject')
    .option('--include <position>', 'with --schema: include such a value; may be repeated', collect)
    .option(
      '--skip-unreadable',
      'leave out records that this client cannot open, or values of --until that are no longer kept, instead of failing; with --proof, list those that nobody can open',
    )
    .option('--skip-files', 'kv: write the values of --partition although it also has files, which are not exported')
    .option('--allow-empty', 'with --partition: write the export even if the partition has never had data')
    .option('--accept-loss <position>', `log: ${acceptLossHelp}`, collect)
    .option('--cell <name>', 'counter: only this cell; may be repeated', collect)
    .option('--cells <file>', 'counter: only the cells listed in this file, one per line')
    .option('--decimals <n>', 'counter: 2 writes 1250 as 12.50; default: 0', integer(0, decimalsMax))
    .onClosedPipe('stop')
    .handle(async (context, namespace: string | undefined, options: ExportOptions) => {
      const { out } = options
      if (out !== undefined) await requireWritable(out)
      if (namespace === undefined || (options.proof ?? options.selfContained ?? options.name) !== undefined)
        return exportWithProof(context, namespace, options)
      const format = options.format ?? formatOfFile(out ?? '') ?? 'jsonl'
      const signal = context.stopSignal()
      const write = async (log: Cipherlog): Promise<Found> => {
        const read = await rowsOf(log, namespace, options, signal, context.output)
        await requireKnownPartition(log, namespace, options)
        const found = await nothingFound()
        await writeTexts(context, out, textsOf(format, complete(read, options, signal, context.output), found))
        return found
      }
      const { withBundleStore } = await import('../../export/bundle-store.ts')
      const found = await withBundleStore((bundleStore) => withReadOnlyLog(context, write, { bundleStore }))
      const { records, last, erased, lost, missing } = found
      const { describeMissing } = await import('@cipherlog/client/watch/unreadable')
      for (const each of missing ?? []) context.output.warn(`The export is not complete: ${describeMissing(each)}.`)
      const lacking = missing?.length ? `, and ${counted(missing.length, 'value')} of that time left out` : ''
      const unreadable = found.unreadable.count
      if (unreadable > 0) {
        context.output.warn(
          `The export leaves out ${counted(unreadable, 'record')} that this client cannot open, such as ${found.unreadable.example}.`,
        )
      }
      if (erased !== undefined && erased > 0) {
        context.output.warn(`The export leaves out ${counted(erased, 'record')} because of erasure or retention.`)
      }
      if (out !== undefined) {
        context.output.result(
          { file: out, records, unreadable, erased, lost, last, missing },
          `${counted(records, 'record')} written to ${out}${lacking}`,
        )
      }
      if (found.hasFiles === true) {
        context.output.note(
          'The export has records of files, which `cipherlog import` does not take. Copy files with `cipherlog files get`.',
        )
      }
      if (last !== undefined)
        context.output.note(
          (options.partition ?? options.tag) === undefined
            ? `To export newer records later: cipherlog export ${namespace} --after ${shortPosition(last)}`
            : `To export newer records later, repeat the command with --after ${shortPosition(last)}`,
        )
    })
}

async function nothingFound(): Promise<Found> {
  const { UnreadableRecords } = await import('../../export/unreadable-records.ts')
  return { records: 0, unreadable: new UnreadableRecords(), last: undefined }
}

async function rowsOf(
  log: Cipherlog,
  namespace: string,
  { after, since, until, cell = [], cells, decimals = 0, ...options }: ExportOptions,
  signal: AbortSignal,
  output: Context['output'],
): Promise<ReadRows> {
  const warn = warnOnce(output)
  const definition = await log.view.find(({ registry }) => registry.namespace(namespace))
  const machine = definition?.machine
  if (machine !== 'counter' && [...cell, cells, decimals || undefined].some((option) => option !== undefined))
    throw new UsageError('--cell, --cells and --decimals are for counters.')
  if (machine !== 'kv' && options.skipFiles === true) throw new UsageError('--skip-files is for a kv.')
  if (machine === 'counter' && options.partition !== undefined)
    throw new UsageError('--partition is for a log or a kv.')
  if ((machine === 'counter' || machine === 'kv') && options.tag !== undefined)
    throw new UsageError('--tag is for a log.')
  if (machine === 'counter' && (after ?? since ?? until) !== undefined)
    throw new UsageError('--after, --since and --until are for logs. A counter is exported as it is now.')
  if (machine === 'kv' && (after ?? since) !== undefined)
    throw new UsageError('--after and --since are for logs. A kv is exported as it is now, or as it was at --until.')
  if ((machine === 'counter' || machine === 'kv') && options.acceptLoss !== undefined)
    throw new UsageError('--accept-loss is for a log.')
  if (after !== undefined && since !== undefined) throw new UsageError('Choose one of --after and --since.')
  if (machine === 'counter') {
    const onGap = (text: string): void => {
      if (options.skipUnreadable === true) return warn(text)
      throw new CipherlogError(
        'ERR_EXPORT_INCOMPLETE',
        `${text} To export the sums as they are, add --skip-unreadable.`,
      )
    }
    if (cell.length === 0 && cells === undefined) return (found) => allSums(log, namespace, decimals, found, onGap)
    const names = new Set([...cell, ...(cells === undefined ? [] : await linesOf(cells))])
    return (found) => sums(log, namespace, [...names], decimals, found)
  }
  if (machine === 'kv') {
    const [kv, allPartitions] = [kvOf(log, namespace, options), options.partition === undefined]
    const time = until === undefined ? undefined : parseMoment(until, Date.now())
    if (options.partition !== undefined && options.skipFiles !== true)
      await requireNoFiles(log, namespace, options.partition, time)
    noteTimes(output, { until: time })
    return (found) => {
      if (time === undefined)
        return values(kv.list({ onProblem: problemsTo(found), allPartitions }), options.partition, found)
      const missing = (found.missing = new Array<MissingValue>())
      const onMissing = options.skipUnreadable === true ? (each: MissingValue) => missing.push(each) : undefined
      return values(kv.listAt(time, { onMissing, allPartitions, signal }), options.partition, found)
    }
  }
  if (machine !== undefined && machine !== 'log')
    throw new UsageError(`${namespace} is a ${machine}. An export takes a log, a kv or a counter.`)
  const range = await withLongPositions(log, rangeOf({ after, since, until }, output))
  const acceptedLosses = await longLosses(log, options.acceptLoss)
  const reading = { ...range, acceptedLosses, onWarning: ({ message }: Warning) => warn(message), signal }
  return (found, last) => records(log, namespace, options, { ...reading, until: last ?? range.until }, found)
}

/** The files of a partition are stored outside it. A user who trusted its export could erase the tenant, and lose them. */
async function requireNoFiles(
  log: Cipherlog,
  namespace: string,
  partition: string,
  time: number | undefined,
): Promise<void> {
  const { manifestsPartition, mayHaveFiles } = await import('@cipherlog/value/file-manifest')
  if (!mayHaveFiles(partition)) return
  const ofFiles = manifestsPartition(partition)
  let isUnreadable = false
  const [kv, onProblem] = [log.kv(namespace, { partition: ofFiles }), () => void (isUnreadable = true)]
  const listed = time === undefined ? kv.list({ onProblem }) : kv.listAt(time, { onMissing: onProblem })
  const { done } = await listed.next()
  await listed.return(undefined)
  if (done === true && !isUnreadable) return
  throw new CipherlogError(
    'ERR_EXPORT_INCOMPLETE',
    `The partition ${partition} has files in ${namespace}, which an export does not contain. Copy them with \`cipherlog files list\` and \`files get\`, and add --skip-files to export the other values.`,
  )
}

/** Makes a pass fail at its end unless it has yielded every record that is not erased. */
function complete(
  read: ReadRows,
  { skipUnreadable }: ExportOptions,
  signal: AbortSignal,
  output: Context['output'],
): ReadRows {
  return async function* (found, until) {
    let hasMoved = false
    // A log is read like a watch, which waits for the end of any outage.
    const timer = setInterval(() => {
      if (!hasMoved)
        output.note('The export has got no further for half a minute. If that lasts, run `cipherlog doctor`.')
      hasMoved = false
    }, 30_000)
    try {
      for await (const row of read(found, until)) {
        hasMoved = true
        yield row
      }
    } catch (error) {
      if (!signal.aborted) throw error
    } finally {
      clearInterval(timer)
    }
    // An iteration that was stopped can end as if there were no more.
    if (signal.aborted) throw new CipherlogError('ERR_CANCELED', 'Interrupted. The export is not complete.')
    const { records, unreadable } = found
    if (unreadable.count > 0 && skipUnreadable !== true) throw unreadable.error(records)
  }
}

async function linesOf(file: string): Promise<string[]> {
  const texts: string[] = []
  for await (const lines of readLines(await openStream(file), file)) texts.push(...lines.map(({ text }) => text))
  return texts.filter((text) => text !== '')
}

async function* records(
  log: Cipherlog,
  namespace: string,
  selected: TagOptions,
  range: WatchOptions,
  found: Found,
): AsyncGenerator<ExportedFields> {
  found.erased = 0
  for await (const entry of readerOf(log, namespace, selected).watch({ ...range, caughtUp: true })) {
    if (entry.caughtUp === true) break
    const { verdictName, op, position, logTime, client, value, problem, partition, tags, subjectId, by, reason } = entry
    if (verdictName !== 'applied' || op !== 'append') continue
    if (problem === 'ERR_ERASED') found.erased++
    // A proven stream delivers only those losses that the user has accepted.
    else if (problem === 'ERR_DECODE_BODY') found.lost = (found.lost ?? 0) + 1
    else if (problem !== undefined) found.unreadable.add({ position, client, logTime, problem })
    if (value === undefined) continue
    found.records++
    found.last = entry.resume
    const time = new Date(logTime).toISOString()
    yield exportedFields({ position, time, by, reason, partition, tags, subjectId }, value)
  }
}

const problemsTo =
  (found: Found) =>
  ({ position, client, error }: UnreadableValue): void =>
    found.unreadable.add({ position, client, problem: error.code })

/** @param ofAll - the partition of all values, if the list is of one. Without it, an import would move them out of their tenant. */
async function* values(
  listed: AsyncIterable<Listed | PastValue>,
  ofAll: string | undefined,
  found: Found,
): AsyncGenerator<ExportedFields> {
  const { isPartitionOfFiles } = await import('@cipherlog/value/file-manifest')
  for await (const { name, position, value, partition, expiresAt, subjectId, by, reason } of listed) {
    found.records++
    found.hasFiles ||= isPartitionOfFiles(partition ?? '')
    yield exportedFields({ position, by, reason, name, partition: partition ?? ofAll, expiresAt, subjectId }, value)
  }
}

async function* allSums(
  log: Cipherlog,
  namespace: string,
  decimals: number,
  found: Found,
  onGap: (text: string) => void,
): AsyncGenerator<ExportedFields> {
  const onProblem = ({ name, error }: UnreadableSum): void =>
    error.code === 'ERR_LIST_INCOMPLETE'
      ? onGap(error.message)
      : found.unreadable.add({ cell: name, problem: error.code })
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

async function* textsOf(format: SourceFormat, rows: ReadRows, found: Found): AsyncGenerator<string> {
  if (format === 'csv') {
    yield* csvOf(rows, found)
    return
  }
  let isFirst = true
  for await (const row of rows(found)) {
    yield `${format === 'jsonl' ? '' : isFirst ? '[\n' : ',\n'}${toStrictJson(withTypes(row))}${format === 'jsonl' ? '\n' : ''}`
    isFirst = false
  }
  if (format === 'json') yield isFirst ? '[]\n' : '\n]\n'
}

/** Reads twice, because any record may have columns of its own. */
async function* csvOf(rows: ReadRows, found: Found): AsyncGenerator<string> {
  const columns = new Set<string>()
  const first = await nothingFound()
  for await (const row of rows(first)) for (const name of Object.keys(row)) columns.add(name)
  if (columns.size > 0) yield* tableOf(columns, rows(found, first.last))
  // The second pass ends at the last record, so it may not meet all that are left out.
  if (first.unreadable.count > found.unreadable.count) found.unreadable = first.unreadable
  if (columns.size === 0 && first.missing !== undefined) found.missing = first.missing
  found.lost = first.lost
  found.erased = first.erased === undefined ? undefined : Math.max(found.erased ?? 0, first.erased)
}

async function* tableOf(columns: ReadonlySet<string>, rows: AsyncIterable<ExportedFields>): AsyncGenerator<string> {
  const { header, lineOf } = csvTable(columns)
  yield header
  for await (const row of rows) {
    if (Object.keys(row).some((name) => !columns.has(name))) {
      throw new CipherlogError(
        'ERR_CANCELED',
        'The export stopped, because values with new fields were written while it ran. Run it again.',
      )
    }
    yield lineOf(row)
  }
}
