/**
 * Where to split a group, if nobody says: at a place that has about as many values and cells before it as behind it.
 * This is advice for the one who gives the order, and no part of the state.
 */
import { compareBytes } from '@cipherlog/core'
import { alignSplitKey, type KeyRange, type Registry } from '@cipherlog/registry'
import { routingKeysIn } from './served-pairs.ts'
import { type State } from '../state/state.ts'

/** Places that are compared at the end. Of a large state only every n-th is taken. */
const sampleMax = 4096

export interface SplitPoint {
  /** First place of the upper half. */
  readonly at: Uint8Array
  /** Of all values and cells in the range: only these are divided. */
  readonly bytes: number
}

/** @returns undefined if no place divides the data without cutting a partition. */
export async function findSplitPoint(
  state: Pick<State, 'get' | 'iterate'>,
  range: KeyRange,
  registry: Pick<Registry, 'namespace'>,
): Promise<SplitPoint | undefined> {
  let sample: Uint8Array[] = []
  let [count, every, bytes] = [0, 1, 0]
  for await (const { place, bytes: size } of routingKeysIn(state, range)) {
    bytes += size
    if (count++ % every !== 0) continue
    sample.push(place.slice())
    if (sample.length < sampleMax) continue
    sample = sample.filter((_, i) => i % 2 === 0)
    every *= 2
  }
  sample.sort(compareBytes)
  const first = sample[0]
  if (first === undefined) return undefined
  const half = sample.length / 2
  const [nearest] = sample
    .map((place, i) => ({ at: alignSplitKey(place, registry), distance: Math.abs(i - half) }))
    .filter(({ at }) => compareBytes(at, first) > 0)
    .sort((a, b) => a.distance - b.distance)
  return nearest && { at: nearest.at, bytes }
}
