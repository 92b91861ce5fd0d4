/**
 * The definitions of a namespace's indexes. A key event names the sealed value that holds them, so a handle reads them
 * once for each event. Only the progress of their scans changes in between.
 */
import { CipherlogError, decode, DecodeError, toHex } from '@cipherlog/core'
import { indexDefinitions, type IndexDefinition } from '@cipherlog/format/indexes'
import type { NamespaceIndexes } from '@cipherlog/registry'
import type { Value } from '../model/content.ts'
import type { Reader } from '../read/reader.ts'
import { FieldIndex } from './field-index.ts'

/** Tokens are hex, so no entry is in this partition. */
export const definitionsPartition = 'definitions'

/** Writes are cheaper once an index is ready, so a writer looks again after this time. */
const unreadyMsMax = 10_000

export interface Definitions {
  /** Undefined if the namespace has never had an index. */
  readonly entry: NamespaceIndexes | undefined
  readonly indexes: readonly FieldIndex[]
}

interface Loaded {
  readonly entry: NamespaceIndexes
  readonly indexes: Promise<readonly FieldIndex[]>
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
    if (isFresh || loaded?.entry.eventNumber !== entry.eventNumber || loaded.validUntil <= replicas.clock.monotonic()) {
      const next: Loaded = { entry, indexes: this.#read(entry, entry.definitions), validUntil: Infinity }
      next.indexes.then(
        (all) => all.every(({ isReady }) => isReady) || (next.validUntil = replicas.clock.monotonic() + unreadyMsMax),
        // The callers get the error, and the next one reads again.
        () => (next.validUntil = 0),
      )
      this.#loaded.set(namespace, (loaded = next))
    }
    try {
      return { entry, indexes: await loaded.indexes }
    } catch (error) {
      // A client that cannot open the definitions gets no rejection, which would show it that the indexes are dropped.
      if (
        !isLockedOut(error) ||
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

  /** The read is confirmed, because one replica must not make a writer leave out an index. */
  async #read(entry: NamespaceIndexes, id: Uint8Array): Promise<readonly FieldIndex[]> {
    const { namespace, companion } = entry
    const asked = { linearizable: true, replicas: 'one', confirmed: true } as const
    try {
      const read = await this.#reader.read({ namespace: companion, partition: definitionsPartition }, toHex(id), asked)
      // The restore of a group can lose the definitions.
      return read === undefined ? [] : definitionsIn(read.value).map((each) => new FieldIndex(each, entry))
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

/** @throws DecodeError if a faulty writer has replaced the definitions. */
export function definitionsIn(value: Value): readonly IndexDefinition[] {
  if (value instanceof Uint8Array) return decode(indexDefinitions, value).indexes
  throw new DecodeError('ERR_DECODE_CONTENT', 'A faulty writer has replaced the definitions of the indexes.')
}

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
