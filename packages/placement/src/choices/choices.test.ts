import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { fnv1a64, splitMix64 } from './hash.ts'
import { chooser, hashRing, jumpBucket, jumpHash, rendezvousHash, type Choice, type ChosenNode } from './index.ts'

const choices: readonly [string, Choice][] = [
  ['hash ring', hashRing()],
  ['jump hash', jumpHash],
  ['rendezvous hash', rendezvousHash],
]
const keys = Array.from({ length: 3000 }, (_, i) => `key ${i}`)
const nodesOf = (count: number): ChosenNode[] =>
  Array.from({ length: count }, (_, i) => ({ id: `node-${i}`, since: i }))
const idsOf = (nodes: readonly ChosenNode[]): string[] => nodes.map(({ id }) => id)

/** Nodes that came one after the other, in up to 5 zones. */
const someNodes = fc
  .uniqueArray(fc.record({ id: fc.string({ maxLength: 12 }), zone: fc.constantFrom('a', 'b', 'c', 'd', 'e') }), {
    minLength: 1,
    maxLength: 12,
    selector: ({ id }) => id,
  })
  .map((nodes) => nodes.map((node, since) => ({ ...node, since })))

describe('published vectors', () => {
  // Lamping and Veach, arXiv:1406.2294; the values are those of Guava's HashingTest ("golden100").
  test('jump hash gives the buckets that other languages give', () => {
    const buckets = [0, 55, 62, 8, 45, 59, 86, 97, 82, 59, 73, 37, 17, 56, 86, 21, 90, 37, 38, 83]
    expect(buckets.map((_, key) => jumpBucket(BigInt(key), 100))).toEqual(buckets)
    expect(jumpBucket(10863919174838991n, 11)).toBe(6)
    expect(jumpBucket(2016238256797177309n, 11)).toBe(3)
    expect(jumpBucket(1673758223894951030n, 11)).toBe(5)
    expect([2n, 2201n, 2202n].map((key) => jumpBucket(key, 100_001))).toEqual([80343, 22152, 15018])
  })

  test('FNV-1a and SplitMix64', () => {
    expect(['', 'a', 'foobar'].map(fnv1a64)).toEqual([0xcbf29ce484222325n, 0xaf63dc4c8601ec8cn, 0x85944171f73967e8n])
    expect([0, 1, 2, 3, 4].map((i) => splitMix64(1234567n, i))).toEqual([
      6457827717110365317n,
      3203168211198807973n,
      9817491932198370423n,
      4593380528125082431n,
      16408922859458223821n,
    ])
  })
})

describe.each(choices)('%s', (name, choice) => {
  test('gives the same nodes in whichever order they are listed', async () => {
    await fc.assert(
      fc.property(someNodes, fc.string(), fc.nat(8), (nodes, key, count) => {
        const chosen = idsOf(chooser(nodes, choice)(key, count))
        expect(idsOf(chooser(nodes.toReversed(), choice)(key, count))).toEqual(chosen)
        expect(new Set(chosen).size).toBe(Math.min(count, nodes.length))
      }),
    )
  })

  test('no zone gets two more nodes than another zone that still has unused nodes', async () => {
    await fc.assert(
      fc.property(someNodes, fc.string(), fc.integer({ min: 1, max: 8 }), (nodes, key, count) => {
        const chosen = chooser(nodes, choice)(key, count)
        const taken = (zone: string): number => chosen.filter((node) => node.zone === zone).length
        const most = Math.max(...chosen.map(({ zone }) => taken(zone!)))
        for (const { zone } of nodes.filter((node) => !chosen.includes(node))) {
          expect(taken(zone)).toBeGreaterThanOrEqual(most - 1)
        }
      }),
    )
  })

  test('spreads keys evenly over the nodes', () => {
    const counts = new Map<string, number>()
    const choose = chooser(nodesOf(10), choice)
    for (const key of keys) {
      for (const { id } of choose(key, 3)) counts.set(id, (counts.get(id) ?? 0) + 1)
    }
    // 900 for each node. The points of a ring are uneven: 1 / √128 is 9 %, three times that for one of ten nodes.
    const within = name === 'hash ring' ? 0.27 : 0.1
    for (const count of counts.values()) expect(Math.abs(count / 900 - 1)).toBeLessThan(within)
    expect(counts.size).toBe(10)
  })

  test('adding or removing a node moves only its own share of the keys', () => {
    const [few, more] = [chooser(nodesOf(10), choice), chooser(nodesOf(11), choice)]
    const moved = keys.filter((key) => few(key)[0]!.id !== more(key)[0]!.id)
    expect(moved.every((key) => more(key)[0]!.id === 'node-10')).toBe(true)
    expect(moved.length / keys.length).toBeGreaterThan(0.06)
    expect(moved.length / keys.length).toBeLessThan(0.13)
  })
})

describe.each(choices.filter(([name]) => name !== 'jump hash'))('%s', (_, choice) => {
  test('the nodes of a key change by at most one when a node joins or leaves, with or without zones', async () => {
    await fc.assert(
      fc.property(someNodes, fc.nat(), fc.string(), fc.integer({ min: 1, max: 7 }), (nodes, at, key, count) => {
        const goes = nodes[at % nodes.length]!
        const before = idsOf(chooser(nodes, choice)(key, count))
        const rest = nodes.filter((node) => node !== goes)
        const after = idsOf(chooser(rest, choice)(key, count))
        const lost = before.filter((id) => !after.includes(id))
        expect(lost).toEqual(before.includes(goes.id) ? [goes.id] : [])
      }),
    )
  })

  test('a node of weight 2 gets twice as many keys', () => {
    const choose = chooser([{ id: 'large', weight: 2 }, { id: 'b' }, { id: 'c' }], choice)
    const share = keys.filter((key) => choose(key)[0]!.id === 'large').length / keys.length
    expect(Math.abs(share - 0.5)).toBeLessThan(0.08)
  })
})

test('a custom function can exclude nodes, and zones still apply', () => {
  const nodes = ['a', 'b', 'c', 'd'].map((id) => ({ id, zone: id < 'c' ? 'left' : 'right' }))
  const withoutC: Choice = (all) => () => all.filter(({ id }) => id !== 'c')
  expect(idsOf(chooser(nodes, withoutC)('key', 2))).toEqual(['a', 'd'])
  expect(idsOf(chooser(nodes, withoutC)('key', 4))).toEqual(['a', 'd', 'b'])
})

test('wrong arguments are refused', () => {
  expect(() => chooser([{ id: 'a' }, { id: 'b' }, { id: 'a' }])).toThrow('Two nodes have the id "a".')
  for (const weight of [0, -1, NaN, 1001]) expect(() => chooser([{ id: 'a', weight }])).toThrow(RangeError)
  for (const count of [-1, 0.5, NaN]) expect(() => chooser([{ id: 'a' }])('key', count)).toThrow(RangeError)
  for (const points of [0, 1.5, 5000]) expect(() => hashRing(points)).toThrow(RangeError)
  expect(() => jumpBucket(1n, 0)).toThrow(RangeError)
  expect(chooser([])('key', 3)).toEqual([])
})
