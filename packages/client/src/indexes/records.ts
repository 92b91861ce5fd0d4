/**
 * Reads records and entries for the indexes.
 *
 * An entry may be stale: its record may have been erased, have expired, or have other values by now. So every use of an
 * entry reads its record, and compares the token.
 */
import { decode, DecodeError, errorCode, unlessThrown } from '@cipherlog/core'
import { indexEntry, type IndexEntry } from '@cipherlog/format/indexes'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import type { UnreadableValue, Value } from '@cipherlog/value/content'
import { composed } from '@cipherlog/value/unicode-forms'
import type { NameScope } from '../keys/names.ts'
import { isProblemOfValue, wrongName } from '../model/value-problems.ts'
import { isGone } from '../read/proven-put.ts'
import { factsOf, type HowAsked, type NewestCommand, type Read, type Reader } from '../read/reader.ts'
import type { FieldIndex } from './field-index.ts'

export const confirmed: HowAsked = { linearizable: true, replicas: 'one', confirmed: true }

export interface StoredRecord {
  readonly name: string
  readonly partition: string | undefined
  readonly key: Uint8Array
  readonly read: Read
}

export interface StoredEntry {
  readonly position: string | undefined
  readonly expiresAt?: number | undefined
  /** Undefined if a faulty writer has stored something else. */
  readonly content: IndexEntry | undefined
}

/** Undefined if the name has no value. */
export async function recordNamed(
  reader: Reader,
  scope: NameScope,
  name: string,
  asked: HowAsked,
): Promise<StoredRecord | undefined> {
  return opened(scope.namespace, await reader.newest(scope, name, asked), asked)
}

export async function entryAt(
  reader: Reader,
  place: NameScope & { readonly name: string },
  asked: HowAsked,
): Promise<StoredEntry | undefined> {
  const newest = await reader.newest(place, place.name, asked)
  try {
    const stored = await opened(place.namespace, newest, asked)
    return stored && entryIn(stored.read)
  } catch (error) {
    // The stored keys of entries are public, so any writer can put something there. It must not block the value.
    if (!isFaultyValue(error)) throw error
    return { position: factsOf(newest!.put).position, content: undefined }
  }
}

export function entryIn({
  value,
  position,
  expiresAt,
}: Pick<Read, 'value'> & Omit<StoredEntry, 'content'>): StoredEntry {
  return { position, expiresAt, content: contentOf(value) }
}

/**
 * The record that an entry points to, whatever its fields are now. A value that no reader can open counts as absent.
 * @throws CipherlogError `ERR_KEY_MISSING` if only this keyring cannot open it.
 */
export async function recordOf(
  reader: Reader,
  namespace: string,
  { content }: StoredEntry,
  asked: HowAsked,
): Promise<StoredRecord | undefined> {
  if (content === undefined) return undefined
  const { names, context } = reader
  try {
    const newest = await reader.newestOfKey(namespace, content.key, asked)
    await context.view.catchUp()
    const record = await opened(namespace, newest, asked)
    if (record === undefined) return undefined
    const { name, partition, key } = record
    // The name may have a newer value under another stored key.
    const isEarlier = names.areSeveral(namespace) && nameKeyVersionOf(key) !== names.versionsOf(namespace).current
    return isEarlier || name !== composed(name)
      ? await recordNamed(reader, { namespace, partition }, name, asked)
      : record
  } catch (error) {
    if (isFaultyValue(error)) return undefined
    throw error
  }
}

/** The record of an entry, if it still has the entry's token. */
export async function holderOf(
  reader: Reader,
  index: FieldIndex,
  token: string,
  entry: StoredEntry,
  asked: HowAsked,
): Promise<StoredRecord | undefined> {
  const record = await recordOf(reader, index.namespace, entry, asked)
  return record !== undefined && index.tokensOf(record, record.read.value)?.includes(token) === true
    ? record
    : undefined
}

export const isFaultyValue = (error: unknown): boolean =>
  isProblemOfValue(error) && errorCode(error) !== 'ERR_KEY_MISSING'

/** For a list. No reader can find a value of a faulty writer. One that only this keyring cannot open ends the list. */
export function unlessFaulty({ error }: UnreadableValue): void {
  if (!isFaultyValue(error)) throw error
}

/** Opens the newest command of a name. Undefined if it leaves no value. */
export async function opened(
  namespace: string,
  newest: NewestCommand | undefined,
  asked: HowAsked,
): Promise<StoredRecord | undefined> {
  if (newest === undefined || isGone(newest.put)) return undefined
  const { put, reader } = newest
  const content = await (asked.confirmed ? reader.openConfirmed(put) : reader.openUnlessErased(put))
  if (content === undefined) return undefined
  const { name, partition } = content
  const key = put.head.key!
  if (!reader.names.isKeyOf({ namespace, partition }, name, key)) throw wrongName(put)
  return { name, partition, key, read: reader.withReceipt(reader.readOf(namespace, put, content), put) }
}

function contentOf(value: Value): IndexEntry | undefined {
  return value instanceof Uint8Array ? unlessThrown(DecodeError, () => decode(indexEntry, value)) : undefined
}
