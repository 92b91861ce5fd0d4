/**
 * Lists a `kv` namespace as it was at a time (docs/operating/restore.md "Undo a bad import"). One pass over the proven
 * heads chooses the puts, and a second pass opens them.
 *
 * Invariant: each chosen put is yielded, or reported as missing, or known to have been replaced or erased before the time.
 */
import { CipherlogError, counted, equalBytes, PolicyError, toHex, VerificationError } from '@cipherlog/core'
import { partitionOfKey } from '@cipherlog/format'
import { attributionIn, type Attribution, type RecordWriter } from '@cipherlog/value/attribution'
import type { Value } from '@cipherlog/value/content'
import type { NameScope } from '../../keys/names.ts'
import type { CallOptions } from '../../model/deadline.ts'
import { wrongName } from '../../model/value-problems.ts'
import { readWithDeadline, retryTransient } from '../../transport/read-retries.ts'
import { findNamespace } from '../../trust/namespaces.ts'
import {
  erased,
  notGranted,
  type LogContext,
  type SealedEntry,
  type StoredEntry,
  type WatchEntry,
} from '../log-entry.ts'
import type { Reading } from '../reading.ts'
import { describeMissing, type MissingValue } from '../unreadable.ts'
import { lost } from './accepted-losses.ts'
import { isEnvelopeErased } from './gone-bodies.ts'
import { PastHeads, untilPresent, type PastWrite } from './past-heads.ts'
import { provenReading } from './proven-reading.ts'
import { clearsSubject } from '../../write/update-options.ts'

export interface ListAtOptions extends CallOptions {
  /** Lists the names of every partition too, each with its `partition`. */
  readonly allPartitions?: boolean | undefined
  /**
   * Is called after the last value, for each one that the namespace had at that time and the list lacks. Without this callback,
   * such a list ends with `ERR_EXPORT_INCOMPLETE`, which has them in `details.missing`.
   */
  readonly onMissing?: ((missing: MissingValue) => void) | undefined
}

/** A name with the value that it had at a time. */
export interface PastValue<T = Value> extends Attribution {
  readonly name: string
  /** Present only if the name is in a partition. */
  readonly partition?: string
  readonly value: T
  readonly position: string
  /** The log time of the put, in milliseconds since 1970. */
  readonly logTime: number
  /** The client that wrote the value, 16 bytes. */
  readonly client: Uint8Array
  /** The label of that client, and its revocation. */
  readonly writer: RecordWriter
  /** Present only if the value expires, which it may have done by now. */
  readonly expiresAt?: number
  /** Present only if the value has a subject. */
  readonly subjectId?: string
  /** True if the value was written with `subject: null`. */
  readonly withoutSubject?: true
}

/** The caller's clock may be a little ahead of this one. */
export const aheadMsMax = 5_000
/** The message of an error names this many missing values. */
const namedMax = 10

/** @param until - the first log time that does not count, in milliseconds. */
export async function* pastValues(
  given: LogContext,
  scope: NameScope,
  until: number,
  { allPartitions = false, onMissing }: ListAtOptions,
  signal: AbortSignal,
): AsyncGenerator<PastValue> {
  const { namespace } = scope
  const { view, replicas, reader, clock } = given
  await readWithDeadline(replicas, { signal }, () => view.refresh().then(() => findNamespace(view, namespace, 'kv')))
  if (until > Math.max(clock.now(), view.logTime ?? 0) + aheadMsMax)
    throw new CipherlogError('ERR_EXPORT_RANGE', 'That time has not come yet; choose a time in the past.')
  const whole = contextOfPast(given)
  const heads = new PastHeads(whole, namespace, until, allPartitions ? () => true : keysIn(whole, scope))
  const chosen = new Map((await heads.read(signal)).map((write) => [write.position, write]))
  /** By stored key, in hex. */
  const missing = new Map<string, MissingValue>()
  /** Uses a name that has been opened. @returns whether it had a write under a later name key than this stored key. */
  const seeName = ({ name, partition }: StoredEntry, key?: Uint8Array): boolean => {
    let isReplaced = false
    for (const { key: each } of reader.names.keysOf({ namespace, partition }, name!)) {
      if (key !== undefined && equalBytes(each, key)) return isReplaced
      const known = missing.get(toHex(each))
      if (isReplaced) missing.delete(toHex(each))
      else if (known !== undefined) missing.set(toHex(each), { ...known, name: name!, ...(partition && { partition }) })
      isReplaced ||= heads.wasWritten(each)
    }
    return isReplaced
  }
  const hasName = (entry: StoredEntry): boolean =>
    entry.name !== undefined && reader.names.isKeyOf(entry, entry.name, entry.key!)

  const range = { since: Infinity, until: 0 }
  for (const { logTime } of chosen.values())
    [range.since, range.until] = [Math.min(range.since, logTime), Math.max(range.until, logTime + 1)]
  const puts = openedEntries(whole, [namespace], ({ position }) => chosen.has(position))
  for await (const entry of chosen.size === 0 ? [] : untilPresent(whole, puts, range, signal)) {
    const { position, logTime, client, name, partition, value, subjectId } = entry
    const write = chosen.get(position)!
    chosen.delete(position)
    if (!hasName(entry)) {
      const why = await retryTransient(replicas, { signal }, () => whyMissing(whole, heads, write, entry))
      const clearName = reader.names.isOrdered(namespace) && { name: new TextDecoder().decode(write.key) }
      if (why !== undefined) missing.set(toHex(write.key), { position, logTime, client, ...clearName, ...why })
    } else if (!seeName(entry, write.key)) {
      const { expiresAt } = write
      const further = {
        ...(partition && { partition }),
        ...(expiresAt && { expiresAt }),
        ...(subjectId && { subjectId }),
        ...(clearsSubject(entry.stored.head) && { withoutSubject: true as const }),
      }
      yield {
        name: name!,
        value: value!,
        position,
        logTime,
        client,
        writer: entry.writer,
        ...attributionIn(entry),
        ...further,
      }
    }
  }
  const [unread] = chosen.keys()
  if (unread !== undefined)
    throw new VerificationError(
      'ERR_VERIFY_STREAM',
      `A replica has ended its log before ${unread}; audit the replicas.`,
    )
  if (missing.size === 0) return

  // A name is sealed together with its value, so only another write of that name reveals it.
  const mayName = ({ key }: StoredEntry): boolean => reader.names.areSeveral(namespace) || missing.has(toHex(key!))
  const since = [...missing.values()].reduce((first, { logTime }) => Math.min(first, logTime), Infinity)
  const others = openedEntries(whole, [namespace], (entry) => isWrite(entry) && mayName(entry))
  for await (const entry of untilPresent(whole, others, { since }, signal)) if (hasName(entry)) seeName(entry)
  if (onMissing !== undefined) missing.forEach((each) => onMissing(each))
  else if (missing.size > 0) throw incomplete([...missing.values()])
}

function contextOfPast(given: LogContext): LogContext {
  // Every lost value is reported as missing, so a replica cannot hide one.
  const losses = { has: () => true, report: () => undefined }
  return { ...given, losses, needsEveryLog: true, withStored: true, opensLater: true }
}

/**
 * The applied puts and deletions from a time up to the present, with the proof that none is left out. Those of one stored key keep
 * their order.
 * @param partitions - undefined stands for all partitions, and none.
 */
export function writesSince(
  given: LogContext,
  namespace: string,
  partitions: readonly string[] | undefined,
  since: number,
  signal: AbortSignal,
): AsyncGenerator<StoredEntry> {
  const whole = contextOfPast(given)
  const scopes = partitions?.map((partition) => keysIn(whole, { namespace, partition }))
  const isInScope = (key: Uint8Array) => scopes?.some((has) => has(key)) ?? true
  const writes = openedEntries(whole, [namespace], (entry) => isWrite(entry) && isInScope(entry.key!))
  return untilPresent(whole, writes, { since }, signal)
}

const isWrite = ({ op, verdictName }: StoredEntry): boolean =>
  verdictName === 'applied' && (op === 'put' || op === 'delete')

/** Selects the stored keys of a partition, or those of no partition. */
function keysIn({ reader: { names } }: LogContext, { namespace, partition }: NameScope): (key: Uint8Array) => boolean {
  if (partition === undefined) return (key) => names.isOrdered(namespace) || partitionOfKey(key) === undefined
  const id = partitionOfKey(names.keyOf(namespace, 'any', partition))!
  return (key) => equalBytes(partitionOfKey(key) ?? key, id)
}

/** A proven reading that opens some entries, and asks why a body is gone only for those. */
export function openedEntries(
  whole: LogContext,
  namespaces: readonly string[] | undefined,
  isWanted: (entry: StoredEntry) => boolean,
): Reading<StoredEntry> {
  const reading = provenReading(whole, namespaces)
  return {
    ...reading,
    async stepsOf(context, leaf, isLastResort, signal) {
      const isInRange = (entry: WatchEntry) => leaf.isInRange?.(entry) !== false && isWanted(entry as StoredEntry)
      const wanted = { ...leaf, isInRange }
      const entries = (await reading.stepsOf(context, wanted, isLastResort, signal)) as (SealedEntry & StoredEntry)[]
      return Promise.all(entries.map(async ({ open, ...entry }) => ({ ...entry, ...(await open?.()) })))
    },
  }
}

/** Undefined if the subject of the value was erased before the time. */
async function whyMissing(
  { view }: LogContext,
  heads: PastHeads,
  write: PastWrite,
  { client, problem = wrongName({ client }).code, namespace, stored }: StoredEntry,
): Promise<Pick<MissingValue, 'reason' | 'problem'> | undefined> {
  if (problem === lost) return { reason: 'lost', problem }
  if (problem === notGranted) {
    const message = `No grant allows this client to read ${namespace}; ask an operator for one.`
    throw new PolicyError(notGranted, message, { details: { namespace, reason: 'grant' } })
  }
  if (problem !== erased) return { reason: 'unreadable', problem }
  // An erased envelope no longer shows its subject, so any erasure of a subject since the time may be the one.
  if (await isEnvelopeErased(view, stored.head))
    return heads.isSubjectErasedSince ? { reason: 'erased', problem } : undefined
  return { reason: heads.isErasedSince(write) ? 'erased' : 'retention', problem }
}

function incomplete(missing: readonly MissingValue[]): CipherlogError {
  const rest = missing.length > namedMax ? `; and ${missing.length - namedMax} more` : ''
  const named = missing.slice(0, namedMax).map(describeMissing).join('; ')
  const message = `The export is not complete: it lacks ${counted(missing.length, 'value')} of that time: ${named}${rest}. To export the others and list these, pass onMissing or --skip-unreadable.`
  return new CipherlogError('ERR_EXPORT_INCOMPLETE', message, { details: { missing } })
}
