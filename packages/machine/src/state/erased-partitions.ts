/**
 * The values of erased partitions (rules 7). An erasure writes one record, however many values the partition has. The earlier
 * values then count as absent. As with expired ones, snapshots leave them out, and each replica deletes them at its own pace.
 *
 * Invariant: no verdict, answer or snapshot depends on whether a replica has deleted such a value yet.
 */
import { Batched, batchesOf, compareBytes, concatBytes, encode, release, type Sequence } from '@cipherlog/core'
import { partitionOfKey, storedErasure, storedValue, type SnapshotPair, type StoredErasure } from '@cipherlog/format'
import { isAfter } from './positions.ts'
import { stateKeys, statePrefixes } from './state-keys.ts'
import { decodeStored, type ReadableState, type State } from './state.ts'

type Records = Pick<State, 'get'>

/** The newest erasure of the partition that a stored key belongs to. */
export function partitionErasureOf(
  state: Records,
  namespace: string,
  key: Uint8Array | undefined,
): StoredErasure | undefined {
  const partition = partitionOfKey(key)
  return partition && ofWholePartition(state.get(stateKeys.erasure(namespace, partition)))
}

/**
 * The record of a value, or undefined if its partition was erased since. A record that has a commitment, or hides a value
 * under an earlier name key, is marked as `removed` instead.
 */
export function valueRecord(state: Records, namespace: string, key: Uint8Array): Uint8Array | undefined {
  const bytes = state.get(stateKeys.value(namespace, key))
  return bytes && afterErasure(bytes, partitionErasureOf(state, namespace, key))
}

/**
 * Gives the values of pairs as {@link valueRecord} does. It looks a partition up once for each run of its values, so it
 * may miss an erasure that comes meanwhile.
 */
export function valuesAfterErasures(state: Records): (pair: SnapshotPair) => Uint8Array | undefined {
  if (state.get(stateKeys.newestErasure) === undefined) return ([, value]) => value
  let last: { key: Uint8Array; erasure: StoredErasure | undefined } | undefined
  return ([pairKey, value]) => {
    const key = erasureKeyOf(pairKey)
    if (key === undefined) return value
    if (last === undefined || compareBytes(last.key, key) !== 0)
      last = { key, erasure: ofWholePartition(state.get(key)) }
    return afterErasure(value, last.erasure)
  }
}

/**
 * Leaves out the values that a replica may have deleted. The log advances while a snapshot is read, so the erasures are
 * taken as of the call, and are read alongside the values, which have the same order.
 * @param onErased - called for each value that is left out.
 */
export function withoutErasedValues(
  state: ReadableState,
  pairs: Sequence<SnapshotPair>,
  onErased?: () => void,
): Sequence<SnapshotPair> {
  if (state.get(stateKeys.newestErasure) === undefined) return pairs
  const records = state.iterate(statePrefixes.erasures)
  async function* batches(): AsyncGenerator<SnapshotPair[]> {
    const erasures = new Batched(batchesOf(records))[Symbol.asyncIterator]()
    let next: IteratorResult<SnapshotPair> | undefined
    try {
      for await (const batch of batchesOf(pairs)) {
        const kept: SnapshotPair[] = []
        for (const pair of batch) {
          const key = erasureKeyOf(pair[0])
          let erasure: StoredErasure | undefined
          if (key !== undefined) {
            next ??= await erasures.next()
            while (!next.done && compareBytes(next.value[0], key) < 0) next = await erasures.next()
            if (!next.done && compareBytes(next.value[0], key) === 0) erasure = ofWholePartition(next.value[1])
          }
          if (afterErasure(pair[1], erasure) === undefined) onErased?.()
          else kept.push(pair)
        }
        yield kept
      }
    } finally {
      await (next === undefined ? release(records) : erasures.return?.(undefined))
    }
  }
  return new Batched(batches())
}

/** Under older rules, a key of 16 bytes could be erased as a name. Its record says nothing about a partition. */
function ofWholePartition(record: Uint8Array | undefined): StoredErasure | undefined {
  const erasure = record && decodeStored(storedErasure, record)
  return erasure?.wholePartition === undefined ? undefined : erasure
}

function afterErasure(bytes: Uint8Array, erasure: StoredErasure | undefined): Uint8Array | undefined {
  if (erasure === undefined) return bytes
  const value = decodeStored(storedValue, bytes)
  if (!isAfter(erasure, value)) return bytes
  return value.removed === undefined ? undefined : encode(storedValue, { ...value, removed: true })
}

/** The state key of the erasure that could cover a pair; undefined unless the pair is a value in a partition. */
function erasureKeyOf(pairKey: Uint8Array): Uint8Array | undefined {
  if (pairKey[0] !== statePrefixes.values[0]) return undefined
  const keyAt = pairKey.indexOf(0) + 1
  const partition = partitionOfKey(pairKey.subarray(keyAt))
  return partition && concatBytes(statePrefixes.erasures, pairKey.subarray(1, keyAt + partition.length))
}
