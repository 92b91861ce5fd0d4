import { execFileSync } from 'node:child_process'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { BoundedCache } from './bounded-cache.ts'

test('BoundedCache evicts the least recently used entry', () => {
  const cache = new BoundedCache<string, number>(2)
  cache.set('a', 1)
  cache.set('b', 2)
  expect(cache.get('a')).toBe(1)
  cache.set('c', 3)
  expect(cache.size).toBe(2)
  expect(cache.get('b')).toBeUndefined()
  expect(cache.get('a')).toBe(1)
  cache.set('a', 4)
  expect(cache.get('c')).toBe(3)
})

test('BoundedCache evicts the same entries as a reference LRU list, for any sequence of calls', async () => {
  await fc.assert(
    fc.property(fc.array(fc.record({ key: fc.nat(7), write: fc.boolean() }), { maxLength: 200 }), (calls) => {
      const cache = new BoundedCache<number, number>(4)
      let twin: number[] = []
      for (const { key, write } of calls) {
        const known = twin.includes(key)
        expect(cache.get(key)).toBe(known ? key : undefined)
        if (write) cache.set(key, key)
        if (write || known) twin = [...twin.filter((other) => other !== key), key].slice(-4)
      }
      expect(cache.size).toBe(twin.length)
    }),
  )
})

test('BoundedCache does not grow with the number of hits', () => {
  const script = `
    import { BoundedCache } from ${JSON.stringify(new URL('./bounded-cache.ts', import.meta.url).href)}
    const cache = new BoundedCache(4)
    for (const key of [0, 1]) cache.set(key, key)
    const heap = () => (gc(), process.memoryUsage().heapUsed)
    const before = heap()
    for (let i = 0; i < 1e6; i++) cache.get(i % 2)
    console.log(heap() - before, cache.size)`
  const printed = execFileSync(process.execPath, ['--expose-gc', '--input-type=module', '--eval', script])
  expect(parseInt(String(printed))).toBeLessThan(1_000_000)
})

test('deleted entries make room for others', () => {
  const cache = new BoundedCache<string, number>(3)
  for (const [i, key] of ['a', 'b', 'c'].entries()) cache.set(key, i)
  cache.delete('b')
  cache.deleteWhere((value) => value === 2)
  for (const key of ['d', 'e']) cache.set(key, 9)
  expect(['a', 'b', 'c', 'd', 'e'].map((key) => cache.get(key))).toEqual([0, undefined, undefined, 9, 9])
})

test('BoundedCache evicts as many entries as a heavy entry needs, and only then sets hasOverflowed', () => {
  const cache = new BoundedCache<string, number>(10)
  for (const key of ['a', 'b', 'c', 'c']) cache.set(key, 1, 3)
  expect(cache.hasOverflowed).toBe(false)
  cache.set('d', 2, 7)
  expect(['a', 'b', 'c', 'd'].map((key) => cache.get(key))).toEqual([undefined, undefined, 1, 2])
  expect(cache.hasOverflowed).toBe(true)
})
