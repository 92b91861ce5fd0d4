/** `cipherlog import NS FILE|-`: records of other programs, from CSV, JSON Lines and JSON. */
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { shortPosition } from '@cipherlog/common/positions'
import { counted, toHex } from '@cipherlog/core'
import { collect, integer, oneOf } from '../../arguments/arguments.ts'
import type { CliCommand } from '../../session/context.ts'
import { dateOrders, parseTimeZone } from '../../import/date-text.ts'
import { checkTypePlan, typeOptionsOf } from '../../import/field-types.ts'
import { runImport } from '../../import/import-run.ts'
import { loadImportSchema, missingExpiries, type MissingExpiry } from '../../import/import-schema.ts'
import { decimalMarks } from '../../import/number-text.ts'
import {
  decimalsMax,
  machineOf,
  plannedRecords,
  type ImportPlan,
  type PlannedRecord,
} from '../../import/planned-records.ts'
import { checkSubjectPlan } from '../../import/record-subject.ts'
import { formatOption, separatorOption } from '../../import/source-options.ts'
import { warnOnce, type Output } from '../../terminal/output.ts'
import { declarationIn } from '../statistics/declared.ts'
import { importRows, rowOptions } from '../statistics/import-rows.ts'
import { attributionOf, withAttribution } from './attribution.ts'
import { withPartitionAndTags } from './partition.ts'
import { withRemovals, type ReplacingOptions } from './replacing.ts'

interface ImportOptions
  extends Omit<ImportPlan, 'isSummed'>, Pick<ReplacingOptions, 'withoutSubject' | 'withoutExpiry'> {
  readonly withoutPartition?: true
  readonly by?: string
  readonly reason?: string
  readonly sumBy?: string
  readonly schema?: string
  readonly missingExpiry?: MissingExpiry
  readonly cell?: string
  readonly fromRecord?: number
  readonly idempotencyKey?: string
}

/** Enough to keep a thread busy, and to fill the batches in which replicas check proofs. */
const amountsPerThread = 32

const fieldNames = (names: string, before: readonly string[] = []): string[] => [...before, ...names.split(',')]

export function addImport(program: CliCommand): void {
  const command = program.command('import')
  withAttribution(withRemovals(withPartitionAndTags(command, 'log: a tag of all records')))
    .summary('load records from CSV, JSON Lines or JSON')
    .description(
      'encrypt and write the records of a CSV, JSON Lines or JSON file to a log, kv or counter, or add them to statistics',
    )
    .argument('<namespace>', 'the namespace')
    .argument('<file>', 'the file, or - for standard input')
    .addOption(formatOption())
    .addOption(separatorOption())
    .option(
      '--key-field <names>',
      'the fields that identify each record, such as id or source,id; records that were written in the last eight days are skipped',
      fieldNames,
    )
    .option('--name-field <name>', 'kv: the field that holds the name; the rest is its value')
    .option('--keep-name-field', 'kv: leave that field in the value too')
    .option('--number-field <names>', 'log, kv: the fields to store as numbers, such as total,tax', fieldNames)
    .option('--decimal-mark <mark>', 'point or comma, for numbers such as 1,234', (text) =>
      oneOf(text, decimalMarks, 'decimal mark'),
    )
    .option('--date-field <names>', 'log, kv: the fields to store as dates', fieldNames)
    .option('--date-order <order>', 'dmy or mdy, for dates such as 01/02/2026', (text) =>
      oneOf(text, dateOrders, 'order'),
    )
    .option('--time-zone <zone>', 'the zone of times that name none, such as UTC or Europe/Berlin', parseTimeZone)
    .option(
      '--null <text>',
      'log, kv, statistics: the text that stands for a missing value, such as NA or NULL; repeatable',
      collect,
    )
    .option(
      '--schema <file>',
      'a module with a schema, which declares statistics, or checks each record and gives it its subject and expiry',
    )
    .option(
      '--missing-expiry <which>',
      'kv, with --schema: whether an exported record without an expiry keeps none, or gets the declared one',
      (text) => oneOf(text, missingExpiries, 'expiry'),
    )
    .option('--cell <name>', 'statistics: the cell that gets the rows, such as a month')
    .option('--skip-files', 'leave out the records of files in an export, instead of failing')
    .option('--subject <text>', 'log, kv: the subject of all records, for `cipherlog erase --subject`')
    .option('--subject-field <name>', 'log, kv: the field that holds the subject of each record')
    .option('--drop-subjects', 'log, kv: write the records of an export without their subjects')
    .option('--yes', 'import an export although this type of namespace cannot keep its partitions, expiries or tags')
    .option('--amount-field <name>', 'counter: the field that holds the amount; negative ones are refunds')
    .option('--decimals <n>', 'counter: 2 reads 12.50 as 1250; default: 0', integer(0, decimalsMax))
    .option('--cell-field <name>', 'counter: the field that holds the name of the cell')
    .option('--sum-by <name>', 'counter: like --cell-field, but add the records up first and write one amount per cell')
    .option('--round', 'with --sum-by: round each sum to the decimals; without it, more decimals are refused')
    .option('--keep-last-row', 'counter, statistics: take the last row although it equals the sum of those above it')
    .option('--from-record <n>', 'start at this record', integer(1, Number.MAX_SAFE_INTEGER))
    .option(
      '--idempotency-key <text>',
      'a unique key for this import; repeating it with the same file within eight days changes nothing',
    )
    .handle(async (context, namespace: string, source: string, options: ImportOptions) => {
      if (options.idempotencyKey === '')
        throw new UsageError('--idempotency-key is empty. Give a key, or leave it out.')
      const declaration = options.schema === undefined ? undefined : await declarationIn(options.schema, namespace)
      if (declaration !== undefined) {
        const other = command.options.find(
          (each) => each.attributeName() in command.opts() && !rowOptions.includes(each.attributeName()),
        )
        if (other !== undefined) throw new UsageError(`${other.long} has no effect on statistics. Leave it out.`)
        const { format, separator, decimalMark, cell, idempotencyKey, keepLastRow } = options
        const ofFile = { source, format, separator, decimalMark, null: options.null, keepLastRow }
        return importRows(context, { ...ofFile, namespace, declaration, cell, idempotencyKey })
      }
      const { output } = context
      const plan = planOf(options)
      const machine = machineOf(plan)
      // A file is read twice, and each note is shown once.
      const notes = new Set<string>()
      const onNote = (note: string): void => {
        if (!notes.has(note)) output.note(note)
        notes.add(note)
      }
      const onWarning = warnOnce(output)
      const schema =
        options.schema === undefined || machine === 'counter'
          ? undefined
          : await loadImportSchema(options.schema, namespace, machine, options, onWarning)
      const subjectClusters = new Set<string>()
      const { written, duplicates, last } = await runImport<PlannedRecord>(context, {
        namespace,
        source,
        unit: 'record',
        first: options.fromRecord,
        id: options.idempotencyKey,
        countsOnce: machine === 'counter' && plan.keyField === undefined,
        types:
          [
            typeOptionsOf(plan),
            schema && '--schema',
            options.missingExpiry && `--missing-expiry ${options.missingExpiry}`,
          ]
            .filter(Boolean)
            .join(' ') || undefined,
        async *read(chunks, name) {
          for await (const records of plannedRecords(chunks, name, plan, onNote, onWarning)) {
            for (const { about } of records) if (about?.subjectId) subjectClusters.add(about.subjectId.split('.')[0]!)
            for (const record of records) schema?.check(record, name)
            yield records
          }
        },
        begin: async (log, count, proofThreads) => {
          await requireMachine(log, namespace, machine)
          if (machine !== 'counter') {
            requireOwnSubjects(log, subjectClusters)
            schema?.bind(log)
            return undefined
          }
          // Ctrl-C waits for the amounts that are already queued.
          if (!(await usesGroth16(log, namespace))) return amountsPerThread * Math.max(1, proofThreads)
          noteProvingTime(output, count, plan)
          return 1
        },
        write: async (log, { value, name, cell, amount, partition, tags, expiresAt, about, isExported }, keyed) => {
          if (machine === 'counter') return log.counter(namespace).add(amount, { ...keyed, cell })
          // Standard input is not read ahead.
          if (about?.subjectId !== undefined) requireOwnSubjects(log, subjectClusters)
          const scope = { partition, withoutPartition: partition === undefined && options.withoutPartition }
          const subject = { subject: options.withoutSubject && null, ...about, ...attributionOf(options) }
          if (machine === 'log') return log.log(namespace, scope).append(value, { ...keyed, ...subject, tags })
          const lasts = options.withoutExpiry ?? (isExported === true && options.missingExpiry === 'none')
          return log
            .kv(namespace, scope)
            .put(name, value, { ...keyed, ...subject, expiresAt: expiresAt ?? (lasts ? null : undefined) })
        },
      })
      const what = plan.isSummed === true ? 'sum' : 'record'
      output.result(
        { records: written, duplicates, last, ...(notes.size === 0 ? {} : { notes: [...notes] }) },
        `${counted(written, what)} applied${last === undefined ? '' : `, the last at ${shortPosition(last)}`}`,
      )
      if (duplicates > 0) output.note(`${duplicates} were already on the log, and were skipped.`)
    })
}

/** @throws UsageError if options exclude each other. */
function planOf(options: ImportOptions): ImportPlan {
  const { nameField, amountField, keyField, decimals, sumBy, cellField } = options
  if (nameField !== undefined && amountField !== undefined)
    throw new UsageError('--name-field is for a kv, and --amount-field for a counter. Give one of them.')
  if (options.cell !== undefined) throw new UsageError('--cell is for statistics. A counter takes --cell-field.')
  if (options.decimalMark !== undefined && options.numberField === undefined)
    throw new UsageError('--decimal-mark has no effect without --number-field. Give both, or neither.')
  if (amountField !== undefined && (options.by ?? options.reason) !== undefined)
    throw new UsageError(
      '--by and --reason are for a kv or a log, because a counter stores only amounts. Leave them out.',
    )
  checkSubjectPlan(options)
  checkTypePlan(options, options.keepNameField === true ? undefined : nameField)
  const hasSubjects = (options.subject ?? options.subjectField) !== undefined
  if (hasSubjects && amountField !== undefined)
    throw new UsageError('Amounts have no subject, because they cannot be taken out of their sums.')
  if (hasSubjects && options.dropSubjects === true)
    throw new UsageError('--drop-subjects cannot be combined with --subject or --subject-field.')
  if (options.separator !== undefined && (options.format ?? 'csv') !== 'csv')
    throw new UsageError('--separator is for the format csv.')
  if (amountField !== undefined && options.partition !== undefined)
    throw new UsageError('--partition is for a log or a kv.')
  if ((nameField ?? amountField) !== undefined && options.tag !== undefined) throw new UsageError('--tag is for a log.')
  if (amountField === undefined && [sumBy, cellField, decimals].some((option) => option !== undefined))
    throw new UsageError('--decimals, --cell-field and --sum-by require --amount-field.')
  if (amountField === undefined && options.keepLastRow === true)
    throw new UsageError('--keep-last-row is for a counter or for statistics.')
  if (sumBy === undefined && options.round === true)
    throw new UsageError('--round requires --sum-by: single amounts are never rounded.')
  if (sumBy !== undefined && cellField !== undefined)
    throw new UsageError('--cell-field writes each record, and --sum-by each sum. Give one of them.')
  if (sumBy !== undefined && keyField !== undefined) {
    throw new UsageError(
      '--key-field tells records apart, and --sum-by writes only their sums. Name the import instead: --idempotency-key 2026-11.',
    )
  }
  const { format, separator, partition, tag, subject, subjectField, dropSubjects, round } = options
  const { numberField, decimalMark, dateField, dateOrder, timeZone, skipFiles } = options
  return {
    numberField,
    decimalMark,
    dateField,
    dateOrder,
    timeZone,
    null: options.null,
    skipFiles,
    yes: options.yes,
    format,
    separator,
    keyField,
    nameField,
    keepNameField: options.keepNameField,
    partition,
    tag,
    subject,
    subjectField,
    dropSubjects,
    amountField,
    decimals,
    round,
    keepLastRow: options.keepLastRow,
    cellField: sumBy ?? cellField,
    isSummed: sumBy !== undefined,
  }
}

const needs = {
  log: 'takes each record as it is; leave out --name-field and --amount-field',
  kv: 'needs the field that holds the names: --name-field id',
  counter: 'needs the field that holds the amounts: --amount-field value',
  vector: 'takes no imports; `cipherlog add` takes its vectors',
} as const

/** @throws UsageError if the options are for another kind of namespace. The SDK reports one that does not exist. */
async function requireMachine({ view }: Cipherlog, name: string, machine: string): Promise<void> {
  const namespace = await view.find(({ registry }) => registry.namespace(name))
  const { statisticsNamed } = await import('@cipherlog/registry')
  if (namespace === undefined && statisticsNamed(view.current.registry, name).length > 0)
    throw new UsageError(`${name} holds statistics. Name the module that declares them: --schema FILE.`)
  if (namespace === undefined || namespace.machine === machine) return
  const need = needs[namespace.machine as keyof typeof needs] ?? 'takes no imports'
  throw new UsageError(`${name} is a ${namespace.machine}. It ${need}.`)
}

/** @param clusters - the clusters in the records' subject ids, in hex. @throws UsageError if one is another cluster. */
function requireOwnSubjects({ cluster }: Cipherlog, clusters: ReadonlySet<string>): void {
  if ([...clusters].every((each) => each === toHex(cluster))) return
  throw new UsageError(
    'The records have subjects of another cluster, which `cipherlog erase --subject` could not find here. Name them with --subject-field or --subject, or give --drop-subjects.',
  )
}

async function usesGroth16({ view }: Cipherlog, name: string): Promise<boolean> {
  const { rangeCircuits } = await import('@cipherlog/registry')
  const circuit = view.current.registry.namespace(name)?.circuit
  return circuit !== undefined && !rangeCircuits.includes(circuit)
}

/** Groth16 proofs are made one after the other. */
function noteProvingTime(output: Output, count: number | undefined, { isSummed }: ImportPlan): void {
  if (count !== undefined && count < 10) return
  const proofs = count === undefined ? 'Each amount needs a proof' : `${count} amounts need a proof each`
  const time =
    count === undefined ? '' : `, ${count < 90 ? `${count} seconds` : `${Math.ceil(count / 60)} minutes`} in all`
  const faster = isSummed === true ? '' : ' --sum-by makes one for each cell.'
  output.note(`${proofs}, which takes about a second${time}.${faster}`)
}
