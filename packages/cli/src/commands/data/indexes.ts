/** `cipherlog indexes`: creates and checks the indexes by which records are found. */
import { exitCodes } from '@cipherlog/common/exit-codes'
import { CipherlogError, counted, errorCode, toHex } from '@cipherlog/core'
import type { Duplicate, IndexReport, IndexWorkOptions, Operator } from '@cipherlog/operator'
import { collect } from '../../arguments/arguments.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import { table } from '../../terminal/table.ts'
import { kvOf } from './partition.ts'

interface CreateOptions {
  readonly field: readonly string[]
  readonly unique?: true
  readonly ignoreCase?: true
  readonly lockOutWriters?: true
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
      if (report.wasReady) {
        return context.output.result(
          { namespace, index, ...report },
          `The index ${index} of ${namespace} is ready already, so nothing was changed.`,
        )
      }
      const text = `The index ${index} of ${namespace} is ready: ${report.indexed} of ${counted(report.records, 'record')} have its fields.`
      context.output.result({ namespace, index, ...report }, text)
    })

  indexes
    .command('list')
    .description('list the indexes of a namespace')
    .argument('<namespace>', 'the namespace')
    .onClosedPipe('stop')
    .handle(async (context, namespace: string) => {
      const { exposedIndexCount } = await import('@cipherlog/registry/access')
      const all = await withReadOnlyLog(context, async (log) => {
        const listed = await kvOf(log, namespace, {}).indexes()
        const count = exposedIndexCount(log.view.current.registry, namespace)
        return listed.map((index, i) => (i < count ? { ...index, exposed: true } : index))
      })
      const rows = all.map(({ name, fields, unique, ignoreCase, ready, ...others }) => [
        onOneLine(name),
        onOneLine(fields.join(', ')),
        unique ? 'yes' : 'no',
        ignoreCase ? 'ignored' : 'counts',
        `${ready ? 'ready' : 'not ready'}${'exposed' in others ? ', exposed' : ''}`,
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
    .onClosedPipe('finish')
    .handle(check)

  ofIndex('rebuild')
    .summary('build an index again under a new key')
    .description('build an index again under a new key, which revoked readers do not have. Lookups work meanwhile')
    .handle(async (context, namespace: string, index: string) => {
      const again = `Once the request is submitted, run this command again if \`cipherlog indexes list ${namespace}\` shows ${index} twice, and otherwise \`cipherlog indexes check ${namespace} --repair\`.`
      const report = await run(context, again, (operator, work) => operator.rebuildIndex(namespace, index, work))
      context.output.result(
        { namespace, index, ...report },
        `The index ${index} of ${namespace} has a new key.${lostText(report)}`,
      )
    })

  ofIndex('drop')
    .description('remove an index, and delete its entries')
    .handle(async (context, namespace: string, index: string) => {
      const again = 'Once the request is submitted, run this command again to delete the entries.'
      const { stale, lost } = await run(context, again, (operator, work) => operator.dropIndex(namespace, index, work))
      context.output.result(
        { namespace, index, deleted: stale, lost },
        `The index ${index} of ${namespace} is dropped.${lostText({ lost })}`,
      )
    })
}

const lostText = ({ lost }: { readonly lost?: number | undefined }): string =>
  lost === undefined ? '' : ` Lost entries, which cannot be deleted: ${lost}.`

async function check(context: Context, namespace: string, { repair }: { readonly repair?: true }): Promise<void> {
  const { output } = context
  const { report, all } = await withOperator(context, async (operator, log) => ({
    report: await operator.checkIndexes(namespace, { repair, ...progressOf(context) }),
    all: await log.kv(namespace).indexes(),
  }))
  const { records, missing, stale, duplicates, indexes = [], replacedBy } = report
  const notReady = all.filter(({ ready }) => !ready).map(({ name }) => name)
  const text = repair
    ? `${counted(records, 'record')} checked. Missing entries written: ${missing}. Stale entries deleted: ${stale}.`
    : `${counted(records, 'record')} checked. Missing entries: ${missing}. Stale entries, which do no harm: ${stale}.`
  const counts = indexes.map(({ name, records: count }) => `Records in the index ${onOneLine(name)}: ${count}.`)
  output.result(
    { namespace, ...report, notReady },
    all.length === 0 ? `${namespace} has no index.` : [text + lostText(report), ...counts].join('\n'),
  )
  for (const { name } of indexes.filter((each) => each.records === 0 && records > 0))
    output.warn(
      `No record has the fields of the index ${onOneLine(name)}, so it finds and forbids nothing. Have they moved?`,
    )
  if (replacedBy !== undefined) {
    output.warn(
      `Client ${toHex(replacedBy)} ${repair ? 'had' : 'has'} replaced the definitions of the indexes. Revoke it. Writers of version 0.2.0 followed such definitions, and may have shown it other fields.`,
    )
  }
  noteDuplicates(context, duplicates)
  if (notReady.length > 0) output.note(`Not ready: ${onOneLine(notReady.join(', '))}.`)
  if (duplicates.length === 0 && notReady.length === 0 && (repair || (missing === 0 && replacedBy === undefined)))
    return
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
