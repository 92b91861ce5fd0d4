import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { isBefore, RecentKeys, type KeyPosition, type Position } from './recent-keys.ts'

/** The slow, obvious twin: a Map in the order of use. */
class Twin {
  readonly #keys = new Map<string, KeyPosition>()
  readonly #max: number

  constructor(max: number) {
    this.#max = max
  }

  get(namespace: string, key: Uint8Array): Position | undefined {
    const found = this.#keys.get(`${namespace} ${key.join()}`)
    return found && { leaf: found.leaf, command: found.command }
  }

  record(namespace: string, key: Uint8Array, position: Position): void {
    const name = `${namespace} ${key.join()}`
    const known = this.#keys.get(name)
    this.#keys.delete(name)
    this.#keys.set(name, { namespace, key, ...(known !== undefined && isBefore(position, known) ? known : position) })
    if (this.#keys.size > this.#max) this.#keys.delete(this.#keys.keys().next().value!)
  }

  all(): KeyPosition[] {
    return [...this.#keys.values()]
  }
}

const use = fc.record({
  namespace: fc.constantFrom('a', 'b', 'orders/eu'),
  // Few different ones, so that they come again; one in a while that is longer than all before.
  key: fc
    .tuple(fc.nat(60), fc.constantFrom(1, 33, 33, 33, 34, 100, 512))
    .map(([n, length]) => Uint8Array.from({ length }, (_, i) => (i === length - 1 ? n : 7))),
  position: fc.record({ leaf: fc.oneof(fc.nat(5), fc.maxSafeNat()), command: fc.nat(255) }),
})

test('RecentKeys keeps the same keys as an LRU cache built on a Map', async () => {
  await fc.assert(
    fc.property(fc.constantFrom(1, 3, 64, 100, 200), fc.array(use, { maxLength: 600, size: 'max' }), (max, uses) => {
      const [keys, twin] = [new RecentKeys(max), new Twin(max)]
      for (const { namespace, key, position } of uses) {
        keys.record(namespace, key, position)
        twin.record(namespace, key, position)
      }
      expect(keys.size).toBe(twin.all().length)
      expect(Array.from(keys, (entry) => ({ ...entry, key: entry.key.slice() }))).toEqual(twin.all())
      for (const { namespace, key } of uses) expect(keys.get(namespace, key)).toEqual(twin.get(namespace, key))
    }),
    { numRuns: 60 },
  )
})

test('a key is found only in its own namespace, and a key above 512 bytes is refused', () => {
  const keys = new RecentKeys(8)
  keys.record('a', new Uint8Array(3), { leaf: 1, command: 2 })
  expect(keys.get('a', new Uint8Array(3))).toEqual({ leaf: 1, command: 2 })
  expect(keys.get('b', new Uint8Array(3))).toBeUndefined()
  expect(keys.get('a', new Uint8Array(4))).toBeUndefined()
  expect(() => keys.record('a', new Uint8Array(513), { leaf: 1, command: 2 })).toThrow(RangeError)
})

test('isBefore() compares leaf, then command', () => {
  expect(isBefore({ leaf: 1, command: 9 }, { leaf: 2, command: 0 })).toBe(true)
  expect(isBefore({ leaf: 2, command: 0 }, { leaf: 2, command: 1 })).toBe(true)
  expect(isBefore({ leaf: 2, command: 1 }, { leaf: 2, command: 1 })).toBe(false)
  expect(isBefore({ leaf: 3, command: 0 }, { leaf: 2, command: 1 })).toBe(false)
})
