import { byForm } from '@cipherlog/testkit/long-form'
import { decodeContent, encodeContent, type Value } from '@cipherlog/value/content'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { balance, tally } from './counters.ts'
import { mapOf } from './map.ts'
import type { Mergeable } from './mergeable.ts'
import { register } from './register.ts'
import { set } from './set.ts'
import { compareClocks } from './vector-clock.ts'

const notes = mapOf(register)
const nested = mapOf(set)
const names = ['milk', 'tea', '__proto__', 'constructor']

/** Changes of each type by a small number. */
const types: readonly [
  name: string,
  type: Mergeable<never>,
  change: (state: never, writer: string, n: number) => unknown,
][] = [
  ['tally', tally as never, (state, writer, n) => tally.increment(state, writer, n)],
  ['balance', balance as never, (state, writer, n) => balance.add(state, writer, n - 4)],
  ['register', register as never, (state, writer, n) => register.set(state, writer, n, n)],
  [
    'set',
    set as never,
    (state, writer, n) => (n < 5 ? set.add(state, writer, names[n % 4]!) : set.remove(state, names[n % 4]!)),
  ],
  [
    'map of registers',
    notes as never,
    (state, writer, n) =>
      n < 5
        ? notes.change(state, writer, names[n % 4]!, (note) => register.set(note, writer, n, n))
        : notes.remove(state, names[n % 4]!),
  ],
  [
    'map of sets',
    nested as never,
    (state, writer, n) =>
      n < 6
        ? nested.change(state, writer, names[n % 2]!, (of) =>
            n < 4 ? set.add(of, writer, names[n]!) : set.remove(of, names[n % 4]!),
          )
        : nested.remove(state, names[n % 2]!),
  ],
]

/** What three writers do in turn: change their own copy, or merge another's into it. */
const history = fc.array(fc.record({ copy: fc.nat(2), from: fc.nat(2), merges: fc.boolean(), n: fc.nat(9) }), {
  maxLength: 14,
})

describe.each(types)('%s', (_name, type, change) => {
  const { merge, empty } = type as unknown as Mergeable<unknown>
  /** The copies of three writers after a history. */
  const after = (steps: readonly { copy: number; from: number; merges: boolean; n: number }[]): unknown[] => {
    const copies: unknown[] = [empty, empty, empty]
    for (const { copy, from, merges, n } of steps) {
      copies[copy] = merges ? merge(copies[copy], copies[from]) : change(copies[copy] as never, `writer ${copy}`, n)
    }
    return copies
  }

  test('merging is commutative, associative and idempotent, and survives a round trip through the log', async () => {
    await fc.assert(
      fc.property(history, (steps) => {
        const [a, b, c] = after(steps)
        expect(merge(a, b)).toEqual(merge(b, a))
        expect(merge(merge(a, b), c)).toEqual(merge(a, merge(b, c)))
        expect(merge(a, a)).toEqual(a)
        expect(merge(a, empty)).toEqual(a)
        expect(decodeContent(encodeContent('x', a as Value)).value).toEqual(a)
      }),
      { numRuns: byForm(300, 2_000) },
    )
  })
})

test('a tally and a balance count each change from any copy once', () => {
  const [shop, market] = [tally.increment(tally.empty, 'shop', 3), tally.increment(tally.empty, 'market')]
  expect(tally.value(tally.merge(tally.merge(shop, market), shop))).toBe(4)
  expect(() => tally.increment(shop, 'shop', -1)).toThrow(RangeError)
  const [up, down] = [balance.add(balance.empty, 'shop', 5), balance.add(balance.empty, 'market', -7)]
  expect(balance.value(balance.merge(up, down))).toBe(-2)
})

test('the last change of a register wins, even if the clock of its writer is behind', () => {
  const first = register.set(register.empty, 'laptop', 'draft', 1_000)
  const second = register.set(first, 'phone', 'final', 10)
  expect(register.value(register.merge(first, second))).toBe('final')
  expect(register.conflict(first, second)).toBe(false)
  const elsewhere = register.set(first, 'tablet', 'other', 2_000)
  expect(register.value(register.merge(second, elsewhere))).toBe('other')
  expect(register.conflict(second, elsewhere)).toBe(true)
  expect(compareClocks(first.clock, second.clock)).toBe('before')
  expect(compareClocks(second.clock, first.clock)).toBe('after')
  expect(compareClocks(first.clock, first.clock)).toBe('equal')
})

test('a removal does not affect concurrent additions', () => {
  const bought = set.add(set.add(set.empty, 'ann', 'milk'), 'ann', 'tea')
  const removed = set.remove(bought, 'milk')
  expect(set.values(set.merge(bought, removed))).toEqual(['tea'])
  const addedAgain = set.add(bought, 'ben', 'milk')
  expect(set.has(set.merge(removed, addedAgain), 'milk')).toBe(true)
})

describe('a map keeps changes that are concurrent with a removal', () => {
  const tallies = mapOf(tally)
  const balances = mapOf(balance)
  const deep = mapOf(tallies)
  /** Each change has a number of its own. Counters count it as a bit, a later one as a lower bit: a larger count would win anyway. */
  const bitOf = (n: number): number => 2 ** (20 - n)
  const hasBit = (sum: number, n: number): boolean => (sum & bitOf(n)) !== 0

  async function check<State>(
    type: Mergeable<State>,
    add: (state: State, writer: string, n: number) => State,
    remove: (state: State, n: number) => State,
    has: (state: State, n: number) => boolean,
  ): Promise<void> {
    await fc.assert(
      fc.property(history, (steps) => {
        const copies = [0, 1, 2].map(() => ({ state: type.empty, seen: new Set<number>() }))
        const removed = new Set<number>()
        for (const [i, { copy, from, merges, n }] of steps.entries()) {
          const own = copies[copy]!
          if (merges) {
            own.state = type.merge(own.state, copies[from]!.state)
            for (const each of copies[from]!.seen) own.seen.add(each)
          } else if (n < 6) {
            own.state = add(own.state, `writer ${copy}`, i)
            own.seen.add(i)
          } else {
            own.state = remove(own.state, n)
            for (const each of own.seen) removed.add(each)
          }
        }
        const all = copies.reduce((merged, { state }) => type.merge(merged, state), type.empty)
        const kept = copies.flatMap(({ seen }) => [...seen]).filter((each) => !removed.has(each))
        expect(kept.filter((each) => !has(all, each))).toEqual([])
      }),
      { numRuns: byForm(400, 3_000) },
    )
  }

  test('of sets', () =>
    check(
      nested,
      (map, writer, n) => nested.change(map, writer, 'a', (of) => set.add(of, writer, `item ${n}`)),
      (map) => nested.remove(map, 'a'),
      (map, n) => set.has(nested.get(map, 'a')!, `item ${n}`),
    ))

  test('of balances', () =>
    check(
      balances,
      (map, writer, n) => balances.change(map, writer, 'a', (of) => balance.add(of, writer, -bitOf(n))),
      (map) => balances.remove(map, 'a'),
      (map, n) => hasBit(-balance.value(balances.get(map, 'a')!), n),
    ))

  test('of maps of tallies, whichever of the two maps removes', () =>
    check(
      deep,
      (map, writer, n) =>
        deep.change(map, writer, 'a', (inner) =>
          tallies.change(inner, writer, 'b', (of) => tally.increment(of, writer, bitOf(n))),
        ),
      (map, n) =>
        n < 8
          ? deep.remove(map, 'a')
          : deep.change(map, `remover ${Math.random()}`, 'a', (inner) => tallies.remove(inner, 'b')),
      (map, n) => hasBit(tally.value(tallies.get(deep.get(map, 'a')!, 'b')!), n),
    ))

  test('of sets that are filled again after their removal', () => {
    const add = (map: typeof nested.empty, writer: string, ...items: string[]) =>
      nested.change(map, writer, 'a', (of) => items.reduce((all, item) => set.add(all, writer, item), of))
    const common = add(nested.empty, 'ann', 'red', 'green', 'blue')
    const merged = nested.merge(add(nested.remove(common, 'a'), 'ann', 'cyan', 'pink'), add(common, 'ben', 'grey'))
    expect(set.values(nested.get(merged, 'a')!)).toEqual(expect.arrayContaining(['cyan', 'pink', 'grey']))
  })

  test('and a tally that is incremented after its removal adds to the count from another copy', () => {
    const count = (map: typeof tallies.empty, writer: string, by: number) =>
      tallies.change(map, writer, 'a', (of) => tally.increment(of, writer, by))
    const common = count(tallies.empty, 'till', 50)
    expect(tallies.get(common, 'a')).toEqual({ till: 50 })
    const merged = tallies.merge(count(tallies.remove(common, 'a'), 'till', 3), count(common, 'shop', 400))
    expect(tally.value(tallies.get(merged, 'a')!)).toBe(453)
  })
})

describe('reusedWriter()', () => {
  const deep = mapOf(nested)
  const tallies = mapOf(tally)
  const add = (map: typeof nested.empty, writer: string, item: string) =>
    nested.change(map, writer, 'a', (of) => set.add(of, writer, item))
  const changeOf = (name: string) => types.find((each) => each[0] === name)![2]
  const cases = [
    ...types.filter(([, type]) => type.reusedWriter !== undefined),
    [
      'map of tallies',
      tallies,
      (map, writer, n) =>
        n < 7
          ? tallies.change(map, writer, names[n % 2]!, (of) => tally.increment(of, writer, n))
          : tallies.remove(map, names[n % 2]!),
    ],
    [
      'map of maps of sets',
      deep,
      (map, writer, n) =>
        n < 9
          ? deep.change(map, writer, 'a', (of) => changeOf('map of sets')(of as never, writer, n) as never)
          : deep.remove(map, 'a'),
    ],
  ] as typeof types
  const longHistory = fc.array(fc.record({ copy: fc.nat(2), from: fc.nat(999), merges: fc.boolean(), n: fc.nat(9) }), {
    maxLength: 30,
    size: 'max',
  })

  test.each(cases)('names nobody for any two states in a correct history of a %s', async (_name, type, change) => {
    const { merge, empty, reusedWriter } = type as unknown as Mergeable<unknown>
    const isCorrect = fc.property(longHistory, (steps) => {
      const copies = [empty, empty, empty]
      // A sync can meet any earlier state, because copies stay offline and logs are restored.
      const stored = [empty]
      for (const { copy, from, merges, n } of steps) {
        const state = merges
          ? merge(stored[from % stored.length], copies[copy])
          : change(copies[copy] as never, `writer ${copy}`, n)
        copies[copy] = state
        stored.push(decodeContent(encodeContent('x', state as Value)).value)
        if (stored.some((other) => (reusedWriter!(other, state) ?? reusedWriter!(state, other)) !== undefined))
          return false
      }
      return true
    })
    await fc.assert(isCorrect, { seed: 90, numRuns: byForm(80, 400) })
  })

  test('names nobody if a writer replaces an entry by a new state', () => {
    const first = add(nested.empty, 'ann', 'tea')
    const second = nested.change(first, 'ann', 'a', () => set.add(set.empty, 'ann', 'milk'))
    expect([nested.reusedWriter!(first, second), nested.reusedWriter!(second, first)]).toEqual([undefined, undefined])
  })

  test('names nobody if storage has changed the types in a value', () => {
    const note = (value: unknown) =>
      notes.change(notes.empty, 'ann', 'a', (of) => register.set(of, 'ann', value as never, 1))
    const saved = note({ due: new Date(0), count: 5n, share: NaN, zero: -0, none: undefined })
    expect(notes.reusedWriter!(saved, note({ due: '1970', count: 5, share: NaN, zero: 0 }))).toBeUndefined()
  })

  test('names a writer whose number has two contents in one entry', () => {
    expect(nested.reusedWriter!(add(nested.empty, 'ann', 'tea'), add(nested.empty, 'ann', 'milk'))).toBe('ann')
    const count = (by: number) => tallies.change(tallies.empty, 'ann', 'a', (of) => tally.increment(of, 'ann', by))
    expect(tallies.reusedWriter!(count(1), count(2))).toBe('ann')
  })

  test('names a writer that two copies share only inside an entry, also after its removal', () => {
    const removed = nested.remove(add(nested.empty, 'ann', 'jam'), 'a')
    const addAs = (device: string, item: string) =>
      nested.change(removed, device, 'a', (of) => set.add(of, 'ann', item))
    expect(nested.reusedWriter!(addAs('laptop', 'tea'), addAs('phone', 'milk'))).toBe('ann')
  })
})
