/**
 * Creates, rebuilds, drops and checks indexes. Each call continues where an interrupted one stopped.
 *
 * A change stores new definitions under their hash, and a key event then makes them valid. Once the groups of the
 * namespace have that event, they reject every write that does not keep the new indexes. A scan adds the older records.
 */
import {
  definitionsPartition,
  kvAt,
  scanEntries,
  scanRecords,
  unknownIndex,
  type Definitions,
  type Duplicate,
} from '@cipherlog/client/indexes'
import {
  findNamespace,
  groupsSynced,
  isProblemOfValue,
  requireRulesForWrites,
  type EventSender,
  type FieldIndex,
  type Indexes,
} from '@cipherlog/client/internal'
import { CipherlogError, counted, DecodeError, encode, equalBytes, errorCode, toHex } from '@cipherlog/core'
import { definitionsIdOf, indexDefinitions, indexesMax, type IndexDefinition } from '@cipherlog/format/indexes'
import { exposedIndexCount } from '@cipherlog/registry/access'
import type { Value } from '@cipherlog/value/content'
import { lockedOutByIndex } from './access/held-keys.ts'
import { checkedFields, shapeOf } from './schema/index-shape.ts'

/** An interrupted scan repeats the work of at most this time. */
const saveEveryMs = 2_000
const duplicatesMax = 100

/**
 * The fields of a new index. Only values of the same type are equal, so `2019` does not find `'2019'`, and Unicode forms of a text are
 * equal. A record is not listed if its field is missing, empty text, null or an object. Fields in the same array, such as `owners.id`
 * and `owners.since`, count together only within one element. The entries are stored in the namespace `NAME.indexes`.
 */
export interface NewIndex {
  /** 1 to 8 paths, such as `email` or `owner.id`. An array gives one entry for each of its elements. */
  readonly fields: readonly string[]
  /** If true, no two records of a partition may have the same values. */
  readonly unique?: boolean | undefined
  /** If true, texts that differ only in letter case are equal, as are `Straße` and `STRASSE`. For `unique`, so are `ı` and `i`. */
  readonly ignoreCase?: boolean | undefined
  /** If true, the index is created although some writers cannot read the namespace, and so can no longer write it. */
  readonly lockOutWriters?: boolean | undefined
}

export interface IndexProgress {
  /** `records` while records get their entries, and `entries` while stale entries are looked for. */
  readonly step: 'records' | 'entries'
  readonly done: number
}

export interface IndexWorkOptions {
  readonly onProgress?: ((progress: IndexProgress) => void) | undefined
}

/** The work of a call on indexes. A check without `repair` only counts entries, and the other calls also write or delete them. */
export interface IndexReport {
  readonly records: number
  /** The records that have the fields of an index. */
  readonly indexed: number
  /**
   * The entries that were missing when the call scanned their records. `createIndex`, `rebuildIndex` and a repair have **written** them,
   * so a new index over three records succeeds with `missing: 3`. Only after a check without `repair` are they still missing.
   */
  readonly missing: number
  /** Entries of erased records or of dropped indexes. They change no result. */
  readonly stale: number
  /** The entries whose loss the operators have accepted, if there are any. They cannot be deleted, and no lookup returns them. */
  readonly lost?: number
  /** The first hundred pairs of records that break a unique index. */
  readonly duplicates: readonly Duplicate[]
  /** From a check: each index, with the number of records that have its fields. */
  readonly indexes?: readonly { readonly name: string; readonly records: number }[]
  /** True if the index was ready before the call. The counts are then those of its last scan. */
  readonly wasReady?: true
  /** From a check: the id of a client that has replaced the stored definitions. A repair stores the right ones again. */
  readonly replacedBy?: Uint8Array
}

type Swept = Pick<IndexReport, 'stale' | 'lost'>

const nothing: IndexReport = { records: 0, indexed: 0, missing: 0, stale: 0, duplicates: [] }

export class IndexAdmin {
  readonly #events: EventSender
  readonly #indexes: Indexes
  readonly #namespace: string
  readonly #onProgress: IndexWorkOptions['onProgress']

  constructor(events: EventSender, indexes: Indexes, namespace: string, { onProgress }: IndexWorkOptions) {
    this.#events = events
    this.#indexes = indexes
    this.#namespace = namespace
    this.#onProgress = onProgress
  }

  async create(name: string, given: NewIndex): Promise<IndexReport> {
    const { unique = false, ignoreCase = false } = given
    const wanted = { name, fields: checkedFields(name, given.fields), unique, ignoreCase }
    const existing = named(await this.#begin(), name)
    if (existing.length === 0 && given.lockOutWriters !== true) this.#checkWritersRead()
    const isChanged = await this.#change((all) => {
      const other = all.find((each) => each.name === name)
      if (other === undefined) return [...all, this.#fresh(wanted)]
      if (shapeOf(other) === shapeOf(wanted)) return undefined
      const present = `fields ${other.fields.join(', ')}; unique ${other.unique}; ignoreCase ${other.ignoreCase}`
      const message = `${this.#namespace} has an index ${name} with other fields or options (${present}); give these, drop it first, or choose another name.`
      throw new CipherlogError('ERR_INDEX_EXISTS', message, { details: { namespace: this.#namespace, index: name } })
    })
    return isChanged ? this.#build(name) : nothing
  }

  /** The old index answers lookups until the new one is ready. */
  async rebuild(name: string): Promise<IndexReport> {
    const { indexes } = await this.#begin()
    if (named({ indexes }, name).length === 0) throw unknownIndex(this.#namespace, name, indexes)
    const isAdded = await this.#change((all, inherited) => {
      const same = all.filter((each) => each.name === name)
      const newest = same.at(-1)
      // An interrupted rebuild continues, unless its key is exposed too.
      const needsKey = newest !== undefined && (same.length === 1 || inherited.includes(newest))
      return needsKey ? [...all, this.#fresh(newest)] : undefined
    })
    if (!isAdded) return nothing
    const report = await this.#build(name)
    const isReplaced = await this.#change((all) => {
      const newest = all.findLast((each) => each.name === name)
      const rest = all.filter((each) => each.name !== name || each === newest)
      return rest.length < all.length ? rest : undefined
    })
    if (!isReplaced) return report
    await this.#events.confirmInGroups()
    return { ...report, ...(await this.#sweepAfter(`The index ${name} is rebuilt, and answers lookups`)) }
  }

  async drop(name: string): Promise<IndexReport> {
    // Definitions that a faulty writer has replaced can only be dropped as a whole.
    const before = await this.#begin().catch(unlessDamaged)
    const isKnown = before === undefined || named(before, name).length > 0
    const without = (all: readonly IndexDefinition[]) => all.filter((each) => each.name !== name)
    // The restore of a group can lose the definitions that the registry names.
    const isLost = before?.entry?.definitions !== undefined && before.indexes.length === 0
    if ((isKnown || isLost) && !(await this.#change(without, before === undefined))) return nothing
    // A group that lacks the removal still answers lookups, from entries that nobody keeps up.
    await this.#events.confirmInGroups()
    const swept = await this.#sweepAfter(`${this.#namespace} has no index ${name} any more`)
    if (!isKnown && !isLost && swept.stale === 0) throw unknownIndex(this.#namespace, name, before.indexes)
    return { ...nothing, ...swept }
  }

  async check(repair: boolean): Promise<IndexReport> {
    const definitions = await this.#begin()
    const { indexes, replacedBy } = definitions
    if (repair && replacedBy !== undefined) await this.#update(({ definition }) => definition)
    const report = indexes.length === 0 ? nothing : await this.#scan(definitions, indexes, repair)
    const { records, missing, duplicates } = report
    const found = `The check of ${counted(records, 'record')} has ${repair ? 'added' : 'found'} ${missing} missing entries, and found ${counted(duplicates.length, 'duplicate')}`
    return { ...report, ...(await this.#sweepAfter(found, repair)), ...(replacedBy && { replacedBy }) }
  }

  async #begin(): Promise<Definitions> {
    const { view } = this.#events.log
    await findNamespace(view, this.#namespace, 'kv')
    await requireRulesForWrites(view, 'indexes')
    return this.#definitions()
  }

  #definitions(): Promise<Definitions> {
    const { writer, definitions } = this.#indexes
    return writer.contexts.beforeSending(undefined, () => definitions.newest(this.#namespace))
  }

  #fresh({ name, fields, unique, ignoreCase }: Omit<IndexDefinition, 'id' | 'key'>): IndexDefinition {
    const { random } = this.#events.log
    return { id: random.bytes(8), name, fields, unique, ignoreCase, key: random.bytes(32) }
  }

  #checkWritersRead(): void {
    const name = this.#namespace
    const lockedOut = lockedOutByIndex(this.#events.log, name)
    if (lockedOut.length === 0) return
    const names = lockedOut.slice(0, 20).map(({ id, label }) => label ?? toHex(id))
    throw new CipherlogError(
      'ERR_INDEX_WRITERS',
      `Only readers can write to a namespace with indexes, and ${counted(lockedOut.length, 'writer')} of ${name} cannot read it: ${names.join(', ')}. Make them readers, or accept that their writes fail with \`--lock-out-writers\` (\`lockOutWriters\`).`,
      { details: { namespace: name, clients: lockedOut.map(({ id }) => toHex(id)) } },
    )
  }

  /**
   * @param edit - returns the new definitions, or undefined if they stay. It keeps their order, and adds new ones at the end.
   *   It is called again if another operator was faster. `inherited` is explained at {@link definitionsIdOf}.
   * @returns false if an event was only drafted. Nothing may follow it then.
   */
  async #change(
    edit: (
      all: readonly IndexDefinition[],
      inherited: readonly IndexDefinition[],
    ) => readonly IndexDefinition[] | undefined,
    areDamaged = false,
  ): Promise<boolean> {
    const events = this.#events
    const namespace = this.#namespace
    const entryNow = () => events.registry.indexesOf(namespace)
    const current = async () => {
      const { indexes = [] } = areDamaged ? {} : await this.#definitions()
      const all = indexes.map((each) => each.definition)
      return [all, all.slice(0, exposedIndexCount(events.log.view.current.registry, namespace))] as const
    }
    if (edit(...(await current())) === undefined) return true
    const operation = async () => {
      const [all, inherited] = await current()
      const entry = entryNow()
      // The first event creates the namespace that holds the definitions.
      const indexes = entry === undefined ? [] : (edit(all, inherited) ?? all)
      if (indexes.length > indexesMax) {
        throw new RangeError(
          `a namespace has at most ${indexesMax} indexes, and one that is being rebuilt counts twice`,
        )
      }
      const inheritedCount = indexes.filter((each) => inherited.includes(each)).length
      const definitions = indexes.length === 0 ? undefined : definitionsIdOf(indexes, inheritedCount)
      // The definitions in use are not stored again, because a scan may have saved its progress since they were read.
      const isInUse = definitions && entry?.definitions && equalBytes(definitions, entry.definitions)
      if (definitions !== undefined && isInUse !== true)
        await this.#store(entry!.companion).put(toHex(definitions), encoded(indexes))
      return { type: 'setIndexes', namespace, replaces: entry?.eventNumber ?? 0, definitions } as const
    }
    const isFirst = entryNow() === undefined
    await events.submit(operation, { inGroups: false })
    if (events.isDraft) return false
    return isFirst ? this.#change(edit) : true
  }

  #store(companion: string) {
    return kvAt<Value>(this.#indexes, { namespace: companion, partition: definitionsPartition })
  }

  /** @throws CipherlogError `ERR_NOT_UNIQUE` if existing records break the index, which then stays unready. */
  async #build(name: string): Promise<IndexReport> {
    const definitions = await this.#definitions()
    const index = named(definitions, name).at(-1)
    if (index === undefined) throw unknownIndex(this.#namespace, name, definitions.indexes)
    if (index.isReady) return { ...nothing, records: index.scan!.records, indexed: index.scan!.indexed, wasReady: true }
    const { indexes: _counts, ...report } = await this.#scan(definitions, [index], true, index.scan)
    const { duplicates } = report
    if (report.records > 0 && report.indexed === 0)
      this.#events.warn({
        code: 'index-empty',
        severity: 'warning',
        message: `No record has a value in ${index.definition.fields.join(' and ')}, so the index ${name} of ${this.#namespace} is empty. Check the spelling and the letter case.`,
      })
    if (duplicates.length === 0) return report
    const [first, second] = duplicates[0]!.names.map((each) => JSON.stringify(each))
    throw new CipherlogError(
      'ERR_NOT_UNIQUE',
      `The unique index ${name} is not ready, because records such as ${first} and ${second} have the same ${index.definition.fields.join(' and ')}. Until it is ready, it answers no lookup, and refuses writes that add a duplicate. Change or delete these records and repeat this call, or drop the index.`,
      { details: { namespace: this.#namespace, index: name, duplicates } },
    )
  }

  /** A repair saves its progress for each index without a duplicate, and so makes that index ready at its end. */
  async #scan(
    { entry }: Definitions,
    indexes: readonly FieldIndex[],
    repair: boolean,
    begun?: IndexDefinition['scan'],
  ): Promise<IndexReport> {
    const { clock } = this.#events.log
    if (repair) await this.#untilSynced(entry!.eventNumber)
    let scan = begun ?? {
      since: Math.max(entry!.eventNumber, entry!.restoredBy),
      records: 0,
      indexed: 0,
      cursor: undefined,
    }
    const duplicates: Duplicate[] = []
    const broken = new Set<string>()
    const counts = indexes.map(({ definition: { name } }) => ({ name, records: 0 }))
    let [missing, savedAt] = [0, clock.monotonic()]
    do {
      this.#events.throwIfEnded()
      const page = await scanRecords(this.#indexes, this.#namespace, indexes, { after: scan.cursor, repair })
      scan = {
        since: scan.since,
        records: scan.records + page.records,
        indexed: scan.indexed + page.indexed,
        cursor: page.next,
      }
      missing += page.missing
      for (const [i, count] of page.counts.entries()) counts[i]!.records += count
      for (const { index } of page.duplicates) broken.add(index)
      duplicates.push(...page.duplicates.slice(0, duplicatesMax - duplicates.length))
      if (repair && (scan.cursor === undefined || clock.monotonic() - savedAt >= saveEveryMs)) {
        const advancing = indexes.filter(({ isReady, definition }) => !isReady && !broken.has(definition.name))
        await this.#save(advancing, scan)
        savedAt = clock.monotonic()
      }
      this.#onProgress?.({ step: 'records', done: scan.records })
    } while (scan.cursor !== undefined)
    return { records: scan.records, indexed: scan.indexed, missing, stale: 0, duplicates, indexes: counts }
  }

  async #untilSynced(number: number): Promise<void> {
    for await (const { group, follows } of groupsSynced(this.#events.log, { number }, { namespace: this.#namespace })) {
      if (follows) continue
      throw new CipherlogError(
        'ERR_UNAVAILABLE',
        `Group ${group} has not synced the change of the indexes; repeat this call once a majority of its members is running.`,
      )
    }
  }

  async #save(indexes: readonly FieldIndex[], scan: NonNullable<IndexDefinition['scan']>): Promise<void> {
    if (indexes.length === 0) return
    const isScanned = ({ id }: IndexDefinition) => indexes.some(({ definition }) => equalBytes(definition.id, id))
    // Another scan may have finished meanwhile.
    const all = await this.#update(({ definition, isReady }) =>
      isScanned(definition) && !isReady ? { ...definition, scan } : definition,
    )
    if (!all.some(({ definition }) => isScanned(definition)))
      throw unknownIndex(this.#namespace, indexes[0]!.definition.name, all)
  }

  /** Stores the verified definitions again, with other scans. @returns the indexes as they were read. */
  async #update(change: (index: FieldIndex) => IndexDefinition): Promise<readonly FieldIndex[]> {
    for (;;) {
      this.#events.throwIfEnded()
      const { entry, indexes, position: ifPosition } = await this.#definitions()
      if (indexes.length === 0) return indexes
      try {
        await this.#store(entry!.companion).put(toHex(entry!.definitions!), encoded(indexes.map(change)), {
          ifPosition,
        })
        return indexes
      } catch (error) {
        if (errorCode(error) !== 'ERR_REJECTED_CHANGED') throw error
      }
    }
  }

  /** @param done - what the call has achieved even if an entry is unavailable. */
  #sweepAfter(done: string, repair = true): Promise<Swept> {
    return this.#sweep(repair).catch((cause: unknown) => {
      if (errorCode(cause) !== 'ERR_UNAVAILABLE') throw cause
      const message = `${done}, but some old entries may be left, which no lookup returns. ${(cause as Error).message}`
      throw new CipherlogError('ERR_UNAVAILABLE', message, { cause, details: (cause as CipherlogError).details })
    })
  }

  async #sweep(repair: boolean): Promise<Swept> {
    const { entry } = await this.#definitions()
    let [stale, done] = [0, 0]
    const lost = new Set<string>()
    const onLost = (key: string): void => void lost.add(key)
    for (let after: string | undefined; entry !== undefined;) {
      this.#events.throwIfEnded()
      const page = await scanEntries(this.#indexes, this.#indexes.definitions, entry, { after, repair, onLost })
      stale += page.stale
      this.#onProgress?.({ step: 'entries', done: (done += page.entries) })
      if ((after = page.next) === undefined) break
    }
    return { stale, ...(lost.size > 0 && { lost: lost.size }) }
  }
}

const named = ({ indexes }: Pick<Definitions, 'indexes'>, name: string) =>
  indexes.filter(({ definition }) => definition.name === name)

const encoded = (indexes: readonly IndexDefinition[]) => encode(indexDefinitions, { version: 1, indexes: [...indexes] })

function unlessDamaged(error: unknown): undefined {
  // The same error about an answer of a replica says nothing about the definitions.
  if (error instanceof DecodeError && isProblemOfValue(error)) return undefined
  throw error
}
