/** `cipherlog files`: streams of any size in a kv namespace. A transfer takes no lock, so other commands can run meanwhile. */
import { fstatSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Attribution, Cipherlog, Files, StoredFile } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { openStream, requireWritable } from '@cipherlog/common/files'
import { longPosition, shortPosition } from '@cipherlog/common/positions'
import { formatSize } from '@cipherlog/common/units'
import { CipherlogError, counted, errorCode } from '@cipherlog/core'
import { writePrivateFile } from '../../export/private-file.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withLog, withReadOnlyLog } from '../../session/session.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import type { Output } from '../../terminal/output.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import {
  confirmErasure,
  inPartition,
  requireHistory,
  waitForErasure,
  withErasureOptions,
  type ErasureOptions,
} from './erase.ts'
import { attributionOf, withAttribution } from './attribution.ts'
import { scopeOf, withoutPartition, withPartition, type PartitionOptions } from './partition.ts'
import { subjectAndExpiryOf, withRemovals, type ReplacingOptions } from './replacing.ts'

interface PutOptions extends PartitionOptions, ReplacingOptions, Attribution {
  readonly ifPosition?: string
}

interface GetOptions extends PartitionOptions {
  readonly out?: string
  readonly confirmed?: true
}

interface ListOptions extends PartitionOptions {
  readonly prefix?: string
  readonly confirmed?: true
}

export function addFiles(program: CliCommand): void {
  const files = program.command('files').description('store and read files of any size (kv)')
  const ofNamespace = (command: string) => files.command(command).argument('<namespace>', 'the namespace')
  const ofName = (command: string) => withPartition(ofNamespace(command)).argument('<name>', 'the name of the file')

  const putFile = ofName('put')
    .description('encrypt and store a file, whole or not at all')
    .argument('<file>', 'the path of the file; - reads standard input')
    .option('--subject <subject>', 'the person or thing that the file is about, for `cipherlog erase --subject`')
    .option('--expires-in <duration>', 'let the file expire this long after the start of the upload, such as 30d')
    .option('--if-absent', 'write only if the name has no file')
    .option('--if-position <position>', 'write only if the newest file is the one at this position')
  withAttribution(withRemovals(putFile)).handle(put)

  withoutPartition(ofName('get'))
    .description('verify and decrypt a file')
    .option('--out <file>', 'write a new file, which appears only if it is whole; default: standard output')
    .option('--confirmed', 'a quorum of replicas must sign that the file is the newest, or that there is none')
    .onClosedPipe('stop')
    .handle(get)

  withoutPartition(withPartition(ofNamespace('list')))
    .description('print the size, position and name of each file')
    .option('--prefix <text>', 'only names that begin with this text')
    .option('--confirmed', 'a quorum of replicas must sign that the list is complete')
    .onClosedPipe('stop')
    .handle((context, namespace: string, options: ListOptions) =>
      withReadOnlyLog(context, async (log) => {
        const { prefix, confirmed } = options
        for await (const file of filesOf(log, namespace, options).list({ prefix, confirmed })) {
          const line = `${formatSize(file.size).padStart(8)}  ${shortPosition(file.position)}  ${onOneLine(file.name)}`
          context.output.result(file, line)
        }
      }),
    )

  withAttribution(withoutPartition(ofName('delete')))
    .description('delete a file; retention then frees its space')
    .handle(async (context, namespace: string, name: string, options: PartitionOptions & Attribution) => {
      const wasStored = await withLog(context, (log) =>
        filesOf(log, namespace, options).delete(name, attributionOf(options)),
      )
      context.output.result({ wasStored }, wasStored ? 'deleted' : noFile(namespace, name))
    })

  withErasureOptions(withoutPartition(ofName('erase')))
    .description('permanently erase every file that a name ever had')
    .handle(async (context, namespace: string, name: string, options: ErasureOptions) => {
      await confirmErasure(context, `the file ${name} in ${namespace}`, options.yes)
      await withLog(context, async (log) => {
        const handle = filesOf(log, namespace, options)
        const wasStored = await handle.get(name).then((file) => file !== undefined, evenIfUnreadable)
        const positions = (await handle.erase(name)).map(({ position }) => position)
        const missed = `No file was ever stored under ${name} in ${namespace}${inPartition(options)}`
        if (!wasStored)
          await requireHistory(log, [{ namespace, partition: options.partition, file: name }], options, missed)
        await waitForErasure(context, log, positions, options.timeout, { wasStored })
      })
    })

  ofNamespace('sweep')
    .description('delete the parts of killed uploads, as `files put` does')
    .handle(async (context, namespace: string) => {
      const uploads = await withLog(context, (log) => log.files(namespace).sweep())
      context.output.result({ uploads }, `Deleted the parts of ${counted(uploads, 'upload')}.`)
    })
}

async function put(
  context: Context,
  namespace: string,
  name: string,
  path: string,
  options: PutOptions,
): Promise<void> {
  const { ifAbsent, ifPosition } = options
  if (ifPosition !== undefined && ifAbsent) throw new UsageError('Give --if-position or --if-absent, not both.')
  // Node reads a folder on standard input as an empty stream.
  const stats = path !== '-' ? await stat(path) : context.stdin === process.stdin ? fstatSync(0) : undefined
  if (stats?.isDirectory() === true)
    throw new UsageError(`${path === '-' ? 'Standard input' : path} is a folder. Pack it into one file first.`)
  const { fileBytesMax } = await import('@cipherlog/value/file-manifest')
  if (stats?.isFile() === true && stats.size > fileBytesMax)
    throw new UsageError(`The file has ${stats.size} bytes, and the limit is ${fileBytesMax}. Divide it first.`)
  await withReadOnlyLog(context, async (log) => {
    const files = filesOf(log, namespace, options)
    // To the SDK, `ifPosition: undefined` is a condition too.
    const condition = ifPosition === undefined ? { ifAbsent } : { ifPosition: await longPosition(log, ifPosition) }
    const source = path === '-' ? (context.stdin as Readable) : await openStream(path)
    const onProgress = showBytes(context.output, stats?.isFile() === true ? stats.size : undefined)
    const { position, size, sha256 } = await files
      .put(name, source, {
        ...subjectAndExpiryOf(options),
        ...attributionOf(options),
        ...condition,
        onProgress,
        signal: context.stopSignal(),
      })
      // After a failure, a pipe that stays silent would keep the process alive.
      .finally(() => source.destroy())
    context.output.result({ position, size, sha256 }, `${formatSize(size)} stored at ${shortPosition(position)}`)
  })
}

async function get(context: Context, namespace: string, name: string, options: GetOptions): Promise<void> {
  const { output, stdout } = context
  const { out, confirmed } = options
  if (out !== undefined) await requireWritable(out)
  else if (output.json) throw new UsageError('The bytes of a file are not JSON. With --json, give --out.')
  else if (stdout.isTTY === true)
    throw new UsageError('A file is not printed on a terminal. Give --out, or use a pipe.')
  await withReadOnlyLog(context, async (log) => {
    const file = await filesOf(log, namespace, options).get(name, { confirmed })
    if (file === undefined) throw new CipherlogError('ERR_NOT_FOUND', noFile(namespace, name))
    if (out === undefined) return pipeline(withProgress(output, file), stdout, { end: false })
    await writePrivateFile(out, withProgress(output, file, context.stopSignal()))
    output.result({ ...file, file: out }, `${formatSize(file.size)} written to ${out}`)
  })
}

async function* withProgress(output: Output, file: StoredFile, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
  const show = showBytes(output, file.size)
  let bytes = 0
  for await (const chunk of file.stream({ signal })) {
    yield chunk
    show((bytes += chunk.length))
  }
  output.progress(undefined)
}

/** @param total - undefined for a pipe. */
function showBytes(output: Output, total: number | undefined): (bytes: number) => void {
  if (total === undefined) return (bytes) => output.progress(formatSize(bytes))
  const show = showSteps(output)
  return (bytes) => show({ step: 'MB', done: Math.ceil(bytes / 1e6), total: Math.ceil(total / 1e6) })
}

function filesOf(log: Cipherlog, namespace: string, options: PartitionOptions): Files {
  return log.files(namespace, scopeOf(options))
}

function noFile(namespace: string, name: string): string {
  return `No file is stored under ${name} in ${namespace}.`
}

/** A faulty writer must not keep a file from being erased. */
function evenIfUnreadable(error: unknown): true {
  if (/^ERR_(VERIFY_FILE|VERIFY_NAME|OPEN_FAILED|KEY_MISSING|DECODE_)/.test(errorCode(error) ?? '')) return true
  throw error
}
