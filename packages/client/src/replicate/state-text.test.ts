import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeState, digestState, encodeState, hashState } from './state-text.ts'

const copyOf = <T>(data: T) => decodeState(encodeState(data, 'state')) as T

test('any plain data comes back as it was', async () => {
  const kinds = { withBigInt: true, withDate: true, withMap: true, withSet: true }
  await fc.assert(
    fc.property(fc.anything({ ...kinds, withNullPrototype: true, stringUnit: 'binary' }), (data) => {
      expect(copyOf(data)).toEqual(data)
      for (const hash of [hashState, digestState]) expect(hash(copyOf(data), 'state')).toBe(hash(data, 'state'))
    }),
    { examples: [[Object.assign(new Array<number>(4), { 1: 7, note: 'an array with holes' })]] },
  )
})

test('shared objects, the order of fields and a field named __proto__ survive, over many lines', () => {
  const order = { z: Uint8Array.of(1, 2), a: undefined, ['__proto__']: { text: '\ud800\n' } }
  const seats = Array.from({ length: 10_000 }, () => order)
  expect(encodeState(seats, 'state')).toHaveLength(3)
  const copy = copyOf(seats)
  expect(new Set(copy).size).toBe(1)
  expect(Object.entries(copy[9999]!)).toStrictEqual(Object.entries(order))
})

test.each([hashState, digestState])('states that JSON confuses have different hashes: %o', (hash) => {
  const objects = [{}, { a: undefined }, new Map(), new Map([[1, 2]]), new Set(), Object.create(null) as object]
  const states = [...objects, 0, -0, NaN, Infinity, null, undefined, new Date(0), new Date(0).toJSON()]
  expect(new Set(states.map((state) => hash([state], 'state'))).size).toBe(states.length)
})

test('hash 2 notices a change anywhere in a long state, and the bounds of its objects', () => {
  const long = (at: number) => Array.from({ length: 20_000 }, (_, i) => ({ seat: i === at ? -1 : i }))
  const states = [...[-1, 0, 9000, 19_999].map(long), [[1], 2], [[1, 2]], [[], 1, 2], ['{["array",0],}'], [[]]]
  expect(new Set(states.map((state) => digestState(state, 'state'))).size).toBe(states.length)
})

test('hash 2 visits a shared object once, and does not tell it from its copies', () => {
  const doubled = (depth: number, share: boolean): unknown => {
    if (depth === 0) return new Set(['leaf'])
    const left = doubled(depth - 1, share)
    return new Map([[left, share ? left : doubled(depth - 1, share)]])
  }
  expect(digestState(doubled(8, true), 'state')).toBe(digestState(doubled(8, false), 'state'))
  expect(digestState(doubled(200, true), 'state')).not.toBe(digestState(doubled(201, true), 'state'))
})

test('a state that is deeper than the stack is stored, hashed and refused like any other', () => {
  const wraps = [
    (next: unknown) => ({ next }),
    (next: unknown) => new Map([[next, 1]]),
    (next: unknown) => [new Set([next])],
  ]
  const chain = (end: unknown) => Array.from({ length: 30_000 }).reduce((next, _, i) => wraps[i % 3]!(next), end)
  const copy = copyOf(chain('end'))
  for (const hash of [hashState, digestState]) {
    expect(hash(copy, 'state')).toBe(hash(chain('end'), 'state'))
    expect(hash(copy, 'state')).not.toBe(hash(chain('other'), 'state'))
  }
  expect(() => copyOf(chain(Symbol()))).toThrow(/^state\.….{1,200} is a symbol/)
})

const cycle: unknown[] = []
cycle.push(cycle)

test.each([
  ['an instance of Seats', new (class Seats extends Map {})()],
  ['an instance of Buffer', Buffer.of(1)],
  ['an instance of Promise', Promise.resolve()],
  ['a function', () => 1],
  ['a function', Object.defineProperty({}, 'free', { get: () => 1, enumerable: true })],
  ['an object with a symbol as a key', { [Symbol.iterator]: 1 }],
  ['a cycle', cycle],
])('%s is refused with its path', (what, value) => {
  expect(() => copyOf({ halls: [value] })).toThrow(new RegExp(`^state\\.halls\\.0\\S* is ${what},`))
})

test.each(['[["array",1e15]]', '[1,2]', '[["class","Seats"]]', '['])('the text %s is refused', (line) => {
  expect(() => decodeState([line])).toThrow(SyntaxError)
})
