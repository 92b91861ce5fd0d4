/**
 * The definitions of a namespace's indexes. A key event names the sealed value that holds them, so a handle reads them
 * once for each event. Only the progress of their scans changes in between.
 */
import { CipherlogError, DecodeError } from '@cipherlog/core'
import type { IndexDefinition } from '@cipherlog/format/indexes'
import type { NamespaceIndexes } from '@cipherlog/registry'
import type { Reader } from '../read/reader.ts'
import { FieldIndex } from './field-index.ts'
import { definitionsPartition, readDefinitions, type StoredDefinitions } from './stored-definitions.ts'

/** Writes are cheaper once an index is ready, so a writer looks again after this time. */
const unreadyMsMax = 10_000

export interface Definitions extends Omit<StoredDefinitions, 'all'> {
  /** Undefined if the namespace has never had an index. */
  readonly entry: NamespaceIndexes | undefined
  readonly indexes: readonly FieldIndex[]
}

interface Loaded {
  readonly entry: NamespaceIndexes
  readonly definitions: Promise<Definitions>
  /** As they were first read under this event. */
  original: readonly IndexDefinition[] | undefined
  /** By the monotonic clock. */
  validUntil: number
}

export class DefinitionCache {
  readonly #reader: Reader
  readonly #loaded = new Map<string, Loaded>()

  constructor(reader: Reader) {
    this.#reader = reader
  }

  /**
   * The definitions under the proven registry, which may be outdated.
   * @param isFresh - reads the progress of the scans again.
   */
  async of(namespace: string, isFresh = false): Promise<Definitions> {
    const { view, replicas } = this.#reader.context
    const entry = view.current.registry.indexesOf(namespace)
    if (entry?.definitions === undefined) return { entry, indexes: [] }
    let loaded = this.#loaded.get(namespace)
    if (
      isFresh ||
      loaded?.entry.eventNumber !== entry.eventNumber ||
      loaded.entry.restoredBy !== entry.restoredBy ||
      loaded.validUntil <= replicas.clock.monotonic()
    ) {
      const original = loaded?.entry.eventNumber === entry.eventNumber ? loaded.original : undefined
      const next: Loaded = { entry, definitions: this.#read(entry, original), original, validUntil: Infinity }
      next.definitions.then(
        ({ indexes }) => {
          if (indexes.length > 0) next.original = indexes.map(({ definition }) => definition)
          if (!indexes.every(({ isReady }) => isReady)) next.validUntil = replicas.clock.monotonic() + unreadyMsMax
        },
        // The callers get the error, and the next one reads again.
        () => (next.validUntil = 0),
      )
      this.#loaded.set(namespace, (loaded = next))
    }
    try {
      return await loaded.definitions
    } catch (error) {
      // A client that cannot open the definitions gets no rejection, which would show it that the indexes are dropped.
      if (
        !(isLockedOut(error) || error instanceof DecodeError) ||
        (await view.refresh()).registry.indexesOf(namespace)?.eventNumber === entry.eventNumber
      )
        throw error
      return this.of(namespace)
    }
  }

  /** The definitions as they are now. */
  newest(namespace: string): Promise<Definitions> {
    return this.whileUnchanged(namespace, async () => {
      // Any linearizable answer reveals a newer key event, even if the namespace has had no index.
      await this.#reader.newest({ namespace }, definitionsPartition, { linearizable: true, replicas: 'one' })
      return this.of(namespace, true)
    })
  }

  /** Runs `read` again if its answers reveal that the indexes have changed, because old entries may then be gone. */
  async whileUnchanged<T>(namespace: string, read: () => Promise<T>): Promise<T> {
    const { view } = this.#reader.context
    const eventNumber = () => view.current.registry.indexesOf(namespace)?.eventNumber
    for (;;) {
      const before = eventNumber()
      const result = await read()
      await view.catchUp()
      if (eventNumber() === before) return result
    }
  }

  /** The index that answers lookups under a name. @throws CipherlogError `ERR_INDEX_UNKNOWN`, `ERR_INDEX_NOT_READY` */
  async ready(namespace: string, name: string): Promise<FieldIndex> {
    const isWanted = (index: FieldIndex) => index.definition.name === name && index.isReady
    const known = (await this.of(namespace)).indexes.find(isWanted)
    if (known !== undefined) return known
    const { indexes } = await this.newest(namespace)
    const found = indexes.find(isWanted)
    if (found !== undefined) return found
    if (!indexes.some(({ definition }) => definition.name === name)) throw unknownIndex(namespace, name, indexes)
    throw new CipherlogError(
      'ERR_INDEX_NOT_READY',
      `The index ${name} of ${namespace} may lack records, because it is being built or a group was restored. If nobody is building it, run \`cipherlog indexes check ${namespace} --repair\`.`,
      { details: { namespace, index: name } },
    )
  }

  async #read(entry: NamespaceIndexes, original: Loaded['original']): Promise<Definitions> {
    const { namespace } = entry
    try {
      const { all, ...stored } = await readDefinitions(this.#reader, entry, original)
      return { entry, indexes: all.map((each) => new FieldIndex(each, entry)), ...stored }
    } catch (cause) {
      if (!isLockedOut(cause)) throw cause
      throw new CipherlogError(
        cause.code,
        `${namespace} has indexes, which only a client that can read it may use or write. ${cause.message}`,
        { cause, details: { ...cause.details, namespace } },
      )
    }
  }
}

const isLockedOut = (error: unknown): error is CipherlogError =>
  error instanceof CipherlogError && (error.code === 'ERR_KEY_MISSING' || error.code === 'ERR_POLICY_READ')

export function unknownIndex(namespace: string, name: string, indexes: readonly FieldIndex[]): CipherlogError {
  const names = [...new Set(indexes.map(({ definition }) => definition.name))]
  const advice =
    names.length === 0
      ? `an operator creates it with \`cipherlog indexes create ${namespace} ${name} --field FIELD\``
      : `it has ${names.join(', ')}`
  return new CipherlogError('ERR_INDEX_UNKNOWN', `${namespace} has no index ${name}; ${advice}.`, {
    details: { namespace, index: name },
  })
}
