import { silentLogger } from '@cipherlog/core'
import { hashRing, jumpHash, rendezvousHash, type Choice, type ChosenNode } from '@cipherlog/placement/choices'
import { expect, test } from 'vitest'
import { OwnChoice, placementChoiceOf } from './placement-choice.ts'

const nodes: readonly ChosenNode[] = Object.freeze([...'abcdef'].map((id) => Object.freeze({ id, zone: 'x' })))
const ranked = (choice: Choice, key = 'group'): ChosenNode[] => [...choice(nodes)(key)]

function guarded(own: unknown, msMax = 600_000) {
  const clock = { ms: 0, monotonic: () => clock.ms }
  return { clock, own: new OwnChoice(own as Choice, { clock, logger: silentLogger }, msMax) }
}

test('the setting selects a built-in choice, and conflicts with a function', () => {
  const services = { clock: { monotonic: () => 0 }, logger: silentLogger }
  const of = (choice: 'ring' | 'jump', own?: Choice) => placementChoiceOf({ placement: { choice } }, own, services)
  expect(placementChoiceOf({}, undefined, services)).toEqual({ name: 'rendezvous', choice: rendezvousHash })
  expect(ranked(of('ring').choice)).toEqual(ranked(hashRing()))
  expect(ranked(of('jump').choice)).toEqual(ranked(jumpHash))
  expect(() => of('ring', jumpHash)).toThrow(RangeError)
  expect(() => placementChoiceOf({}, 'ring' as never, services)).toThrow(TypeError)
})

test("a function may leave nodes out and change its arguments, and the driver's nodes stay as they are", () => {
  const { own } = guarded((given: { zone: string }[]) => () => {
    for (const node of given) node.zone = 'changed'
    return given.reverse().splice(0, 2)
  })
  expect([ranked(own.choice), own.fault]).toEqual([[nodes[5], nodes[4]], undefined])
})

const fail = (error: unknown = new Error('no map of racks')): never => {
  throw error
}

test.each<[string, (given: ChosenNode[]) => unknown, RegExp]>([
  ['throws at once', () => fail(), /no map of racks/],
  ['throws for a key', () => () => fail(null), /null/],
  [
    'throws an error without a text',
    () => fail(Object.defineProperty(new Error(), 'message', { get: fail })),
    /printed/,
  ],
  ['returns a list instead of a function', (given) => given, /did not return a function/],
  ['returns nothing', () => () => undefined, /not a list/],
  ['returns an id', () => () => 'a', /not a list/],
  ['returns ids', () => () => ['a'], /unknown or repeated node: 'a'/],
  ['invents a node', () => () => [{ id: 'z' }], /unknown or repeated node: 'z'/],
  ['repeats a node', (given) => () => [given[1], given[1]], /unknown or repeated node: 'b'/],
  [
    'yields for ever',
    (given) =>
      function* () {
        for (;;) yield* given
      },
    /repeated/,
  ],
  ['is asynchronous', async () => fail(), /promise/],
  ['ranks asynchronously', () => async () => fail(), /promise/],
  ['returns promises of nodes', (given) => () => given.map(async () => fail()), /promise/],
])('rendezvous hashing takes over from a function that %s', (_, faulty, fault) => {
  const { own } = guarded(faulty)
  expect(ranked(own.choice)).toEqual(ranked(rendezvousHash))
  expect(own.fault).toMatch(fault)
})

test('a function that never returns is interrupted', () => {
  const { own } = guarded(() => {
    for (;;);
  }, 50)
  expect([ranked(own.choice), own.fault]).toEqual([ranked(rendezvousHash), 'it took more than 50 ms for one plan'])
})

test('all calls for one plan share its time, and the function is tried again after a minute', () => {
  let calls = 0
  const { own, clock } = guarded(() => () => ((clock.ms += 400_000), calls++, []))
  const rank = own.choice(nodes)
  expect([...'1234'].map((key) => [...rank(key)].length)).toEqual([0, 0, 6, 6])
  expect([ranked(own.choice).length, calls]).toEqual([6, 2])
  clock.ms += 60_000
  expect([ranked(own.choice), own.fault]).toEqual([[], undefined])
})
