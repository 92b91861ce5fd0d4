/**
 * Reads the definitions that a key event names (docs/internals/design.md "Field indexes").
 *
 * Every writer of the namespace can replace the stored value. Definitions of its choice would make other writers publish hashes
 * of any field under a key that it knows. Invariant: only definitions that match the id in the event are returned.
 */
import { decode, DecodeError, equalBytes, toHex, unlessThrown } from '@cipherlog/core'
import { definitionsIdOf, indexDefinitions, inheritedCountOf, type IndexDefinition } from '@cipherlog/format/indexes'
import type { NamespaceIndexes } from '@cipherlog/registry'
import type { Value } from '@cipherlog/value/content'
import { keyMissing } from '../model/errors.ts'
import { versionsOf, type Version } from '../read/key-history.ts'
import { isGone } from '../read/proven-put.ts'
import { factsOf, type Reader } from '../read/reader.ts'
import { confirmed, isFaultyValue, opened } from './records.ts'

/** Tokens are hex, so no entry is in this partition. */
export const definitionsPartition = 'definitions'

export interface StoredDefinitions {
  readonly all: readonly IndexDefinition[]
  /** The position of the name's value, for a conditional write. Undefined if it has none. */
  readonly position?: string | undefined
  /** The client that has replaced or removed the value. The definitions are then those of an earlier version. */
  readonly replacedBy?: Uint8Array | undefined
}

/**
 * @param original - the definitions of an earlier call for the same event.
 * @throws DecodeError if a writer has replaced the definitions, and no version of them is left.
 */
export async function readDefinitions(
  reader: Reader,
  entry: NamespaceIndexes,
  original: readonly IndexDefinition[] | undefined,
): Promise<StoredDefinitions> {
  const id = entry.definitions!
  const [scope, name] = [{ namespace: entry.companion, partition: definitionsPartition }, toHex(id)]
  // The read is confirmed, because one replica must not make a writer leave out an index.
  const newest = await reader.newest(scope, name, confirmed)
  const stored = await opened(scope.namespace, newest, confirmed).catch((error: unknown) => {
    if (!isFaultyValue(error)) throw error
  })
  const position = newest === undefined || isGone(newest.put) ? undefined : factsOf(newest.put).position
  const versions = () => versionsOf(reader.context, scope, name, {})

  const inherited = inheritedCountOf(id)
  // Nobody else knew a random id before its event, so the first version is the operator's.
  const first = inherited === undefined ? (original ?? (await oldestOf(versions()))) : undefined
  const wanted = inherited === undefined ? first && definitionsIdOf(first, 0) : id
  const verified = (value: Value | undefined) => {
    const all = definitionsIn(value)
    return all && wanted && equalBytes(definitionsIdOf(all, inherited ?? 0), wanted) ? all : undefined
  }

  const current = verified(stored?.read.value)
  if (current !== undefined) return { all: current, position }
  let replacedBy = newest?.put.client
  for await (const { value, client } of versions()) {
    replacedBy ??= client
    const all = verified(value)
    if (all !== undefined) return { all, position, replacedBy }
  }
  // The restore of a group can lose the definitions.
  if (replacedBy === undefined && entry.restoredBy > 0) return { all: [] }
  throw new DecodeError(
    'ERR_DECODE_CONTENT',
    `${replacedBy === undefined ? 'A client' : `Client ${toHex(replacedBy)}`} has replaced or erased the definitions of the indexes of ${entry.namespace}. An operator revokes it, runs \`cipherlog indexes drop ${entry.namespace} INDEX\`, which then drops all indexes, and creates them again.`,
    { details: { namespace: entry.namespace, client: replacedBy } },
  )
}

/** @throws CipherlogError `ERR_KEY_MISSING` if this keyring cannot open the oldest version. No later one may stand in for it. */
async function oldestOf(versions: AsyncIterable<Version>): Promise<readonly IndexDefinition[] | undefined> {
  let oldest: Version | undefined
  for await (const version of versions) oldest = version
  if (oldest?.problem === 'ERR_KEY_MISSING') throw keyMissing('the key version under which the indexes were defined')
  return definitionsIn(oldest?.value)
}

/** Undefined if a faulty writer has stored something else. */
function definitionsIn(value: Value | undefined): readonly IndexDefinition[] | undefined {
  if (!(value instanceof Uint8Array)) return undefined
  return unlessThrown(DecodeError, () => decode(indexDefinitions, value).indexes)
}
