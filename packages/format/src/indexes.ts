/**
 * Field indexes (rules 5). The definitions and the entries are sealed values of a companion namespace, so servers see
 * neither fields nor their values. Only `set-indexes` is public.
 */
import {
  array,
  boolean,
  bytes,
  concatBytes,
  constant,
  encode,
  equalBytes,
  record,
  text,
  tuple,
  uint,
  utf8,
  type TypeOf,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { bodiesBytesMax, keyBytesMax } from './command-bundle.ts'
import { formatVersion, id16, namespaceName } from './common.ts'

/** The most indexes of a namespace. One that is being rebuilt counts twice. */
export const indexesMax = 16
export const fieldsPerIndexMax = 8

/**
 * The key operation that changes the indexes of a `kv` namespace. The first one creates the companion, whose name is the
 * namespace's with `.indexes` appended.
 */
export const setIndexes = record(
  'set-indexes',
  {
    namespace: [1, namespaceName],
    /** The number of the last event that changed or restored these indexes; 0 if there was none. */
    replaces: [2, uint()],
  },
  {
    /** The id of the definitions, which in hex is their name in the companion's partition `definitions`. Absent: there is no index. */
    definitions: [3, id16],
  },
)

const indexDefinition = record(
  'index-definition',
  {
    id: [1, bytes(8)],
    name: [2, text(64)],
    /** Paths such as `owner.email`. */
    fields: [3, array(text(256), fieldsPerIndexMax, 1)],
    unique: [4, boolean()],
    ignoreCase: [5, boolean()],
    /** The random key of its tokens. */
    key: [6, bytes(32)],
  },
  {
    /** The scan that gives existing records their entries. */
    scan: [
      7,
      record(
        'index-scan',
        {
          /** The number of the event under which it began. The restore of a group makes earlier scans void. */
          since: [1, uint()],
          records: [2, uint()],
          /** The records among them that have an entry. */
          indexed: [4, uint()],
        },
        /** Where it continues. Absent: it is complete. */
        { cursor: [3, text(8192)] },
      ),
    ],
  },
)
export type IndexDefinition = TypeOf<typeof indexDefinition>

export const indexDefinitions = record('index-definitions', {
  version: [0, constant(formatVersion)],
  indexes: [1, array(indexDefinition, indexesMax)],
})

const idPrefix = utf8('idx')

/**
 * The id by which a key event commits to definitions: `idx`, one byte for `inherited`, and the first 12 bytes of the hash of
 * the definitions without their scans.
 * @param inherited - the number of leading indexes whose keys are exposed. They come from definitions with a random id, which a
 *   writer may have chosen, or a former reader knows them.
 */
export function definitionsIdOf(indexes: readonly IndexDefinition[], inherited: number): Uint8Array {
  const bare = indexes.map(({ scan: _scan, ...definition }) => definition)
  const hash = labelledHash(
    labels.indexDefinitions,
    encode(indexDefinitions, { version: formatVersion, indexes: bare }),
  )
  return concatBytes(idPrefix, Uint8Array.of(inherited), hash.subarray(0, 12))
}

/** As in {@link definitionsIdOf}. Undefined for the random ids of version 0.2.0, which commit to nothing. */
export function inheritedCountOf(id: Uint8Array): number | undefined {
  const count = id[idPrefix.length]!
  return equalBytes(id.subarray(0, idPrefix.length), idPrefix) && count <= indexesMax ? count : undefined
}

/**
 * The value of an entry. Its partition is the token in hex. Its name is `unique` in a unique index, and otherwise
 * `record` in hex.
 */
export const indexEntry = record('index-entry', {
  /** The id of the index. */
  index: [1, bytes(8)],
  /** Identifies the record under every name key. */
  record: [2, id16],
  /** The stored key of the record. */
  key: [3, bytes(1, keyBytesMax)],
})
export type IndexEntry = TypeOf<typeof indexEntry>

/**
 * CBOR [partition or empty, texts], keyed by the index key; the first 16 bytes of the MAC count. With label `index-token`
 * the texts are the values of the fields, each after a letter for its type. With label `index-record` the text is the name.
 */
export const indexHashInput = tuple(text(1024), array(text(bodiesBytesMax), fieldsPerIndexMax, 1))
