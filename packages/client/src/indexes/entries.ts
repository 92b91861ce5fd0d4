/**
 * Builds the commands that write and delete entries.
 *
 * An entry has no subject. `eraseSubject` reaches the groups one after the other, so it could take the entry of a record
 * that it leaves. An entry holds nothing that the heads on the log do not show.
 */
import { encode, fromHex } from '@cipherlog/core'
import type { Expiry } from '@cipherlog/format'
import { timeMsMax } from '@cipherlog/format/common'
import { indexEntry } from '@cipherlog/format/indexes'
import type { NameScope } from '../keys/names.ts'
import type { Reader } from '../read/reader.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import type { ValueOptions } from '../values/condition.ts'
import type { ExpiryOptions } from '../values/expiry.ts'
import { Kv } from '../values/kv.ts'
import type { OrNone } from '../write/update-options.ts'
import type { Writer } from '../write/writer.ts'
import type { FieldIndex } from './field-index.ts'

/** An entry outlives its record by this time, because groups apply their parts at different log times. */
const marginMs = 600_000

export interface IndexContext {
  readonly reader: Reader
  readonly writer: Writer
}

/** The record of an entry. */
export interface Target {
  readonly recordId: string
  readonly key: Uint8Array
  readonly expiry: Expiry | undefined
}

type Condition = Pick<ValueOptions, 'ifPosition'>

export const kvAt = <T>({ reader, writer }: IndexContext, { namespace, partition }: NameScope): Kv<T> =>
  new Kv<T>(namespace, reader, writer, { partition, withoutPartition: partition === undefined })

export function putEntry(
  context: IndexContext,
  index: FieldIndex,
  token: string,
  { recordId, key, expiry }: Target,
  condition: Condition = {},
): Promise<AtomicWrite> {
  const place = index.placeOf(token, recordId)
  const value = encode(indexEntry, { index: index.definition.id, record: fromHex(recordId), key })
  const content = context.writer.encode(place.name, value, token)
  return Kv.commandOf(kvAt(context, place), 'put', place.name, content, { ...condition, ...outliving(expiry) })
}

export async function deleteEntry(
  context: IndexContext,
  place: NameScope & { readonly name: string },
  condition: Condition = {},
): Promise<AtomicWrite> {
  const content = context.writer.encode(place.name, null, place.partition)
  const write = await Kv.commandOf(kvAt(context, place), 'delete', place.name, content, condition)
  return { ...write, place: { ...write.place, findSubject: undefined } }
}

/** The entry that is replaced may have an expiry, from an earlier value or from another record. */
function outliving(expiry: Expiry | undefined): OrNone<ExpiryOptions> {
  if (expiry === undefined) return { expiresAt: null }
  return expiry.type === 'at'
    ? { expiresAt: Math.min(expiry.time + marginMs, timeMsMax) }
    : { expiresIn: Math.min(expiry.ms + marginMs, Number.MAX_SAFE_INTEGER) }
}
