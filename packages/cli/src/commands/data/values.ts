/** `cipherlog put | get | delete | append | count`: sealed values by name, and sealed records in order. */
import type { Attribution, Cipherlog, NameWriteOptions, Read, SubjectOptions, Value } from '@cipherlog/client'
import { toExactJson } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import { requireWritable } from '@cipherlog/common/files'
import { longPosition, shortPosition } from '@cipherlog/common/positions'
import { CipherlogError, counted, toHex } from '@cipherlog/core'
import { collect, integer, oneOf } from '../../arguments/arguments.ts'
import { writePrivateFile } from '../../export/private-file.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import { hasAttributes } from '../../export/exported-fields.ts'
import { withLog } from '../../session/session.ts'
import { readValue, type ValueForm } from '../../arguments/value-input.ts'
import { runImport } from '../../import/import-run.ts'
import { readRecords } from '../../import/record-lines.ts'
import { checkSubjectPlan } from '../../import/record-subject.ts'
import { attributionLabels, attributionOf, withAttribution } from './attribution.ts'
import { addLists } from './list.ts'
import {
  appendLogOf,
  kvOf,
  scopeOf,
  withoutPartition,
  withPartition,
  withPartitionAndTags,
  type PartitionOptions,
  type TagOptions,
} from './partition.ts'
import { readReplaced, subjectAndExpiryOf, withoutSubject, withRemovals, type ReplacingOptions } from './replacing.ts'
import {
  howToVerify,
  keyOf,
  requireReceiptFiles,
  saveReceipt,
  withIdempotencyKey,
  write,
  type WriteOptions,
} from './write-receipt.ts'

interface ValueOptions extends WriteOptions, ValueForm, Attribution {
  readonly subject?: string
}

interface ConditionOptions extends PartitionOptions {
  readonly ifPosition?: string
  readonly ifAbsent?: boolean
}

interface AppendOptions extends ValueOptions, TagOptions, Pick<ReplacingOptions, 'withoutSubject'> {
  readonly lines?: string
  readonly fromLine?: number
  readonly keyField?: readonly string[]
  readonly subjectField?: string
}

interface GetOptions extends PartitionOptions, Pick<WriteOptions, 'receipt'> {
  readonly out?: string
  readonly at?: string
  readonly replicas?: 'one' | 'quorum' | 'all'
  readonly confirmed?: true
  readonly early?: true
}

const valueHelp = 'JSON or text; @file reads a file, - reads standard input'

interface PutOptions extends ValueOptions, ConditionOptions, ReplacingOptions {}

async function count(context: Context, namespace: string, options: PartitionOptions & WriteOptions): Promise<void> {
  const { output } = context
  await requireReceiptFiles(options)
  const { receipt, ...found } = await withLog(context, (log) => appendLogOf(log, namespace, options).count())
  const files = options.receipt === undefined ? undefined : await saveReceipt(options.receipt, receipt)
  const since = `${found.number - 1} since rules 8; earlier records have no numbers`
  output.result({ ...found, ...files }, found.count === undefined ? since : String(found.count))
  if (options.partition === undefined) output.note('This counts only the records that have no partition.')
  if (files !== undefined) output.note(howToVerify(files.receipt, found.command))
}

export function addValues(program: CliCommand): void {
  const put = withIfPosition(
    withWriteOptions(program.command('put').description('encrypt and store a value under a name (kv)')),
  )
    .option('--if-absent', 'write only if the name has no value')
    .option('--expires-in <duration>', 'let the value expire after this time, such as 15m; servers see the expiry')
  withRemovals(put)
    .argument('<namespace>', 'the namespace')
    .argument('<name>', 'the name of the value')
    .argument('<value>', valueHelp)
    .handle(async (context, namespace: string, name: string, value: string, options: PutOptions) => {
      const given = await readValue(value, options, context)
      await write(context, options, async (log) => {
        const kv = kvOf(log, namespace, options)
        const condition = await withLongPosition(log, optionsOfName(options))
        await readReplaced(log, kv, name, options)
        return kv.put(name, given.value, { ...condition, ...subjectAndExpiryOf(options) })
      }).catch((error: unknown) => {
        throw options.ifAbsent === true ? asAlreadyExists(error, name, namespace) : error
      })
      context.output.note(given.taken)
    })

  withoutSubject(
    withPartitionAndTags(withWriteOptions(program.command('append')), 'a tag by which readers find the record'),
  )
    .description('encrypt and append a record (log)')
    .argument('<namespace>', 'the namespace')
    .argument('[value]', valueHelp)
    .option('--lines <file>', 'append one record for each line of a file, or of standard input (-)')
    .option('--from-line <n>', 'with --lines: start at this line', integer(1, Number.MAX_SAFE_INTEGER))
    .option(
      '--key-field <name>',
      'with --lines: a field that identifies each record, such as id; records that were appended in the last eight days are skipped; may be repeated',
      collect,
    )
    .option('--subject-field <name>', 'with --lines: the field that holds the subject of each record')
    .handle(async (context, namespace: string, value: string | undefined, options: AppendOptions) => {
      const { lines, fromLine, keyField } = options
      if (lines !== undefined) {
        if (value !== undefined) throw new UsageError('Give a value or --lines, not both.')
        if (options.receipt !== undefined || options.bytes === true)
          throw new UsageError('--lines cannot be combined with --bytes or --receipt.')
        if (options.idempotencyKey !== undefined)
          throw new UsageError(
            '--idempotency-key identifies a single record. With --lines, name the field that identifies each one: --key-field id.',
          )
        await appendLines(context, namespace, lines, options)
        return
      }
      if (value === undefined) throw new UsageError('Give a value, or --lines with a file. See --help.')
      if (fromLine !== undefined || keyField !== undefined)
        throw new UsageError('--from-line and --key-field require --lines.')
      if (options.subjectField !== undefined) throw new UsageError('--subject-field requires --lines.')
      const given = await readValue(value, options, context)
      await write(context, options, (log) =>
        appendLogOf(log, namespace, options).append(given.value, {
          ...keyOf(options),
          ...attributionOf(options),
          subject: subjectAndExpiryOf(options).subject,
          tags: options.tag,
        }),
      )
      context.output.note(given.taken)
    })

  withoutPartition(withPartition(program.command('count')))
    .description('print the proven number of records in a partition, including erased ones (log)')
    .argument('<namespace>', 'the namespace')
    .option('--receipt <file>', 'write the receipt of the number to this file, and its bundle to FILE.bundle')
    .onClosedPipe('finish')
    .handle(count)

  interface DeleteOptions extends WriteOptions, ConditionOptions, Pick<ValueOptions, 'subject' | 'by' | 'reason'> {}
  withoutPartition(withIfPosition(withAttribution(withIdempotencyKey(program.command('delete')))))
    .description('delete a name, but keep its history (kv)')
    .argument('<namespace>', 'the namespace')
    .argument('<name>', 'the name of the value')
    .option('--subject <subject>', 'the person or thing that the name is about, for `cipherlog erase --subject`')
    .option('--receipt <file>', 'wait for the receipt, and write it to this file and its bundle to FILE.bundle')
    .handle(async (context, namespace: string, name: string, options: DeleteOptions) => {
      const nameOptions = { ...optionsOfName(options), ...subjectOf(options) }
      await write(context, options, async (log) =>
        kvOf(log, namespace, options).delete(name, await withLongPosition(log, nameOptions)),
      )
    })

  withoutPartition(withPartition(program.command('get')))
    .summary('print the newest value of a name (kv)')
    .description('verify, decrypt and print the newest value of a name (kv). The exit code is 1 if it has none')
    .argument('<namespace>', 'the namespace')
    .argument('<name>', 'the name of the value')
    .option('--out <file>', 'write the value to a new file; bytes and text are written unchanged')
    .option('--at <position>', 'print the value that the name had at this position, such as 17.0')
    .option('--receipt <file>', 'write the receipt of the value to this file, and its bundle to FILE.bundle')
    .option('--confirmed', 'a quorum of replicas must sign that the value is the newest, or that there is none')
    .option('--early', 'accept a new value that a quorum of replicas signs, even if no checkpoint covers it yet')
    .option('--replicas <one|quorum|all>', 'how many replicas are asked for the newest value', (text) =>
      oneOf(text, ['one', 'quorum', 'all'], 'number of replicas'),
    )
    .onClosedPipe('stop')
    .handle(async (context, namespace: string, name: string, options: GetOptions) => {
      const { out, at, replicas, confirmed } = options
      if (at !== undefined && replicas !== undefined)
        throw new UsageError('--replicas applies to the newest value, and cannot be combined with --at.')
      if (confirmed && at !== undefined)
        throw new UsageError('--confirmed applies to the newest value, and cannot be combined with --at.')
      if (confirmed && replicas === 'one') throw new UsageError('--confirmed needs a quorum; leave out --replicas one.')
      if (out !== undefined) await requireWritable(out)
      await requireReceiptFiles(options)
      const { read, saved } = await withLog(context, async (log) => {
        const read = await kvOf(log, namespace, options).get(name, {
          at: await longPosition(log, at),
          replicas,
          confirmed,
          early: options.early && 'quorum',
        })
        const file = options.receipt
        return { read, saved: read && file !== undefined ? await saveReceipt(file, await read.receipt()) : undefined }
      })
      if (read === undefined) {
        const when = at === undefined ? 'is' : `was, at ${at},`
        throw new CipherlogError('ERR_NOT_FOUND', `Nothing ${when} stored under ${name} in ${namespace}.`)
      }
      if (out === undefined) {
        context.output.result({ ...read, ...saved }, formatValue(read.value))
      } else {
        const { value, ...provenRead } = read
        await writePrivateFile(out, [fileContent(value)])
        context.output.result({ ...provenRead, ...saved, file: out }, out)
      }
      context.output.note(provenance(read))
      if (saved !== undefined) context.output.note(howToVerify(saved.receipt, read.command))
    })
  addLists(program)
}

/** The log has one verdict for every failed condition. Only the caller knows that the condition was `--if-absent`. */
function asAlreadyExists(cause: unknown, name: string, namespace: string): unknown {
  if (!(cause instanceof CipherlogError) || cause.code !== 'ERR_REJECTED_CHANGED') return cause
  const message = `${name} already exists in ${namespace}, so nothing was written. Leave out --if-absent to replace its value.`
  return new CipherlogError(cause.code, message, { cause, details: cause.details })
}

function withIfPosition(command: CliCommand): CliCommand {
  return withPartition(command).option(
    '--if-position <position>',
    'write only if the newest value is the one at this position, which `get` prints',
  )
}

/** Options that were not given are left out: to the SDK, `ifPosition: undefined` is a condition too. */
function optionsOfName(options: WriteOptions & ConditionOptions & Attribution): NameWriteOptions {
  const { ifPosition, ifAbsent } = options
  if (ifPosition !== undefined && ifAbsent === true)
    throw new UsageError('Give --if-position or --if-absent, not both.')
  return {
    ...keyOf(options),
    ...attributionOf(options),
    ...(ifPosition === undefined ? {} : { ifPosition }),
    ...(ifAbsent === undefined ? {} : { ifAbsent }),
  }
}

/** Expands a short `--if-position`. */
async function withLongPosition<T extends NameWriteOptions>(log: Cipherlog, write: T): Promise<T> {
  return write.ifPosition === undefined ? write : { ...write, ifPosition: await longPosition(log, write.ifPosition) }
}

const subjectOf = ({ subject }: Pick<ValueOptions, 'subject'>): SubjectOptions =>
  subject === undefined ? {} : { subject }

function withWriteOptions(command: CliCommand): CliCommand {
  return withAttribution(withIdempotencyKey(command))
    .option('--subject <subject>', 'the person or thing that the value is about, for `cipherlog erase --subject`')
    .option('--text', 'store the value as text, even if it looks like JSON')
    .option('--bytes', 'store a file or standard input as bytes, unchanged')
    .option('--receipt <file>', 'wait for the receipt, and write it to this file and its bundle to FILE.bundle')
}

/** Contents of a file from which the same value can be sealed again. */
function fileContent(value: Value): Uint8Array | string {
  return value instanceof Uint8Array || typeof value === 'string' ? value : toExactJson(value)
}

function provenance(read: Read): string {
  const { position, client, treeSize, newest } = read
  const said = attributionLabels(read).map(onOneLine).join(', ')
  const confirmed = newest === 'confirmed' ? ' A quorum has confirmed that it is the newest.' : ''
  const proof = treeSize === 0 ? 'signed by a quorum of replicas' : `proven by a checkpoint of ${treeSize} leaves`
  return `Written at ${shortPosition(position)} by ${toHex(client)}, ${proof}.${confirmed}${said && ` That client says: ${said}.`}`
}

/** `append --lines`. @param source - a file, or `-` for standard input. */
async function appendLines(context: Context, namespace: string, source: string, options: AppendOptions): Promise<void> {
  const { output } = context
  checkSubjectPlan(options)
  let isJson = false
  const { written, duplicates, last } = await runImport(context, {
    namespace,
    source,
    unit: 'line',
    first: options.fromLine,
    async *read(chunks, name) {
      for await (const records of readRecords(chunks, name, options)) {
        const attributed = records.find(({ value }) => hasAttributes(value))
        if (attributed !== undefined) {
          throw new UsageError(
            `${name}, line ${attributed.number} has a field such as cipherlog.subjectId or cipherlog.partition. --lines would store it as data, so erasures would miss the record. Use \`cipherlog import\`, which applies it.`,
          )
        }
        yield records
      }
    },
    write: (log, record, keyed) => {
      isJson = record.isJson
      return log.log(namespace, scopeOf(options)).append(record.value, {
        ...keyed,
        ...attributionOf(options),
        subject: options.withoutSubject && null,
        ...record.about,
        tags: options.tag,
      })
    },
  })
  output.result(
    { records: written, duplicates, last },
    `${counted(written, 'record')} applied${last === undefined ? '' : `, the last at ${shortPosition(last)}`}`,
  )
  if (duplicates > 0) output.note(`${duplicates} were already on the log, and were skipped.`)
  if (written > 0) output.note(`Sealed as ${isJson ? 'JSON' : 'text'}, one record per line.`)
}
