/**
 * The default split point of a group: a routing key with about as many values and cells before it as after it. It is
 * advice for the caller who gives the order, and not part of the state.
 */
import { compareBytes } from '@cipherlog/core'
import { alignSplitKey, type KeyRange, type Registry } from '@cipherlog/registry'
import { routingKeysIn } from './served-pairs.ts'
import type { State } from '../state/state.ts'

/** The most routing keys that are sorted. In a large state only every n-th key is sampled. */
const sampleMax = 4096

export interface SplitPoint {
  /** The first routing key of the upper half. */
  readonly at: Uint8Array
  /** The size of all values and cells in the range. A split divides only these. */
  readonly bytes: number
}

/** @returns undefined if no key divides the data without splitting a partition. */
export async function findSplitPoint(
  state: Pick<State, 'get' | 'iterate'>,
  range: KeyRange,
  registry: Pick<Registry, 'namespace'>,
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
  const [nearest] = sample
    .map((routingKey, i) => ({ at: alignSplitKey(routingKey, registry), distance: Math.abs(i - half) }))
    .filter(({ at }) => compareBytes(at, first) > 0)
    .sort((a, b) => a.distance - b.distance)
  return nearest && { at: nearest.at, bytes }
}
