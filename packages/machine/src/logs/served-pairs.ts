/**
 * The pairs of a state that belong to its log. In a cluster with many logs, a state also holds data of other groups for
 * a while: data that the root log has handed over, and data that a group's predecessor had outside the group's range.
 * Replicas delete these at different times, so nothing may depend on them.
 */
import {
  Batched,
  batchesOf,
  compareBytes,
  concatBytes,
  concatenated,
  emptyBytes,
  filtered,
  utf8,
  type Sequence,
} from '@cipherlog/core'
import { storedCell, type SnapshotPair } from '@cipherlog/format'
import { routingKeyOf, rangeContains, type KeyRange } from '@cipherlog/registry'
import { withoutErasedValues } from '../state/erased-partitions.ts'
import { withoutExpired } from '../state/retention.ts'
import { groupKeys } from '../state/state-keys.ts'
import type { LogRole } from './log-role.ts'
import { stateLetters } from './state-records.ts'
import { decodeStored, type ReadableState } from '../state/state.ts'

type Pairs = Sequence<SnapshotPair>

/** Kinds of records that the root log keeps once it has handed its data over. */
const rootLetters = 'BEGLOXadgrtuwx'

/**
 * The kinds of records whose keys begin with their routing key, each with the keys that belong to a range: values, names
 * of cells, counters of appends, polls and erasures.
 */
export function routedRanges(range: KeyRange): ReadonlyMap<string, KeyRange> {
  const [from, to] = [boundOfPolls(range.from), range.to && boundOfPolls(range.to)]
  return new Map([
    ['k', range],
    ['n', range],
    ['o', range],
    ['p', { from, to }],
    ['z', range],
  ])
}

/**
 * All records of a poll belong to the routing key of its commands, which is the first of its namespace. A bound inside the
 * namespace therefore lies after all of them.
 */
function boundOfPolls(bound: Uint8Array): Uint8Array {
  const separator = bound.indexOf(0)
  const isInside = separator !== -1 && separator < bound.length - 1
  return isInside ? concatBytes(bound.subarray(0, separator), Uint8Array.of(1)) : bound
}

/**
 * The pairs of a snapshot, in order of key, as of the call.
 * @param logTime - the time of the batch record.
 * @param onExpired - called for each record that is left out because it has expired, or its partition is erased.
 */
export function snapshotPairs(
  state: ReadableState,
  log: Pick<LogRole, 'kept'>,
  logTime: number,
  onExpired?: () => void,
): Batched<SnapshotPair> {
  const pairs = withoutErasedValues(state, ownPairs(state, log), onExpired)
  return withoutExpired(pairs, logTime, onExpired)
}

function ownPairs(state: ReadableState, { kept }: Pick<LogRole, 'kept'>): Pairs {
  if (kept === undefined) return concatenated([...rootLetters].map((letter) => state.iterate(utf8(letter))))
  if (isWhole(kept)) return state.iterate(emptyBytes)
  return concatenated(
    stateLetters.map((letter): Pairs => {
      const prefix = utf8(letter)
      const range = routedRanges(kept).get(letter)
      if (range !== undefined) return pairsInRange(state, prefix, emptyBytes, range)
      const pairs = state.iterate(prefix)
      return letter === 'c' ? cellsIn(pairs, kept) : pairs
    }),
  )
}

/**
 * Keys of the data of other groups. A replica deletes them at its own pace, once every log that began with them is
 * durable. In the root log, the first key is the marker which says that the data is complete.
 */
export async function* outOfRangeKeys(
  state: ReadableState,
  { kept }: Pick<LogRole, 'kept'>,
): AsyncGenerator<Uint8Array> {
  if (kept !== undefined && isWhole(kept)) return
  if (kept === undefined) for await (const [key] of state.iterate(groupKeys.handedOver)) yield key
  if (kept === undefined) {
    for (const letter of stateLetters.filter((each) => !rootLetters.includes(each))) {
      for await (const [key] of state.iterate(utf8(letter))) yield key
    }
    return
  }
  for await (const [key, value] of state.iterate(utf8('c'))) {
    if (!rangeContains(kept, routingKeyOfPair(key, value))) yield key
  }
  // The log may have millions of values of its own, so they are not read.
  for (const [letter, own] of routedRanges(kept)) {
    for (const range of rangesBeside(own)) {
      for await (const [key] of pairsInRange(state, utf8(letter), emptyBytes, range)) yield key
    }
  }
}

function rangesBeside({ from, to }: KeyRange): KeyRange[] {
  const before = from.length === 0 ? [] : [{ from: emptyBytes, to: from }]
  return to === undefined ? before : [...before, { from: to }]
}

/** The routing keys of the values, counters of appends and cells in a range, in no order, each with the size of its pair. */
export async function* routingKeysIn(
  state: ReadableState,
  range: KeyRange,
): AsyncGenerator<{ readonly routingKey: Uint8Array; readonly bytes: number }> {
  const routed = ['k', 'o'].map((letter) => pairsInRange(state, utf8(letter), emptyBytes, range))
  for await (const pair of concatenated([cellsIn(state.iterate(utf8('c')), range), ...routed])) {
    yield { routingKey: routingKeyOfPair(...pair), bytes: pair[0].length + pair[1].length }
  }
}

/** The routing key of a cell (c), or of a record that is stored under its routing key. */
function routingKeyOfPair(pairKey: Uint8Array, value: Uint8Array): Uint8Array {
  if (pairKey[0] !== 0x63) return pairKey.subarray(1)
  const { namespace, key } = decodeStored(storedCell, value)
  return routingKeyOf(namespace, key)
}

/**
 * The pairs in a key range, as of the call, for a kind of record that is stored under its routing key.
 * @param prefix - the letter of the kind, and perhaps the first bytes of the routing key.
 * @param after - starts after this key.
 */
export function pairsInRange(
  state: Pick<ReadableState, 'get'> & { iterate(prefix: Uint8Array, after: Uint8Array, expected?: number): Pairs },
  prefix: Uint8Array,
  after: Uint8Array,
  range: KeyRange,
  expected?: number,
): Pairs {
  if (isWhole(range)) return state.iterate(prefix, after, expected)
  const { from, to } = range
  const letter = prefix.subarray(0, 1)
  const first = concatBytes(letter, from)
  const end = to && concatBytes(letter, to)
  if (compareBytes(first, after) <= 0) return upTo(end, state.iterate(prefix, after, expected))
  const startsHere = compareBytes(first.subarray(0, prefix.length), prefix) === 0
  const value = startsHere ? state.get(first) : undefined
  const rest = upTo(end, state.iterate(prefix, first, expected))
  return value === undefined ? rest : concatenated([[[first, value]], rest])
}

function isWhole({ from, to }: KeyRange): boolean {
  return from.length === 0 && to === undefined
}

function upTo(end: Uint8Array | undefined, pairs: Pairs): Pairs {
  return end === undefined ? pairs : new Batched(batchesUpTo(end, pairs))
}

async function* batchesUpTo(end: Uint8Array, pairs: Pairs): AsyncGenerator<readonly SnapshotPair[]> {
  for await (const batch of batchesOf(pairs)) {
    const beyond = batch.findIndex(([key]) => compareBytes(key, end) >= 0)
    yield beyond === -1 ? batch : batch.slice(0, beyond)
    if (beyond !== -1) return
  }
}

function cellsIn(pairs: Pairs, range: KeyRange): Pairs {
  return filtered(pairs, (pair) => rangeContains(range, routingKeyOfPair(...pair)))
}
