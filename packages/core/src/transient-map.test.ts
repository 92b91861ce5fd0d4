import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { TransientMap } from './transient-map.ts'

test('an entry can be read until it is taken, and is taken once', () => {
  const map = new TransientMap<number, string[]>()
  for (const key of [3, 1, 2]) map.set(key, [`${key}`])
  map.set(1, ['replaced'])
  expect([map.size, map.get(1), map.get(4)]).toEqual([3, ['replaced'], undefined])
  expect([map.take(1), map.take(1), map.get(1), map.size]).toEqual([['replaced'], undefined, undefined, 2])

  const entries = map.entries()
  map.take(3)
  expect(entries).toEqual([
    [3, ['3']],
    [2, ['2']],
  ])
})

test('values that were taken are not promoted to the old generation of the V8 heap', () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc')
  const oldBytes = () => getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')!.space_used_size
  const [rounds, inFlight, valueBytes] = [20, 64, 8000]
  const map = new TransientMap<number, number[]>()
  // Two collections move the table of the map to the old generation.
  const age = () => [1, 2].forEach(() => collect({ type: 'minor' }))
  age()

  const before = oldBytes()
  for (let round = 0; round < rounds; round++) {
    for (let key = 0; key < inFlight; key++) map.set(key, Array<number>(valueBytes / 8).fill(0.5))
    for (let key = 0; key < inFlight; key++) map.take(key)
    age()
  }
  expect(oldBytes() - before).toBeLessThan((rounds * inFlight * valueBytes) / 4)
})
