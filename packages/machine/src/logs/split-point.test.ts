import { encode } from '@cipherlog/core'
import { storedCell, storedValue, type NamespaceDefinition } from '@cipherlog/format'
import { routingKeyOf, rangeContains, type KeyRange } from '@cipherlog/registry'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { findSplitPoint } from './split-point.ts'
import { createMemoryState } from '../state/state.ts'
import { stateKeys } from '../state/state-keys.ts'

const everything: KeyRange = { from: new Uint8Array(0) }
/** `names` is ordered, and all others are hidden. `cars` has an index, and `vans` had one. */
const registry = {
  namespace: (name: string) => (name === 'names' ? ({ ordered: true } as NamespaceDefinition) : undefined),
  namespaces: () => ['cars', 'cars.indexes', 'vans', 'vans.indexes'].map((name) => ({ name }) as NamespaceDefinition),
  indexesOf(name: string) {
    const namespace = name.split('.')[0]!
    const definitions = namespace === 'cars' ? opaque('definitions', 16) : undefined
    return { namespace, companion: `${namespace}.indexes`, definitions, definedBy: 1, eventNumber: 1, restoredBy: 0 }
  },
}

function stateOf(values: readonly (readonly [namespace: string, key: Uint8Array])[], cells = 0) {
  const state = createMemoryState()
  for (const [namespace, key] of values) {
    state.put(stateKeys.value(namespace, key), encode(storedValue, { leaf: 2, command: 0 }))
  }
  for (let number = 0; number < cells; number++) {
    const cell = { number, namespace: 'revenue', key: opaque(`cell ${number}`, 33), slices: [] }
    state.put(stateKeys.cell(number), encode(storedCell, cell))
  }
  return state
}
const hidden = (count: number, partition: Uint8Array = new Uint8Array(0)) =>
  Array.from({ length: count }, (_, i) => ['orders', Uint8Array.of(...partition, ...opaque(`${i}`, 33))] as const)

test('the split point divides values and cells roughly in half, however many there are', async () => {
  for (const count of [2, 100, 9000]) {
    const values = hidden(count)
    const { at, bytes } = (await findSplitPoint(stateOf(values, count / 2), everything, registry))!
    expect(bytes).toBeGreaterThan(count * 1.5 * 33)
    const before = values.filter(([namespace, key]) =>
      rangeContains({ from: everything.from, to: at }, routingKeyOf(namespace, key)),
    )
    expect(before.length / (count * 1.5)).toBeGreaterThan(0.3)
    expect(before.length / (count * 1.5)).toBeLessThan(0.67)
    expect(at.length).toBeLessThanOrEqual('orders'.length + 17)
  }
})

test('the split point lies within the range, and may divide ordered names but never a partition', async () => {
  const partition = opaque('partition', 16)
  expect(await findSplitPoint(stateOf([]), everything, registry)).toBeUndefined()
  expect(await findSplitPoint(stateOf(hidden(1)), everything, registry)).toBeUndefined()
  expect(await findSplitPoint(stateOf(hidden(50, partition)), everything, registry)).toBeUndefined()
  const two = [...hidden(5), ...hidden(50, partition)]
  expect((await findSplitPoint(stateOf(two), everything, registry))?.at).toEqual(routingKeyOf('orders', partition))
  const long = (end: string) => new TextEncoder().encode(`a name of more than sixteen bytes: ${end}`)
  const names = ['a', 'b', 'c', 'd'].map((end) => ['names', long(end)] as const)
  expect((await findSplitPoint(stateOf(names), everything, registry))?.at).toEqual(routingKeyOf('names', long('c')))
  const range = { from: routingKeyOf('names', long('c')) }
  expect((await findSplitPoint(stateOf(names), range, registry))?.at).toEqual(routingKeyOf('names', long('d')))
})

const cars = { cars: 40, 'cars.indexes': 60 }
test.each<[string, Record<string, number>, KeyRange, string, true | undefined]>([
  ['before an indexed namespace', { bikes: 9, ...cars, ships: 3 }, everything, 'cars', undefined],
  ['after its entries', { bikes: 3, ...cars, ships: 9 }, everything, 'ships', undefined],
  ['not in a namespace between the two', { ...cars, 'cars-old': 90, ships: 1 }, everything, 'ships', undefined],
  ['in a larger namespace between the two', { ...cars, 'cars-old': 200, ships: 1 }, everything, 'cars-old', undefined],
  ['inside it, with a mark, if the group has nothing else', cars, everything, 'cars.indexes', true],
  [
    'in the middle once it is divided',
    { ...cars, ships: 3 },
    { from: routingKeyOf('cars', Uint8Array.of(1)) },
    'cars.indexes',
    undefined,
  ],
  [
    'in the middle once the index is dropped',
    { bikes: 3, vans: 9, 'vans.indexes': 60 },
    everything,
    'vans.indexes',
    undefined,
  ],
])('the split point is %s', async (_, counts, range, namespace, dividesIndex) => {
  const values = Object.entries(counts).flatMap(([name, count]) => hidden(count).map(([, key]) => [name, key] as const))
  const point = (await findSplitPoint(stateOf(values), range, registry))!
  expect([new TextDecoder().decode(point.at).split('\0')[0], point.dividesIndex]).toEqual([namespace, dividesIndex])
  if (namespace === 'cars') expect(point.at).toEqual(routingKeyOf('cars'))
})
