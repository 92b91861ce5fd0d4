/**
 * Adds to the commands of a transaction those that keep the indexes of its records.
 *
 * Invariants: a record that has a token has its entry, because only a commit that takes the token from the record deletes
 * the entry. A record that gains a token always writes the entry, so a condition on an entry's position sees that.
 */
import { CipherlogError, encode, equalBytes, toHex } from '@cipherlog/core'
import { commandArguments } from '@cipherlog/format'
import { decodeContent } from '@cipherlog/value/content'
import { composed } from '@cipherlog/value/unicode-forms'
import { isProblemOfValue } from '../model/value-problems.ts'
import type { HowAsked } from '../read/reader.ts'
import { namesMax, type Commands } from '../transactions/attempt.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import { Kv } from '../values/kv.ts'
import type { DefinitionCache } from './definitions.ts'
import { deleteEntry, kvAt, putEntry, type IndexContext, type Target } from './entries.ts'
import { tokensMax, type FieldIndex } from './field-index.ts'
import { confirmed, entryAt, holderOf, recordNamed, type StoredEntry, type StoredRecord } from './records.ts'

/** A written record that has a token. */
interface Claim {
  readonly name: string
  readonly target: Target
  /** The record did not have the token before. */
  readonly isNew: boolean
  /** The entry stays as it is. */
  readonly isKept: boolean
}

/** An entry that records of the commit need or give up. */
interface Slot {
  readonly index: FieldIndex
  readonly token: string
  readonly recordId: string
  readonly claims: Claim[]
  /** In a unique index, the entry as it is stored. */
  readonly stored: Promise<StoredEntry | undefined> | undefined
}

/** @throws CipherlogError `ERR_NOT_UNIQUE`; RangeError if the entries are too many. Nothing is sent by this function. */
export async function withEntries(
  context: IndexContext,
  definitions: DefinitionCache,
  { all, writeCount }: Commands,
): Promise<Commands> {
  const changes = new EntryChanges(context)
  const own = await Promise.all(
    all.map(async (write) => {
      const { op, hides } = write.place
      if (op !== 'put' && op !== 'delete') return write
      const { entry, indexes } = await definitions.of(write.namespace)
      if (entry?.definitions === undefined) return write
      // The deletion of another Unicode form follows that of the record itself.
      const guarded = hides!.name === composed(write.name) ? await changes.add(write, indexes) : write
      return { ...guarded, args: { ...guarded.args, indexes: entry.eventNumber } }
    }),
  )
  const entries = await changes.commands()
  const needed = [...own, ...entries.filter(({ place }) => place.op === 'put')]
  if (needed.length > namesMax) {
    throw new RangeError(
      `the write needs ${needed.length} commands with its index entries, and a commit takes ${namesMax}; nothing was written. Divide the work`,
    )
  }
  // An entry that stays behind is stale, which only costs a read.
  const deletions = entries.filter(({ place }) => place.op === 'delete').slice(0, namesMax - needed.length)
  return { all: [...needed, ...deletions], writeCount }
}

class EntryChanges {
  readonly #context: IndexContext
  readonly #asked: HowAsked
  readonly #slots = new Map<string, Slot>()
  /** The ids of the written records, in all their indexes. */
  readonly #written = new Set<string>()
  /** A name whose write has a condition that did not hold when it was read. */
  #outdated: string | undefined

  constructor(context: IndexContext) {
    const { earlyReads } = context.reader
    this.#context = context
    // The log checks these reads, as conditions.
    this.#asked = { linearizable: true, replicas: 'one', isEarly: earlyReads.applyTo(earlyReads.beforeWrite) }
  }

  /** Notes the entries of a write. @returns the write with the condition that they depend on. */
  async add(given: AtomicWrite, indexes: readonly FieldIndex[]): Promise<AtomicWrite> {
    const { name, place, args } = given
    const value = place.op === 'put' ? decodeContent(given.content).value : null
    // The entries of unique indexes are read while the record is.
    const claimed = indexes.map((index) => {
      const recordId = index.idOf(given, name)
      const tokens = index.tokensOf(given, value)
      this.#written.add(recordId)
      return { index, recordId, slots: tokens?.map((token) => this.#slot(index, token, recordId)) }
    })
    const { write, old } = await this.#replacing(given)
    const { expiry } = args ?? {}
    const isAsBefore =
      old !== undefined &&
      equalBytes(old.key, place.key!) &&
      (expiry === undefined ? undefined : expiry.type === 'at' ? expiry.time : Number.NaN) === old.read.expiresAt
    for (const { index, recordId, slots } of claimed) {
      const before = old === undefined ? [] : index.tokensOf(given, old.read.value)
      // A record that already has too many values keeps the index from becoming ready, and stays writable meanwhile.
      if (slots === undefined && (before !== undefined || index.isReady)) throw tooManyValues(index, name)
      for (const token of before ?? []) this.#slot(index, token, recordId)
      for (const slot of slots ?? []) {
        const isNew = before?.includes(slot.token) !== true
        const isKept = index.isReady && isAsBefore && !isNew
        slot.claims.push({ name, target: { recordId, key: place.key!, expiry }, isNew, isKept })
      }
    }
    return write
  }

  async commands(): Promise<AtomicWrite[]> {
    const commands = await Promise.all([...this.#slots.values()].map((slot) => this.#commandOf(slot)))
    return commands.filter((command) => command !== undefined)
  }

  /** The record that a write replaces, if the write can only be applied while that record is there. */
  async #replacing(
    write: AtomicWrite,
  ): Promise<{ readonly write: AtomicWrite; readonly old?: StoredRecord | undefined }> {
    const { name, args } = write
    let old: StoredRecord | undefined
    try {
      old = await recordNamed(this.#context.reader, write, name, this.#asked)
    } catch (error) {
      // A value that cannot be opened can still be replaced.
      if (isProblemOfValue(error)) return { write }
      throw error
    }
    // A value under another Unicode form is not replaced.
    if (old !== undefined && old.name !== composed(name)) return { write }
    const ifPosition = old?.read.position
    const check = await Kv.commandOf(kvAt(this.#context, write), 'check', name, new Uint8Array(0), { ifPosition })
    const { condition } = check.args!
    if (args?.condition === undefined) return { write: { ...write, args: { ...args, condition } }, old }
    const [own, ofOld] = [args.condition, condition].map((each) => encode(commandArguments, { condition: each }))
    if (equalBytes(own!, ofOld!)) return { write, old }
    this.#outdated ??= name
    return { write }
  }

  #slot(index: FieldIndex, token: string, recordId: string): Slot {
    const place = index.placeOf(token, recordId)
    const id = `${token} ${place.name}`
    let slot = this.#slots.get(id)
    if (slot === undefined) {
      const stored = index.definition.unique ? entryAt(this.#context.reader, place, this.#asked) : undefined
      // Nobody awaits the read of an entry that is kept.
      stored?.catch(() => undefined)
      this.#slots.set(id, (slot = { index, token, recordId, claims: [], stored }))
    }
    return slot
  }

  /** Only a new duplicate is refused. One from before the index stays writable, and the scan reports it. */
  async #commandOf({ index, token, recordId, claims, stored }: Slot): Promise<AtomicWrite | undefined> {
    const added = claims.findLast(({ isNew }) => isNew)
    const other = claims.find((each) => each !== added)
    if (added !== undefined && other !== undefined) throw notUnique(index, added.name, other.name)
    if (claims.length > 0 && claims.every(({ isKept }) => isKept)) return undefined
    const entry = await stored
    const owner = entry?.content && toHex(entry.content.record)
    // The entry stays with its record, which the scan may have passed. It would not meet the other one's duplicate then.
    const claim = claims.find(({ target }) => target.recordId === owner) ?? claims[0]
    const condition = stored === undefined ? {} : { ifPosition: entry?.position }
    const isOwn = stored === undefined || (owner !== undefined && this.#written.has(owner))
    if (claim === undefined)
      return isOwn ? deleteEntry(this.#context, index.placeOf(token, recordId), condition) : undefined
    // No condition covers this read, and one replica must not be able to hide the holder.
    const holder = entry && !isOwn ? await holderOf(this.#context.reader, index, token, entry, confirmed) : undefined
    if (holder === undefined) return putEntry(this.#context, index, token, claim.target, condition)
    if (added === undefined) return undefined
    throw this.#outdated === undefined ? notUnique(index, added.name, holder.name) : changed(this.#outdated)
  }
}

export function tooManyValues({ definition }: FieldIndex, name: string): RangeError {
  return new RangeError(
    `${JSON.stringify(name)} has more than ${tokensMax} values for the index ${definition.name}; shorten its arrays, or drop the index`,
  )
}

/** A value that was made from an outdated one may break an index which the next attempt keeps. */
function changed(name: string): CipherlogError {
  return new CipherlogError(
    'ERR_REJECTED_CHANGED',
    `The condition on ${JSON.stringify(name)} does not hold, so nothing was sent. Read the name again, then write.`,
  )
}

function notUnique({ namespace, definition }: FieldIndex, name: string, holder: string): CipherlogError {
  return new CipherlogError(
    'ERR_NOT_UNIQUE',
    `${JSON.stringify(name)} would have the same ${definition.fields.join(' and ')} as ${JSON.stringify(holder)}, which the unique index ${definition.name} of ${namespace} forbids; nothing was written.`,
    { details: { namespace, index: definition.name, name, holder } },
  )
}
