/**
 * The field indexes of a handle (docs/internals/design.md "Field indexes"). The module is loaded when a handle first
 * meets an index.
 */
import type { Value } from '@cipherlog/value/content'
import type { NameScope } from '../keys/names.ts'
import type { Deadline } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import type { Listed } from '../read/listing.ts'
import type { Reader } from '../read/reader.ts'
import type { Commands, Transaction, TransactionFound } from '../transactions/attempt.ts'
import { Committer } from '../transactions/commit.ts'
import type { Kv } from '../values/kv.ts'
import type { Done } from '../write/done.ts'
import type { Call } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'
import { DefinitionCache } from './definitions.ts'
import { kvAt, type IndexContext } from './entries.ts'
import { find, readyIndex, type FindOptions, type Lookup } from './find.ts'
import { writeIndexed } from './indexed-write.ts'
import { confirmed, entryAt, entryIn, recordNamed, recordOf } from './records.ts'
import { isStale } from './scan.ts'
import { withEntries } from './with-entries.ts'

export class Indexes implements IndexContext {
  readonly reader: Reader
  readonly writer: Writer
  readonly definitions: DefinitionCache
  readonly #committer: Committer

  constructor(reader: Reader, writer: Writer) {
    this.reader = reader
    this.writer = writer
    this.definitions = new DefinitionCache(reader)
    this.#committer = new Committer(writer)
  }

  find(lookup: Lookup, options: FindOptions): AsyncGenerator<Listed> {
    return find(this.reader, this.definitions, lookup, options)
  }

  write(call: Call): Promise<Done[]> {
    return writeIndexed(this.writer, this.#committer, call)
  }

  withEntries(commands: Commands, deadline: Deadline | undefined): Promise<Commands> {
    return this.writer.contexts.beforeSending(deadline, () => withEntries(this, this.definitions, commands))
  }

  /**
   * A lookup in a unique index, as part of a transaction. The transaction reads the entry, which every record that gains
   * the value writes.
   * @param written - the names in the handle's scope that the transaction has written.
   * @returns the record, and the number of the key event whose index was used.
   */
  async findOneIn<T>(
    tx: Pick<Transaction, 'get'>,
    kv: Kv<T>,
    lookup: Lookup,
    written: readonly string[],
  ): Promise<{ readonly found: TransactionFound<T> | undefined; readonly eventNumber: number }> {
    const { contexts } = this.writer
    const index = await contexts.beforeSending(undefined, () => readyIndex(this.definitions, lookup))
    const token = index.tokenFor(lookup, lookup.value)
    const place = index.placeOf(token, '')
    const read = await tx.get(kvAt<Value>(this, place), place.name)
    const holder =
      read &&
      (await contexts.beforeSending(undefined, () => recordOf(this.reader, kv.namespace, entryIn(read), confirmed)))
    const names = holder === undefined || holder.partition !== kv.partition ? written : [...written, holder.name]
    for (const name of names) {
      const found = await tx.get(kv, name)
      if (found === undefined || !index.matches(found.value as Value, lookup.value)) continue
      return { found: { ...found, name }, eventNumber: index.eventNumber }
    }
    return { found: undefined, eventNumber: index.eventNumber }
  }

  /**
   * Erases a record by `erase`, and deletes its entries afterwards. A stale entry holds nothing readable, so the erasure
   * neither waits for the index nor fails with it.
   */
  async erasing(scope: NameScope, name: string, erase: () => Promise<Done>): Promise<Done> {
    const record = await recordNamed(this.reader, scope, name, { linearizable: true, replicas: 'one' }).catch(noResult)
    const done = await erase()
    const tidy = async (value: Value) => {
      for (const index of (await this.definitions.of(scope.namespace)).indexes) {
        const places = index.tokensOf(scope, value)?.map((token) => index.placeOf(token, index.idOf(scope, name))) ?? []
        await Promise.all(
          places.map(async (place) => {
            const entry = await entryAt(this.reader, place, { linearizable: true, replicas: 'one' })
            return entry && isStale(this, index, place, entry, true)
          }),
        )
      }
    }
    if (record !== undefined) await tidy(record.read.value).catch(noResult)
    return done
  }
}
