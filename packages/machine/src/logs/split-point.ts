/**
 * The default split point of a group: a routing key with about as many values and cells before it as after it. It is
 * advice for the caller who gives the order, and not part of the state.
 *
 * A namespace stays with its index entries if any other key divides the group, because an indexed write across groups needs
 * a transaction in two phases.
 */
import { compareBytes, utf8 } from '@cipherlog/core'
import { alignSplitKey, routingKeyOf, type KeyRange, type Registry } from '@cipherlog/registry'
import { routingKeysIn } from './served-pairs.ts'
import type { State } from '../state/state.ts'

/** The most routing keys that are sorted. In a large state only every n-th key is sampled. */
const sampleMax = 4096

type Namespaces = Pick<Registry, 'namespace' | 'namespaces' | 'indexesOf'>

export interface SplitPoint {
  /** The first routing key of the upper half. */
  readonly at: Uint8Array
  /** The size of all values, counters of appends and cells in the range. A split divides only these. */
  readonly bytes: number
  /** Present if the split parts records from their index entries, all of which this group has. */
  readonly dividesIndex?: true
}

/** @returns undefined if no key divides the data without splitting a partition. */
export async function findSplitPoint(
  state: Pick<State, 'get' | 'iterate'>,
  range: KeyRange,
  registry: Namespaces,
): Promise<SplitPoint | undefined> {
  let sample: Uint8Array[] = []
  let [count, every, bytes] = [0, 1, 0]
  for await (const { routingKey, bytes: size } of routingKeysIn(state, range)) {
    bytes += size
    if (count++ % every !== 0) continue
    sample.push(routingKey.slice())
    if (sample.length < sampleMax) continue
    sample = sample.filter((_, i) => i % 2 === 0)
    every *= 2
  }
  sample.sort(compareBytes)
  const first = sample[0]
  if (first === undefined) return undefined
  const half = sample.length / 2
  const indexed = indexedRanges(range, registry).filter((each) => isMostlyOwn(each, sample))
  const candidates = [
    ...sample.map((routingKey, before) => ({ at: alignSplitKey(routingKey, registry), before })),
    ...indexed.map(({ from }) => ({ at: from, before: sample.findIndex((key) => compareBytes(key, from) >= 0) })),
  ]
    .filter(({ at, before }) => before > 0 && compareBytes(at, first) > 0)
    .sort((a, b) => Math.abs(a.before - half) - Math.abs(b.before - half))
  const outside = candidates.find(
    ({ at }) => !indexed.some(({ from, to }) => compareBytes(from, at) < 0 && compareBytes(at, to) < 0),
  )
  if (outside !== undefined) return { at: outside.at, bytes }
  return candidates[0] && { at: candidates[0].at, bytes, dividesIndex: true }
}

interface IndexedRange {
  readonly from: Uint8Array
  readonly to: Uint8Array
  /** The keys of other namespaces that sort between the records and their entries, as `orders-log` does for `orders`. */
  readonly between: readonly [from: Uint8Array, to: Uint8Array]
}

/** A small indexed namespace must not keep a large neighbour from being split. */
function isMostlyOwn({ from, to, between }: IndexedRange, sample: readonly Uint8Array[]): boolean {
  const count = (first: Uint8Array, end: Uint8Array): number =>
    sample.filter((key) => compareBytes(first, key) <= 0 && compareBytes(key, end) < 0).length
  return 2 * count(...between) <= count(from, to)
}

/** For each indexed namespace that is still whole in the range, the keys from its first record to its last entry. */
function indexedRanges(range: KeyRange, registry: Namespaces): IndexedRange[] {
  return registry.namespaces().flatMap(({ name }) => {
    const indexes = registry.indexesOf(name)
    if (indexes?.namespace !== name || indexes.definitions === undefined) return []
    // A routing key has a zero after its namespace.
    const [from, to] = [routingKeyOf(name), utf8(`${indexes.companion}\x01`)]
    const isWhole = compareBytes(range.from, from) <= 0 && (range.to === undefined || compareBytes(to, range.to) <= 0)
    return isWhole ? [{ from, to, between: [utf8(`${name}\x01`), routingKeyOf(indexes.companion)] }] : []
  })
}
