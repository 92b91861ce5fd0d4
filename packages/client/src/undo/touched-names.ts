/**
 * Finds the names that were written in a period, and the value that each had before. Both come from proven readings, so a replica
 * cannot make a replaced name pass for an added one.
 */
import { CipherlogError, counted, toHex } from '@cipherlog/core'
import { argumentsIn, expiryTime } from '@cipherlog/format'
import type { Value } from '@cipherlog/value/content'
import { isPartitionOfFiles, manifestsPartition, mayHaveFiles } from '@cipherlog/value/file-manifest'
import { composed } from '@cipherlog/value/unicode-forms'
import { erased, type LogContext } from '../watch/log-entry.ts'
import { pastValues, writesSince } from '../watch/proven/past-values.ts'
import type { MissingValue } from '../watch/unreadable.ts'
import { clearsSubject } from '../write/update-options.ts'
import type { CheckedUndo } from './options.ts'

export interface Name {
  readonly name: string
  readonly partition?: string
}

export interface EarlierValue {
  readonly value: Value
  readonly position: string
  readonly subjectId?: string | undefined
  /** It was written with `subject: null`. */
  readonly withoutSubject?: boolean | undefined
  readonly expiresAt?: number | undefined
}

export interface TouchedName {
  /** Undefined if none of its values opens. */
  readonly target: Name | undefined
  /** The position of the last write that is undone. */
  readonly position: string
  /** The records of a file change only together, through the calls of `files`, so an undo can only name it. */
  readonly isFile?: true
  readonly hasLaterWrite: boolean
  /** Whether its newest write, or the last that is undone, is a put that an erasure has removed. */
  readonly isErased: boolean
  /** Undefined if it had no value, or if that value is erased. A text says why the value is missing. */
  readonly earlier: EarlierValue | string | undefined
}

interface Write extends Omit<EarlierValue, 'value'> {
  readonly op: string
  readonly logTime: number
  isUndone: boolean
  /** Only a part of a transaction across groups has it. */
  readonly transaction: string | undefined
  readonly problem: string | undefined
  /** Only a write that stays keeps its value, because only such a value can come back. */
  readonly value: Value | undefined
}

export const idOf = ({ partition, name }: Name): string => JSON.stringify([partition, composed(name)])

const nameOf = ({ name, partition }: { readonly name: string; readonly partition?: string | undefined }): Name => ({
  name: composed(name),
  ...(partition !== undefined && { partition }),
})

const whyMissing = {
  retention: 'is past its retention',
  lost: 'is lost',
  unreadable: 'does not open with this keyring',
}

/** @throws CipherlogError `ERR_NOT_FOUND` if the period has no write; `ERR_UNDO_REFUSED` if its writer is in doubt. */
export async function touchedNames(log: LogContext, undo: CheckedUndo, signal: AbortSignal): Promise<TouchedName[]> {
  const { namespace, partition, since, onProgress } = undo
  const { byKey, names, files } = await readWrites(log, undo, signal)
  const keysOf = (target: Name) =>
    log.reader.names.keysOf({ namespace, partition: target.partition }, target.name).map(({ key }) => toHex(key))
  const isTouched = (target: Name) => keysOf(target).some((key) => byKey.get(key)?.some(({ isUndone }) => isUndone))

  const earlier = new Map<string, TouchedName['earlier']>()
  const onMissing = ({ name, partition: itsPartition, reason }: MissingValue): void => {
    if (name !== undefined && reason !== 'erased')
      earlier.set(idOf(nameOf({ name, partition: itsPartition })), whyMissing[reason])
  }
  let done = 0
  const ofList = { allPartitions: partition === undefined, onMissing }
  for await (const past of pastValues(log, { namespace, partition }, since, ofList, signal)) {
    onProgress?.({ step: 'values', done: ++done, total: undefined })
    const target = nameOf(past)
    if (isPartitionOfFiles(target.partition ?? '') || !isTouched(target)) continue
    names.set(idOf(target), target)
    earlier.set(idOf(target), past)
  }

  const keepMs = log.view.current.registry.namespace(namespace)!.retention?.keepMs
  const hasRetention = keepMs !== undefined
  const now = log.clock.now()
  const touched = (target: Name | undefined, writes: readonly Write[]): TouchedName[] => {
    const last = writes.findLastIndex(({ isUndone }) => isUndone)
    if (last < 0) return []
    const [newest, before] = [writes.at(-1)!, writes.slice(0, last).findLast(({ isUndone }) => !isUndone)]
    // Retention drops only what is no longer the value of its name.
    const mayBeDropped = hasRetention && (newest.op === 'delete' || (newest.expiresAt ?? Infinity) <= now)
    const [{ op, position, problem, logTime }, hasLaterWrite] = [writes[last]!, last < writes.length - 1]
    // An erased write leaves nothing to undo. A later write may have recovered the value, so the name must not be deleted.
    const isUndoneErased = (op === 'put' || hasLaterWrite) && problem === erased && logTime + (keepMs ?? Infinity) > now
    const isErased =
      isUndoneErased || (newest.problem === erased && !mayBeDropped && (newest.op === 'put' || target === undefined))
    const found = before === undefined ? target && earlier.get(idOf(target)) : valueOf(before, hasRetention)
    return [{ target, position, hasLaterWrite, isErased, earlier: found }]
  }
  const all = [...names.values()].flatMap((target) => {
    // Everything under a later name key was written later.
    const keys = keysOf(target).toReversed()
    const writes = keys.flatMap((key) => byKey.get(key) ?? [])
    for (const key of keys) byKey.delete(key)
    return touched(target, writes)
  })
  return [...all, ...[...byKey.values()].flatMap((writes) => touched(undefined, writes)), ...files.values()]
}

/** The value that another client has written within the period. */
function valueOf(write: Write, hasRetention: boolean): TouchedName['earlier'] {
  if (write.op === 'delete' || (write.problem === erased && !hasRetention)) return undefined
  if (write.value === undefined) return write.problem === erased ? whyMissing.retention : whyMissing.unreadable
  return { ...write, value: write.value }
}

async function readWrites(log: LogContext, undo: CheckedUndo, signal: AbortSignal) {
  const { namespace, since, until, clients, onProgress } = undo
  const [files, keysOfManifests] = [new Map<string, TouchedName>(), new Set<string>()]
  const [byKey, names] = [new Map<string, Write[]>(), new Map<string, Name>()]
  const [counts, keysOfFiles] = [new Map<string, Map<string, number>>(), new Set<string>()]
  let done = 0
  for await (const entry of writesSince(log, namespace, partitionsOf(undo), since, signal)) {
    onProgress?.({ step: 'writes', done: ++done, total: undefined })
    const { op, name, partition, position, logTime, subjectId, problem, transaction } = entry
    const [key, client] = [toHex(entry.key!), toHex(entry.client)]
    const isNamed = name !== undefined && log.reader.names.isKeyOf(entry, name, entry.key!)
    if (isNamed && isPartitionOfFiles(partition ?? '')) keysOfFiles.add(key)
    else if (isNamed) names.set(idOf(nameOf({ name, partition })), nameOf({ name, partition }))
    const isUndone = logTime < until && (clients?.includes(client) ?? true)
    if (isUndone && isNamed && partition?.startsWith(manifestsPartition('')) === true) {
      const target = nameOf({ name, partition: partition.slice(manifestsPartition('').length) || undefined })
      files.set(idOf(target), {
        target,
        position,
        isFile: true,
        hasLaterWrite: false,
        isErased: false,
        earlier: undefined,
      })
      keysOfManifests.add(key)
    }
    if (isUndone) {
      if (!counts.has(client)) counts.set(client, new Map())
      counts.get(client)!.set(key, (counts.get(client)!.get(key) ?? 0) + 1)
    }
    const { args } = entry.stored.head
    const expiry = args && argumentsIn(args)?.expiry
    const withoutSubject = clearsSubject(entry.stored.head)
    const value = isNamed && !isUndone && logTime < until ? entry.value : undefined
    if (!byKey.has(key)) byKey.set(key, [])
    const expiresAt = expiry && expiryTime(expiry, logTime)
    byKey
      .get(key)!
      .push({ op, logTime, position, isUndone, transaction, problem, value, subjectId, withoutSubject, expiresAt })
  }
  // Groups apply the parts of a transaction at different times, so the end of the period can lie between them.
  const parts = [...byKey.values()].flat().filter(({ transaction }) => transaction !== undefined)
  const undone = new Set(parts.flatMap(({ isUndone, transaction }) => (isUndone ? [transaction] : [])))
  for (const part of parts) part.isUndone = undone.has(part.transaction)
  for (const key of keysOfFiles) byKey.delete(key)
  const writers = [...counts]
    .map(([client, ofKeys]) => ({
      client,
      writes: [...ofKeys].reduce(
        (sum, [key, count]) => sum + (byKey.has(key) || keysOfManifests.has(key) ? count : 0),
        0,
      ),
    }))
    .filter(({ writes }) => writes > 0)
  const period = `from ${new Date(since).toISOString()} until ${new Date(until).toISOString()}`
  if (writers.length === 0) {
    const message = `${namespace} has no such write ${period}, so nothing was undone. \`cipherlog log --namespace ${namespace} --backwards\` shows the time and the client of each write.`
    throw new CipherlogError('ERR_NOT_FOUND', message, { details: { namespace } })
  }
  if (writers.length > 1 && clients === undefined) {
    const listed = writers.map(({ client, writes }) => `${client} (${counted(writes, 'write')})`).join(', ')
    const message = `Nothing was changed, because several clients have written to ${namespace} ${period}: ${listed}. Name those whose writes are undone with --client (\`clients\`).`
    throw new CipherlogError('ERR_UNDO_REFUSED', message, { details: { writers } })
  }
  return { byKey, names, files }
}

/** The files of a partition are stored outside it. */
const partitionsOf = ({ partition }: CheckedUndo): string[] | undefined =>
  partition === undefined ? undefined : [partition, ...(mayHaveFiles(partition) ? [manifestsPartition(partition)] : [])]
