/**
 * Imports a file or standard input, in one process, and resumes after an interruption.
 *
 * Each record of a file has an idempotency key, derived from its fields or its number in the file. So a record that a
 * killed process wrote without saving its progress is not written again.
 */
import { createHash, randomUUID } from 'node:crypto'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import { addAbortSignal, Readable } from 'node:stream'
import type { Cipherlog, Done } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { openStream } from '@cipherlog/common/files'
import { CipherlogError, counted, errorCode, PolicyError } from '@cipherlog/core'
import type { Context } from '../session/context.ts'
import { progressBar } from '../terminal/progress-bar.ts'
import { withLog } from '../session/session.ts'
import { FailedWrites } from './failed-writes.ts'
import { importRecords, type ImportOutcome, type ImportRecord } from './import-records.ts'
import { emptyChain, ImportStateFile, lastRestoreOf, type ImportState } from './import-state.ts'
import { hashed } from './text-pieces.ts'
import { digestOf, WrittenLater } from './written-later.ts'

export interface SourceRecord extends ImportRecord {
  /** Its location in the source, such as `line 7`. */
  readonly location: string
  readonly text: string
  /** A hash over the texts of all records up to this one. */
  readonly chain: string
  /** Idempotency key of its own fields. */
  readonly key: string | undefined
}

export interface Import<R extends SourceRecord> {
  readonly namespace: string
  /** A file, or `-` for standard input. */
  readonly source: string
  /** The unit in which records are numbered. */
  readonly unit: 'line' | 'record'
  /** Number of the first record to take. */
  readonly first?: number | undefined
  /** Names this import in the idempotency keys of records that have none. By default each import has a name of its own. */
  readonly id?: string | undefined
  /** Without `id`, the import of a file is named after its bytes, and a repetition is refused. With it, other content is. */
  readonly countsOnce?: boolean | undefined
  /** The options that give types to fields, or check them. An import resumes only with the same ones. */
  readonly types?: string | undefined
  /** @param name - the name of the source, for errors. */
  readonly read: (chunks: AsyncIterable<Uint8Array | string>, name: string) => AsyncIterable<readonly R[]>
  /**
   * Called before the first record is written.
   * @param count - the number of records; undefined for standard input.
   * @returns the number of records that are queued at once, if it is less than a bundle takes.
   */
  readonly begin?: (log: Cipherlog, count: number | undefined, proofThreads: number) => Promise<number | undefined>
  readonly write: (
    log: Cipherlog,
    record: R,
    options: { readonly idempotencyKey?: string | undefined },
  ) => Promise<Done>
}

/** Saving waits for the disk. After a kill, the writes since the last save are repeated, to no effect. */
const saveEveryMs = 250
/** A thread takes as long to start as this many amounts take to prove. */
const recordsPerThreadMin = 16
/** One session cannot carry the proofs of more threads. */
const proofThreadsMax = 16

/** @throws CipherlogError if not all records are on the log. The message says which are, and how to continue. */
export async function runImport<R extends SourceRecord>(
  context: Context,
  { namespace, source, unit, first: given, id, countsOnce, types, read, begin, write }: Import<R>,
): Promise<ImportOutcome<R>> {
  const { output, stdin, directory } = context
  const fromStdin = source === '-'
  const name = fromStdin ? 'Standard input' : source
  const bindsName = countsOnce === true && id !== undefined
  // The content must be known before the first amount is added.
  const held = fromStdin && bindsName ? await (stdin as Readable).toArray() : undefined
  const open = async (): Promise<Readable> =>
    held ? Readable.from(held) : fromStdin ? (stdin as Readable) : openStream(source)

  // Lines and records count differently, so progress in one says nothing about the other.
  const names = [namespace, resolve(source), ...(unit === 'line' ? [] : [unit])]
  const stateFile = fromStdin ? undefined : new ImportStateFile(directory, ...names)
  const earlier = await stateFile?.read()
  const hasOtherTypes = earlier !== undefined && earlier.types !== types
  if (hasOtherTypes) {
    const problem = `The import of ${name} began with ${earlier.types ?? 'neither --number-field nor --date-field nor --schema'}, so its earlier records may have other types.`
    if (given === undefined)
      throw new UsageError(`${problem} Resume it as it began, or write all records again with --from-${unit} 1.`)
    output.warn(problem)
  }
  const before = given === undefined ? earlier : undefined
  // A file is first read to its end, so that a fault in line 90,000 is reported before line 1 is sent.
  const file = fromStdin && !held ? undefined : await open()
  const hash = file && countsOnce === true && (id ?? earlier) === undefined ? createHash('sha256') : undefined
  const checked =
    file &&
    (await checkRecords(read(hash ? hashed(file, hash) : file, name), name, unit, before).finally(() => file.destroy()))
  const { count, later = new Map<number, string>(), gone = 0 } = checked ?? {}
  const content = bindsName ? checked?.content : undefined
  const failures = new FailedWrites(earlier?.suspect)

  let state: ImportState = {
    file: resolve(source),
    namespace,
    // With other types, the log would refuse the records as changed repetitions.
    id: id ?? (hasOtherTypes ? undefined : earlier?.id) ?? randomUUID(),
    types,
    line: before?.line ?? 0,
    chain: before?.chain ?? emptyChain,
    later: [...later.keys()],
    laterDigests: [...later.values()],
    content,
  }
  const save = (): Promise<void> | undefined =>
    stateFile?.save({ ...state, ...(failures.suspect.size > 0 && { suspect: [...failures.suspect] }) })
  const first = given ?? (before?.line ?? 0) + 1
  const began = performance.now()
  let [done, savedAt, isNoted] = [0, began, false]

  const signal = context.stopSignal()
  async function* records(): AsyncGenerator<R[]> {
    for await (const group of read(addAbortSignal(signal, await open()), name)) {
      const skipped = group.findLast(({ number }) => number < first)
      if (skipped !== undefined) state = { ...state, line: skipped.number, chain: skipped.chain }
      // The import's name has to outlive a process that is killed.
      if (!isNoted) await save()
      isNoted = true
      yield group.filter(({ number }) => number >= first && !later.has(number))
    }
  }
  async function* keysUnder(each: string): AsyncGenerator<string[]> {
    for await (const group of read(addAbortSignal(signal, await open()), name))
      yield group.map((one) => keyOf(each, one))
  }
  const threadsNeeded = Math.floor((count ?? Infinity) / recordsPerThreadMin)
  const proofThreads = Math.min(availableParallelism(), proofThreadsMax, threadsNeeded)
  const writeAll = async (log: Cipherlog): Promise<ImportOutcome<R>> => {
    const isNamed = (id !== undefined || !fromStdin) && takesKeys(log)
    state = { ...state, restore: await lastRestoreOf(log) }
    if (before !== undefined && before.restore !== state.restore && before.line + before.later.length > 0)
      throw restoredSince(before, name, unit, isNamed)
    if (before !== undefined && before.line > 0)
      output.note(`Resuming after ${unit} ${before.line}, where an import of ${name} stopped.`)
    if (gone > 0)
      output.warn(
        `${name} no longer has ${counted(gone, 'record')} that the import wrote. The log keeps what was written.`,
      )
    const togetherMax = await begin?.(log, count, proofThreads)
    if (hash !== undefined && isNamed) {
      const { Counter } = await import('@cipherlog/client/counter')
      state = { ...state, id: await Counter.nameOfImport(log.counter(namespace), hash.digest(), keysUnder) }
    }
    if (id !== undefined && !isNamed) {
      throw new UsageError(
        '--idempotency-key needs a name key, without which a repeated import would write twice. Get that key from an operator, or leave the option out.',
      )
    }
    const continues = (given ?? 1) > 1 || (before?.id === id && (before?.content ?? content) === content)
    const end = content === undefined ? undefined : await beginNamed(log, namespace, { name: id!, content, continues })
    const imported = await importRecords(records(), {
      signal,
      togetherMax,
      write: (record) =>
        write(log, record, {
          idempotencyKey: record.key ?? (isNamed ? keyOf(state.id, record) : undefined),
        }).catch((error: unknown) => failures.skip(error)),
      onWritten: async ({ number, chain, text }, afterFailure) => {
        state = afterFailure
          ? { ...state, later: [...state.later, number], laterDigests: [...state.laterDigests!, digestOf(text)] }
          : { ...state, line: number, chain }
        const now = performance.now()
        output.progress(count === undefined ? `${++done} records` : progressBar(++done, count, now - began))
        if (now < savedAt + saveEveryMs) return
        savedAt = now
        await save()
      },
    })
    const complete = imported.failed === undefined && !imported.interrupted
    if (complete) await end?.()
    // A killed run may have sent more than this one has.
    if (!failures.isUncertain && earlier?.content === undefined) state = { ...state, content: undefined }
    const hasNoTrace = (earlier ?? content) === undefined && imported.written + imported.duplicates === 0
    await (complete || (hasNoTrace && !failures.isUncertain) ? stateFile?.remove() : save())
    return imported
  }
  const outcome = await withLog(context, writeAll, { proofThreads })
  output.progress(undefined)
  failures.warn(output)
  if (outcome.failed !== undefined || outcome.interrupted) {
    if (failures.suspect.size > 0) output.warn(failures.toCheck())
    throw stopped(outcome, state, name, unit, fromStdin)
  }
  failures.requireNoSuspect(outcome.written)
  if (hash !== undefined && outcome.written === 0 && outcome.duplicates > 0) {
    throw new CipherlogError(
      'ERR_REJECTED_REPEATED',
      `A file with the bytes of ${name} was imported in the last eight days, so nothing was added. If these are new records, give --idempotency-key.`,
    )
  }
  return outcome
}

async function beginNamed(
  log: Cipherlog,
  namespace: string,
  named: { name: string; content: string; continues: boolean },
): Promise<() => Promise<void>> {
  const { Counter } = await import('@cipherlog/client/counter')
  return Counter.beginImport(log.counter(namespace), named)
}

const keyOf = (id: string, { chain }: SourceRecord): string => `${id} ${chain}`

/** Without a name key, records cannot have idempotency keys. */
const takesKeys = ({ keyring, cluster }: Cipherlog): boolean => keyring.nameKey(cluster) !== undefined

/**
 * @returns the number of records that are not written yet, those that were written after a failed one, and the hash over all.
 * @throws UsageError on the first one that cannot be sealed.
 */
async function checkRecords(
  records: AsyncIterable<readonly SourceRecord[]>,
  name: string,
  unit: string,
  before: ImportState | undefined,
): Promise<{ readonly count: number; readonly content: string | undefined } & ReturnType<WrittenLater['finish']>> {
  const written = new WrittenLater(before)
  let [count, seen] = [0, before === undefined || before.line === 0]
  let content: string | undefined
  for await (const group of records) {
    for (const record of group) {
      content = record.chain
      if (record.number === before?.line) seen = record.chain === before.chain
      if (record.number <= (before?.line ?? 0)) continue
      count++
      written.see(record)
    }
  }
  const { later, gone } = written.finish()
  if (seen) return { count: count - later.size, content, later, gone }
  throw new UsageError(
    `${name} has changed since its import stopped after ${unit} ${before!.line}, or the options differ; give --from-${unit} to say where to begin.`,
  )
}

/** The state has no positions, and with many logs a restore can remove any of the records. So the user has to choose. */
function restoredSince({ line }: ImportState, name: string, unit: string, isNamed: boolean): PolicyError {
  const kept = isNamed
    ? 'records that the log has kept from the last eight days are then skipped, up to the first one that you have edited'
    : 'records that the log has kept are then written twice'
  return new PolicyError(
    'ERR_POLICY_RESTORED',
    `The import of ${name} stopped after ${unit} ${line}, and a restore may have removed its records since. Start again with --from-${unit} 1; ${kept}. If none was lost, give --from-${unit} ${line + 1}.`,
    { details: { [unit]: line } },
  )
}

/** Says which records are on the log, and how to continue. */
function stopped(
  { failed }: ImportOutcome<SourceRecord>,
  { line, later: written }: ImportState,
  name: string,
  unit: string,
  fromStdin: boolean,
): CipherlogError {
  const later = written.filter((number) => number > line)
  const upTo = line === 0 ? 'No record is on the log' : `The records up to ${unit} ${line} are on the log`
  const others = later.length === 0 ? '' : `, and ${counted(later.length, 'later one')}`
  const howToContinue = fromStdin ? `continue with --from-${unit} ${line + 1}` : 'the same command continues from there'
  const details = { [unit]: line, later }
  if (failed === undefined)
    return new CipherlogError('ERR_CANCELED', `Interrupted. ${upTo}; ${howToContinue}.`, { details })
  const { record, error } = failed
  const reason = (error instanceof Error ? error.message : String(error)).replace(/\.?$/, '.')
  const message = `${record === undefined ? '' : `${name}, ${record.location}: `}${reason} ${upTo}${others}; ${howToContinue}.`
  // The SDK's error for a value that it refuses, such as one that fits no bundle.
  if (error instanceof RangeError) return new UsageError(message)
  return new CipherlogError(errorCode(error) ?? 'ERR_INTERNAL', message, { cause: error, details })
}
