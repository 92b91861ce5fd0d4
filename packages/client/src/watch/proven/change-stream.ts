/**
 * Turns the entries of a proven watch or consumer into the changes of one handle. Without the proof, a replica could hide a value
 * by calling it erased, and an erased value would look like a missing grant.
 *
 * Invariant: the next entry is requested only if this one was yielded, is of no concern to the handle, is gone, or opens for nobody.
 * So the offset of a consumer never passes a value that a key or a grant would open. It passes a change that a retention has dropped
 * only if the caller has given `onProblem`.
 */
import { CipherlogError, errorCode, toHex } from '@cipherlog/core'
import { argumentsIn, expiryTime, partitionOfKey, verdicts } from '@cipherlog/format'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import { attributionIn } from '@cipherlog/value/attribution'
import { isPartitionOfFiles } from '@cipherlog/value/file-manifest'
import { withDeadline } from '../../model/deadline.ts'
import { isProblemOfValue, wrongName } from '../../model/value-problems.ts'
import { retryUntilAborted } from '../../transport/read-retries.ts'
import { findNamespace, refreshByQuorum } from '../../trust/namespaces.ts'
import type { Appended, Change, ChangeQuery, StreamContext } from '../changes.ts'
import { everything } from '../consumer-entries.ts'
import { erased, type LogContext, type StoredEntry, type WatchEntry } from '../log-entry.ts'
import { describeRecord, opensForNobody, unopened } from '../unreadable.ts'
import { watch, type CaughtUp } from '../watch.ts'
import { lost } from './accepted-losses.ts'
import { Overtaking } from './overtaken.ts'

const operations = { kv: ['put', 'delete'], log: ['append'] }

export async function* followChanges(
  streams: StreamContext,
  query: ChangeQuery,
): AsyncGenerator<Change | Appended | CaughtUp> {
  const { namespace, machine, options } = query
  const { log: whole, keyring } = streams
  whole.replicas.connection()
  const context = await persistently(whole, query, () => contextOf(whole, query))
  if (context === undefined) return
  const overtaking = new Overtaking(whole, namespace, options.after !== undefined)
  for await (const found of entriesOf(streams, context, query, overtaking)) {
    if (found.caughtUp === true) {
      yield found
      continue
    }
    const entry = found as StoredEntry
    if (!concerns(context, query, entry) || entry.problem === lost) continue
    if (entry.problem === erased) {
      if (!overtaking.mayHaveDropped(entry)) continue
      const isDropped = await persistently(whole, query, (signal) => overtaking.hasDropped(entry, signal))
      if (isDropped === undefined) return
      if (isDropped) reportDropped(options, entry)
      continue
    }
    if (machine === 'kv' && hasNewerNameKey(context, entry)) {
      const { view } = whole
      const refresh = () => refreshByQuorum(view, () => view.logs.newestOf(namespace)).then(() => true)
      if ((await persistently(whole, query, refresh)) === undefined) return
    }
    const problem = entry.problem ?? problemOfName(context, query, entry)
    if (problem === undefined) {
      if (machine === 'kv' && options.allPartitions === true && isPartitionOfFiles(entry.partition ?? '')) continue
      const change = changeOf(entry)
      if (change.op !== 'append')
        whole.safeguards.noteRead(entry, change.name, change.op === 'put' ? change : undefined)
      yield change
      continue
    }
    const isOfAll = await persistently(whole, query, () => opensForNobody(context, keyring, { ...entry, problem }))
    if (isOfAll === undefined) return
    if (!isOfAll) throw unopened(`The changes of ${namespace} stop`, entry, problem)
    report(whole, options, entry, problem)
  }
}

/** Waits through an outage, as the stream does. Undefined if the caller has aborted, or has closed the log. */
async function persistently<T>(
  { clock, replicas }: LogContext,
  { options: { timeoutMs }, signal }: ChangeQuery,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T | undefined> {
  try {
    return await withDeadline(clock, { timeoutMs, signal }, (deadline) => {
      const ended = deadline === undefined ? replicas.closed : AbortSignal.any([replicas.closed, deadline.signal])
      return retryUntilAborted(replicas, Infinity, ended, () => work(ended))
    })
  } catch (error) {
    if (!signal.aborted || errorCode(error) !== 'ERR_ABORTED') throw error
    return undefined
  }
}

/** Replicas can select the commands of a partition, and the appends without one. */
async function contextOf(whole: LogContext, query: ChangeQuery): Promise<LogContext> {
  const { namespace, partition, machine, tags, options } = query
  const { names } = whole.reader
  await findNamespace(whole.view, namespace, machine)
  // As in a get, an ordered namespace refuses a partition.
  if (machine === 'kv' && partition !== undefined) names.keyOf(namespace, 'any', partition)
  const isSelective = machine === 'kv' ? partition !== undefined : options.allPartitions !== true
  const selected = isSelective && { selection: names.selectionOf(query, tags) }
  return { ...whole, withStored: true, needsEveryLog: true, ...selected }
}

function entriesOf(
  { consumers, offsetsIn }: StreamContext,
  context: LogContext,
  { namespace, partition, tags, options, signal }: ChangeQuery,
  owing: Overtaking,
): AsyncGenerator<WatchEntry | CaughtUp> {
  const { consumer, offsets, standby, takeoverMs, finishOnAbort, caughtUp, allPartitions } = options
  const { from, after, since, until, acceptedLosses, timeoutMs } = options
  const { onWarning = context.safeguards.onWarning } = options
  const range = { namespace, from, after, since, until, acceptedLosses, onWarning, timeoutMs, signal }
  if (consumer === undefined) return watch(context, { ...range, caughtUp })
  const sorted = Object.entries(tags ?? {}).sort(([a], [b]) => (a < b ? -1 : 1))
  const selection = allPartitions === true || (partition !== undefined && !tags) ? everything : JSON.stringify(sorted)
  const ofConsumer = { ...range, standby, takeoverMs, finishOnAbort, skipUnreadable: true }
  return consumers.consume(offsetsIn(offsets!, partition), consumer, ofConsumer, { context, selection, owing })
}

/** The signed head decides, so that the unreadable value of another tenant does not stop this one. */
function concerns({ reader, selection }: LogContext, { machine, options }: ChangeQuery, entry: StoredEntry): boolean {
  if (entry.verdict !== verdicts.applied || !operations[machine].includes(entry.op)) return false
  if (selection !== undefined || options.allPartitions === true) return true
  return reader.names.isOrdered(entry.namespace) || partitionOfKey(entry.key) === undefined
}

/** The registry of this handle may be a minute old, so a stored key can be the first sign of a new name key. */
function hasNewerNameKey({ reader: { names } }: LogContext, { namespace, key }: StoredEntry): boolean {
  return !names.isOrdered(namespace) && (nameKeyVersionOf(key!) ?? 0) > names.versionsOf(namespace).current
}

/** A faulty writer can seal one name and store it under another. The reader has compared the partition of an append already. */
function problemOfName({ reader }: LogContext, { machine }: ChangeQuery, entry: StoredEntry): string | undefined {
  const { name, key } = entry
  try {
    if (name !== undefined && (machine === 'log' || reader.names.isKeyOf(entry, name, key!))) return undefined
    return wrongName(entry).code
  } catch (error) {
    // The keyring lacks the name key.
    if (!isProblemOfValue(error)) throw error
    return error.code
  }
}

function changeOf(entry: StoredEntry): Change | Appended {
  const { op, name, value, partition, tags, subjectId, transaction } = entry
  const { position, resume, client, writer, logTime, receipt } = entry
  const facts = {
    ...(partition !== undefined && { partition }),
    ...(subjectId !== undefined && { subjectId }),
    ...(transaction !== undefined && { transaction }),
    position,
    resume,
    client,
    writer,
    ...attributionIn(entry),
    logTime,
    receipt,
  }
  if (op === 'append')
    return { op, value: value!, ...(tags && { tags }), ...(entry.number && { number: entry.number }), ...facts }
  if (op === 'delete') return { op, name: name!, value: undefined, ...facts }
  const { args } = entry.stored.head
  const expiry = args && argumentsIn(args)?.expiry
  return { op: 'put', name: name!, value: value!, ...(expiry && { expiresAt: expiryTime(expiry, logTime) }), ...facts }
}

function reportDropped({ onProblem }: ChangeQuery['options'], { op, namespace, position, client }: StoredEntry): void {
  const message = `The retention of ${namespace} has dropped the ${op === 'delete' ? 'deletion' : 'event'} at ${position} before this stream read it. Keep the records longer than their readers can fall behind. To continue without such changes, pass the option onProblem; if you keep a copy of the data, rebuild it.`
  const error = new CipherlogError(erased, message, { details: { position } })
  if (onProblem === undefined) throw error
  onProblem({ position, client, error })
}

function report(context: LogContext, options: ChangeQuery['options'], entry: StoredEntry, problem: string): void {
  const { namespace, position, client } = entry
  const message = `Nobody can open ${describeRecord(entry)} (${problem}), so the changes of ${namespace} continue without it.`
  if (options.onProblem !== undefined)
    return options.onProblem({
      position,
      client,
      error: new CipherlogError(problem, message, { details: { position } }),
    })
  const cause = `${namespace} ${toHex(client)} ${problem}`
  const warning = { code: 'value-passed', message: `${message} The option onProblem names all such values.`, cause }
  context.safeguards.warn(warning, options.onWarning)
}
