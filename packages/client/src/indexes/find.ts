/** Lookups: reads the entries of a token, and then their records, which must still have the token. */
import type { NameScope } from '../keys/names.ts'
import type { CallOptions } from '../model/deadline.ts'
import { checkedLimit, listNames, pageOf, type Listed } from '../read/listing.ts'
import type { HowAsked, Reader } from '../read/reader.ts'
import type { DefinitionCache } from './definitions.ts'
import type { FieldIndex, LookupValue } from './field-index.ts'
import { entryAt, entryIn, holderOf, unlessFaulty, type StoredEntry } from './records.ts'

/** These are in memory together, and each may have 4 MiB. */
const recordsAtOnce = 64

export interface FindOptions extends CallOptions {
  /** Starts after a record: its `cursor`, or the `next` of a page. A cursor is valid until the index is rebuilt. */
  readonly after?: string | undefined
  /** The maximum number of records. Default: all. */
  readonly limit?: number | undefined
  /** If true, a quorum of replicas signs that no record is missing, and that each is the newest. Default: false. */
  readonly confirmed?: boolean | undefined
}

export interface Lookup extends NameScope {
  readonly index: string
  readonly value: LookupValue
  /** The caller expects at most one record. */
  readonly mustBeUnique?: boolean
}

interface EntryPage {
  readonly entries: readonly (StoredEntry & { readonly cursor: string })[]
  readonly next: string | undefined
}

export async function* find(
  reader: Reader,
  definitions: DefinitionCache,
  lookup: Lookup,
  { after, limit, confirmed }: Omit<FindOptions, keyof CallOptions>,
): AsyncGenerator<Listed> {
  const { namespace } = lookup
  const asked: HowAsked = {
    linearizable: true,
    replicas: 'one',
    confirmed,
    isEarly: reader.earlyReads.applyTo(undefined),
  }
  let [left, cursor] = [checkedLimit(limit), after]
  do {
    const { index, token, page } = await definitions.whileUnchanged(namespace, async () => {
      const index = await readyIndex(definitions, lookup)
      const token = index.tokenFor(lookup, lookup.value)
      return {
        index,
        token,
        page: await entriesOf(reader, index, token, { cursor, max: Math.min(left, recordsAtOnce), asked }),
      }
    })
    const read = (entry: StoredEntry) => holderOf(reader, index, token, entry, asked)
    // A program that limits its memory opens one record at a time.
    const records = reader.mayPrefetch ? await Promise.all(page.entries.map(read)) : undefined
    for (const [i, entry] of page.entries.entries()) {
      const record = records === undefined ? await read(entry) : records[i]
      if (record === undefined || !index.matches(record.read.value, lookup.value)) continue
      const { name, partition, read: found } = record
      const listed = Object.assign(found, { name, cursor: entry.cursor }, partition !== undefined && { partition })
      yield confirmed ? Object.assign(listed, { newest: 'confirmed' }) : listed
      left--
    }
    cursor = page.next
  } while (cursor !== undefined && left > 0)
}

/** @throws as {@link DefinitionCache.ready}; TypeError if the index may have several records for a value, and must not. */
export async function readyIndex(definitions: DefinitionCache, lookup: Lookup): Promise<FieldIndex> {
  const index = await definitions.ready(lookup.namespace, lookup.index)
  if (lookup.mustBeUnique !== true || index.definition.unique) return index
  throw new TypeError(`findOne() needs a unique index, and ${lookup.index} is not unique; use find()`)
}

/** A cursor begins with a part of the token, because that of another lookup would silently skip records. */
async function entriesOf(
  reader: Reader,
  index: FieldIndex,
  token: string,
  { cursor, max, asked }: { readonly cursor: string | undefined; readonly max: number; readonly asked: HowAsked },
): Promise<EntryPage> {
  const prefix = `${token.slice(0, 8)}-`
  if (cursor !== undefined && !cursor.startsWith(prefix)) {
    throw new RangeError('the cursor is from another lookup, or the index was rebuilt since; begin again without it')
  }
  const place = index.placeOf(token, '')
  if (index.definition.unique) {
    const entry = cursor === undefined ? await entryAt(reader, place, asked) : undefined
    return { entries: entry === undefined ? [] : [{ ...entry, cursor: prefix }], next: undefined }
  }
  const after = cursor?.slice(prefix.length)
  const { entries, next } = await pageOf(max, (limit) =>
    listNames(reader.context, place, { confirmed: asked.confirmed, onProblem: unlessFaulty }, { after, limit }),
  )
  return {
    entries: entries.map((each) => ({ ...entryIn(each), cursor: prefix + each.cursor })),
    next: next && prefix + next,
  }
}
