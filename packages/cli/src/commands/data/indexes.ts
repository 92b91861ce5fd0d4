/** `cipherlog find` and `cipherlog indexes`: looking records up by their fields, and the indexes for that. */
import type { FieldValue, Kv } from '@cipherlog/client'
import type { Duplicate, IndexReport, IndexWorkOptions, Operator } from '@cipherlog/client/operator'
import { CipherlogError, counted, errorCode } from '@cipherlog/core'
import { collect, integer } from '../../arguments/arguments.ts'
import { parseExactJson } from '../../arguments/exact-json.ts'
import { CommandEnded, type CliCommand, type Context } from '../../context.ts'
import { exitCodes, UsageError } from '../../exit-codes.ts'
import { withOperator, withReadOnlyLog } from '../../session.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import { table } from '../../terminal/table.ts'
import { kvOf, withPartition, type PartitionOptions } from './partition.ts'

interface FindOptions extends PartitionOptions {
  readonly text?: true
  readonly confirmed?: true
  readonly limit?: number
  readonly cursor?: string
}

interface CreateOptions {
  readonly field: readonly string[]
  readonly unique?: true
  readonly ignoreCase?: true
  readonly lockOutWriters?: true
}

export function addFind(program: CliCommand): void {
  withPartition(program.command('find'))
    .summary('print the records that have a value in an index (kv)')
    .description(
      'print the records that have a value in an index (kv). Each record is verified, but without --confirmed a replica could omit one',
    )
    .argument('<namespace>', 'the namespace')
    .argument('<index>', 'the name of the index')
    .argument('<value...>', 'one value for each field of the index: a number, true, false, or text')
    .option('--text', 'look for text, even if a value looks like a number')
    .option('--confirmed', 'a quorum of replicas must sign that no record is missing')
    .option(
      '--limit <n>',
      'print at most this many records, and a cursor for the rest',
      integer(1, Number.MAX_SAFE_INTEGER),
    )
    .option('--cursor <cursor>', 'continue an earlier lookup, at the cursor that it printed')
    .handle((context, namespace: string, index: string, texts: string[], options: FindOptions) =>
      withReadOnlyLog(context, (log) => printFound(context, kvOf(log, namespace, options), index, texts, options)),
    )
}

async function printFound(
  { output }: Context,
  kv: Kv,
  index: string,
  texts: string[],
  options: FindOptions,
): Promise<void> {
  const { confirmed, limit, cursor: after } = options
  const fields = (await kv.indexes()).find(({ name }) => name === index)?.fields ?? texts
  if (fields.length !== texts.length) {
    throw new UsageError(
      `Give one value for each field of the index ${index}: ${fields.join(', ')}. Quote a value with spaces.`,
    )
  }
  const values = options.text ? texts : texts.map(typed)
  let [count, cursor] = [0, '']
  for await (const found of kv.find(index, values, { confirmed, limit, after })) {
    output.result(found, `${onOneLine(found.name)} = ${onOneLine(formatValue(found.value))}`)
    cursor = found.cursor
    count++
  }
  if (count === limit) output.note(`To continue, repeat the command with --cursor ${cursor}`)
  if (count > 0 || after !== undefined) return
  // A file of CSV gives text, where a program would write a number.
  const isTyped = values.some((value, i) => value !== texts[i])
  if (isTyped && (await kv.findPage(index, texts, { limit: 1 })).entries.length > 0) {
    throw new UsageError(`The records have ${texts.join(' ')} as text; add --text to find them.`)
  }
  output.note('No record has this value.')
}

/** As `put` reads a value. Quotes make text of a number, as in JSON. */
function typed(text: string): FieldValue {
  if (!/^(?:-?\d+(?:\.\d+)?|true|false|".*")$/.test(text)) return text
  try {
    return (parseExactJson(text, '') as FieldValue | undefined) ?? text
  } catch (error) {
    // No record has a number that `put` refuses, such as one of 30 digits.
    if (error instanceof UsageError) return text
    throw error
  }
}

export function addIndexes(program: CliCommand): void {
  const indexes = program
    .command('indexes')
    .description('create and check the indexes by which `find` looks up records')
  const ofIndex = (name: string) =>
    indexes.command(name).argument('<namespace>', 'the namespace').argument('<index>', 'the name of the index')

  ofIndex('create')
    .summary('add an index to a kv namespace')
    .description('add an index to a kv namespace, while others write. If the command is interrupted, run it again')
    .requiredOption('--field <path>', 'a field of the records, such as email or owner.id; may be repeated', collect)
    .option('--unique', 'refuse a write that gives two records of a partition the same value')
    .option('--ignore-case', 'treat texts that differ only in letter case as equal')
    .option('--lock-out-writers', 'go on although some writers cannot read the namespace; their writes will fail')
    .handle(async (context, namespace: string, index: string, { field: fields, ...others }: CreateOptions) => {
      const again = 'Once the request is submitted, run this command again.'
      const report = await run(context, again, (operator, work) =>
        operator.createIndex(namespace, index, { fields, ...others, ...work }),
      )
      if (report.records > 0 && report.indexed === 0) {
        context.output.warn(`No record has a value in ${fields.join(' and ')}. Check the spelling and the letter case.`)
      }
      const text = `The index ${index} of ${namespace} is ready: ${report.indexed} of ${counted(report.records, 'record')} have its fields.`
      context.output.result({ namespace, index, ...report }, text)
    })

  indexes
    .command('list')
    .description('list the indexes of a namespace')
    .argument('<namespace>', 'the namespace')
    .handle(async (context, namespace: string) => {
      const all = await withReadOnlyLog(context, (log) => kvOf(log, namespace, {}).indexes())
      const rows = all.map(({ name, fields, unique, ignoreCase, ready }) => [
        onOneLine(name),
        onOneLine(fields.join(', ')),
        unique ? 'yes' : 'no',
        ignoreCase ? 'ignored' : 'counts',
        ready ? 'ready' : 'not ready',
      ])
      const head = ['index', 'fields', 'unique', 'letter case', 'state']
      context.output.result(
        { namespace, indexes: all },
        all.length === 0 ? `${namespace} has no index.` : table(head, rows),
      )
    })

  indexes
    .command('check')
    .summary('compare the indexes of a namespace with its records')
    .description(
      'compare the indexes of a namespace with its records. The exit code is 1 if a lookup could fail or be wrong',
    )
    .argument('<namespace>', 'the namespace')
    .option('--repair', 'write the missing entries, and delete the stale ones')
    .handle(check)

  ofIndex('rebuild')
    .summary('build an index again under a new key')
    .description('build an index again under a new key, which revoked readers do not have. Lookups work meanwhile')
    .handle(async (context, namespace: string, index: string) => {
      const again = `Once the request is submitted, run this command again if \`cipherlog indexes list ${namespace}\` shows ${index} twice, and otherwise \`cipherlog indexes check ${namespace} --repair\`.`
      const report = await run(context, again, (operator, work) => operator.rebuildIndex(namespace, index, work))
      context.output.result({ namespace, index, ...report }, `The index ${index} of ${namespace} has a new key.`)
    })

  ofIndex('drop')
    .description('remove an index, and delete its entries')
    .handle(async (context, namespace: string, index: string) => {
      const again = 'Once the request is submitted, run this command again to delete the entries.'
      const { stale } = await run(context, again, (operator, work) => operator.dropIndex(namespace, index, work))
      context.output.result({ namespace, index, deleted: stale }, `The index ${index} of ${namespace} is dropped.`)
    })
}

async function check(context: Context, namespace: string, { repair }: { readonly repair?: true }): Promise<void> {
  const { output } = context
  if (context.requestFile !== undefined) throw new UsageError('A check needs no signature; leave out --request.')
  const { report, all } = await withOperator(context, async (operator, log) => ({
    report: await operator.checkIndexes(namespace, { repair, ...progressOf(context) }),
    all: await log.kv(namespace).indexes(),
  }))
  const { records, missing, stale, duplicates } = report
  const notReady = all.filter(({ ready }) => !ready).map(({ name }) => name)
  const text = repair
    ? `${counted(records, 'record')} checked. Missing entries written: ${missing}. Stale entries deleted: ${stale}.`
    : `${counted(records, 'record')} checked. Missing entries: ${missing}. Stale entries, which do no harm: ${stale}.`
  output.result({ namespace, ...report, notReady }, all.length === 0 ? `${namespace} has no index.` : text)
  noteDuplicates(context, duplicates)
  if (notReady.length > 0) output.note(`Not ready: ${onOneLine(notReady.join(', '))}.`)
  if (duplicates.length === 0 && notReady.length === 0 && (repair || missing === 0)) return
  const first = duplicates.length > 0 ? 'Change or delete one record of each pair, and run' : 'Run'
  output.note(`${first} \`cipherlog indexes check ${namespace} --repair\`.`)
  throw new CommandEnded(exitCodes.refused)
}

/** @param afterRequest - what is left to do once the operators have signed. */
async function run(
  context: Context,
  afterRequest: string,
  work: (operator: Operator, options: IndexWorkOptions) => Promise<IndexReport>,
): Promise<IndexReport> {
  try {
    return await withOperator(context, (operator) => work(operator, progressOf(context)))
  } catch (error) {
    if (error instanceof CommandEnded) context.output.note(afterRequest)
    if (error instanceof CipherlogError && errorCode(error) === 'ERR_NOT_UNIQUE') {
      noteDuplicates(context, error.details['duplicates'] as readonly Duplicate[])
    }
    throw error
  }
}

const progressOf = ({ output }: Context): IndexWorkOptions => ({
  onProgress: ({ step, done }) => output.progress(`${done.toLocaleString('en')} ${step} checked …`),
})

function noteDuplicates({ output }: Context, duplicates: readonly Duplicate[]): void {
  for (const { index, partition, names } of duplicates) {
    const where = partition === undefined ? '' : ` in the partition ${JSON.stringify(partition)}`
    output.note(
      `${names.map((name) => JSON.stringify(name)).join(' and ')}${where} have the same value in ${onOneLine(index)}.`,
    )
  }
}
