/**
 * Compares an index with its records, and repairs it, while others write.
 *
 * Invariant: an entry is read before its record, and is changed only if it still has that position. A writer that gives a
 * record a token writes the entry, so a repair never undoes its work. Repairs need no transaction for that reason.
 */
import { equalBytes, errorCode, toHex } from '@cipherlog/core'
import type { NameScope } from '../keys/names.ts'
import { listNames, pageOf, type Listed } from '../read/listing.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import type { DefinitionCache } from './definitions.ts'
import { deleteEntry, putEntry, type IndexContext } from './entries.ts'
import type { FieldIndex } from './field-index.ts'
import {
  confirmed,
  entryAt,
  entryIn,
  holderOf,
  isFaultyValue,
  recordNamed,
  unlessFaulty,
  type StoredEntry,
  type StoredRecord,
} from './records.ts'
import { definitionsPartition } from './stored-definitions.ts'
import { tooManyValues } from './with-entries.ts'

/** Two records with the same value in a unique index. */
export interface Duplicate {
  readonly index: string
  readonly partition?: string
  readonly names: readonly [string, string]
}

export interface ScannedPage {
  readonly records: number
  /** The records that need an entry. */
  readonly indexed: number
  /** The same for each index. */
  readonly counts: readonly number[]
  /** Entries that were absent or outdated. */
  readonly missing: number
  readonly duplicates: readonly Duplicate[]
  /** Undefined after the last page. */
  readonly next: string | undefined
}

/** Checks the entries of one page of records. */
export async function scanRecords(
  context: IndexContext,
  namespace: string,
  indexes: readonly FieldIndex[],
  { after, repair }: { readonly after: string | undefined; readonly repair: boolean },
): Promise<ScannedPage> {
  const { entries: records, next } = await pageAfter(context, namespace, after)
  const needed = records.map((record) =>
    indexes.flatMap((index) => {
      const tokens = index.tokensOf(record, record.value)
      if (tokens === undefined) throw tooManyValues(index, record.name)
      const recordId = index.idOf(record, record.name)
      return tokens.map((token): Slot => ({ index, token, recordId }))
    }),
  )
  const inspectAll = (record: Listed, i: number) =>
    persistently(context, () => inspect(context, { ...record, namespace }, needed[i]!, repair))
  const findings = (await Promise.all(records.map(inspectAll))).flat()
  return {
    records: records.length,
    indexed: needed.filter(({ length }) => length > 0).length,
    counts: indexes.map((each) => needed.filter((slots) => slots.some(({ index }) => index === each)).length),
    missing: findings.filter((finding) => finding === 'missing').length,
    duplicates: findings.filter((finding) => typeof finding === 'object'),
    next,
  }
}

/** An entry that a record needs. */
interface Slot {
  readonly index: FieldIndex
  readonly token: string
  readonly recordId: string
}

/** `changed`: a writer has changed the entry meanwhile. */
type Finding = 'right' | 'missing' | 'changed' | Duplicate

async function inspect(
  context: IndexContext,
  listed: NameScope & { readonly name: string },
  slots: readonly Slot[],
  repair: boolean,
): Promise<Finding[]> {
  if (slots.length === 0) return []
  const entries = await Promise.all(slots.map((slot) => entryOf(context, slot)))
  const record = await recordNamed(context.reader, listed, listed.name, confirmed).catch((error: unknown) => {
    // A faulty writer has replaced the record since the list.
    if (!isFaultyValue(error)) throw error
  })
  if (record === undefined) return []
  // A token that the record has gained since the list has its entry from that writer.
  const indexes = [...new Set(slots.map(({ index }) => index))]
  const tokens = new Set(indexes.flatMap((index) => index.tokensOf(record, record.read.value) ?? []))
  const findings = await Promise.all(
    slots.map(async (slot, i) => (tokens.has(slot.token) ? judge(context, slot, entries[i], record, repair) : 'right')),
  )
  const changed = slots.filter((_, i) => findings[i] === 'changed')
  return [...findings, ...(await inspect(context, listed, changed, repair))]
}

/** The read is confirmed, because an entry that has been replaced could hide a duplicate. */
const entryOf = ({ reader }: IndexContext, { index, token, recordId }: Slot) =>
  entryAt(reader, index.placeOf(token, recordId), confirmed)

async function judge(
  context: IndexContext,
  slot: Slot,
  entry: StoredEntry | undefined,
  { name, partition, key, read: { expiresAt } }: StoredRecord,
  repair: boolean,
): Promise<Finding> {
  const { index, token, recordId } = slot
  const isOwn = entry?.content !== undefined && toHex(entry.content.record) === recordId
  const outlives = (entry?.expiresAt ?? Infinity) >= (expiresAt ?? Infinity)
  if (isOwn && outlives && equalBytes(entry.content.key, key)) return 'right'
  const holder = entry && !isOwn ? await holderOf(context.reader, index, token, entry, confirmed) : undefined
  if (repair && holder === undefined) {
    const expiry = expiresAt === undefined ? undefined : ({ type: 'at', time: expiresAt } as const)
    const put = await putEntry(context, index, token, { recordId, key, expiry }, { ifPosition: entry?.position })
    return (await isApplied(context, put)) ? 'missing' : 'changed'
  }
  if ((await entryOf(context, slot))?.position !== entry?.position) return 'changed'
  if (holder === undefined) return 'missing'
  return { index: index.definition.name, ...(partition !== undefined && { partition }), names: [holder.name, name] }
}

/** Gets the stored key of an entry whose loss the operators have accepted, possibly several times. */
type OnLost = (key: string) => void

/** Looks for stale entries, and for those of dropped indexes, in one page of a companion. */
export async function scanEntries(
  context: IndexContext,
  definitions: DefinitionCache,
  { namespace, companion }: { readonly namespace: string; readonly companion: string },
  { after, repair, onLost }: { readonly after: string | undefined; readonly repair: boolean; readonly onLost: OnLost },
): Promise<{ readonly entries: number; readonly stale: number; readonly next: string | undefined }> {
  const { entries: listed, next } = await pageAfter(context, companion, after, onLost)
  // The list has proven every key event under which these entries were written.
  const { indexes } = await persistently(context, () => definitions.of(namespace))
  const entries = listed.filter(({ partition }) => partition !== definitionsPartition)
  const areStale = await Promise.all(
    entries.map((each) => {
      const entry = entryIn(each)
      const index = indexes.find(({ definition }) => entry.content && equalBytes(definition.id, entry.content.index))
      const place = { namespace: companion, partition: each.partition, name: each.name }
      return persistently(context, () => isStale(context, index, place, entry, repair))
    }),
  )
  return { entries: entries.length, stale: areStale.filter(Boolean).length, next }
}

/** @param repair - deletes a stale entry. */
export async function isStale(
  context: IndexContext,
  index: FieldIndex | undefined,
  place: NameScope & { readonly name: string },
  entry: StoredEntry,
  repair: boolean,
): Promise<boolean> {
  if (index !== undefined && (await holderOf(context.reader, index, place.partition ?? '', entry, confirmed)))
    return false
  return !repair || isApplied(context, await deleteEntry(context, place, { ifPosition: entry.position }))
}

/** The list is confirmed, because one replica must not be able to keep a record out of an index. */
function pageAfter(context: IndexContext, namespace: string, after: string | undefined, onLost?: OnLost) {
  const options = { allPartitions: true, confirmed: true, onProblem: unlessFaulty, onLost }
  return persistently(context, () =>
    pageOf(undefined, (limit) => listNames(context.reader.context, { namespace }, options, { after, limit })),
  )
}

const persistently = <T>({ writer }: IndexContext, work: () => Promise<T>): Promise<T> =>
  writer.contexts.beforeSending(undefined, work)

/** False if the write's condition does not hold. */
async function isApplied({ writer }: IndexContext, write: AtomicWrite): Promise<boolean> {
  try {
    await writer.write(write, {})
    return true
  } catch (error) {
    if (errorCode(error) === 'ERR_REJECTED_CHANGED') return false
    throw error
  }
}
