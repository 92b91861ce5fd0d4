import { loadBfvEvaluator } from '@cipherlog/crypto/evaluate/bfv'
import { loadBfvClient } from '@cipherlog/crypto/seal'
import { suites } from '@cipherlog/format'
import { checkVector } from '@cipherlog/registry'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { drawnStatistics } from '../fixtures/drawn-statistics.fixture.ts'
import type { StatisticsDeclaration } from './declaration.ts'
import { addDigits, emptyTotals, layoutOf, statisticsNamespace, toDigits, type Layout } from './layout.ts'
import { totalsOf } from './totals.ts'

const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i)
const latency = { measures: { ms: { min: -1000, max: 1000 } } }
const withGroups = (count: number): StatisticsDeclaration => ({ ...latency, groups: { route: numbers(count) } })
/** A group has 2 + 2 + 3 + 4 digits of base 2,049, and 11 × 372 + 1 is 4,093. */
const groupsMax = 372

function decoded(layout: Layout, values: readonly number[], count: number): bigint[] {
  const totals = emptyTotals(layout)
  addDigits(layout, totals, { values, count })
  return totals
}

/** The totals of a million equal rows, for each combination of the ends of the ranges. */
async function extremeTotals(declaration: StatisticsDeclaration): Promise<bigint[][]> {
  const categories = Object.entries(declaration.groups ?? {}).map(([name, [first]]) => [name, first])
  const measures = Object.entries(declaration.measures)
  const all = numbers(2 ** measures.length).map((bits) => {
    const ends = measures.map(([name, { min, max }], i) => [name, (bits >> i) % 2 === 0 ? min : max])
    return totalsOf(layoutOf(declaration), [Object.fromEntries([...categories, ...ends])])
  })
  return (await Promise.all(all)).map((totals) => totals.map((total) => total * 1_000_000n))
}

async function expectFits(declaration: StatisticsDeclaration): Promise<void> {
  const layout = layoutOf(declaration)
  const { length, maxAbs, maxCount } = layout.vector
  checkVector(suites.bfv4096, layout.vector)
  expect(() => checkVector(suites.bfv4096, { length, maxAbs, maxCount: maxCount + 1 })).toThrow('may be at most')
  for (const totals of await extremeTotals(declaration)) {
    const digits = toDigits(layout, totals)
    expect(digits).toHaveLength(length)
    expect(Math.max(...digits.map(Math.abs))).toBeLessThanOrEqual(maxAbs)
    expect(decoded(layout, digits, 1).join()).toBe(totals.join())
  }
}

test(`the registry accepts a generated layout, whose digits hold a million rows at the ends of all ranges (seed ${seed})`, async () =>
  await fc.assert(
    fc.property(drawnStatistics, ({ declaration }) => expectFits(declaration)),
    { numRuns: byForm(25, 500) },
  ))

test('more groups take larger digits, and each size of digits holds a million rows', async () => {
  const bySize = new Map(numbers(groupsMax).map((i) => [layoutOf(withGroups(i + 1)).vector.maxAbs, i + 1]))
  expect([...bySize.keys()]).toEqual([1, 2, 4, 8, 16, 32, 64, 128, 256, 1024])
  for (const count of bySize.values()) await expectFits(withGroups(count))
})

test('a declaration with one group too many is told how many fit', () => {
  expect(() => layoutOf(withGroups(groupsMax + 1))).toThrow(
    '1 measure with 1 bucket, 0 of them related, leave room for 372 groups, and the categories make 373 (373 of route); declare fewer categories, buckets or measures',
  )
  expect(() => layoutOf({ ...latency, groups: { a: numbers(20), b: numbers(30) } })).toThrow('600 (20 of a × 30 of b)')
})

const manyMeasures = Object.fromEntries(numbers(60).map((i) => [`m${i}`, latency.measures.ms]))
test.each<[string, StatisticsDeclaration]>([
  ['1 measure with 2100 buckets', { measures: { x: { min: 0, max: 9999, buckets: numbers(2100) } } }],
  ['1 measure with 9000 buckets', { measures: { x: { min: 0, max: 9999, buckets: numbers(9000) } } }],
  ['60 measures with 60 buckets, 60 of them related', { measures: manyMeasures, related: Object.keys(manyMeasures) }],
])('%s are refused although they have no groups', (parts, declaration) => {
  expect(() => layoutOf(declaration)).toThrow(
    new RegExp(`^${parts.replace(/(\d)(\d{3})/, '$1,?$2')}.* do not fit; declare fewer`),
  )
})

test('the longest name fills the name of a namespace, and a longer one is refused', () => {
  expect(statisticsNamespace('a'.repeat(89), latency).name).toHaveLength(128)
  expect(() => statisticsNamespace('a'.repeat(90), latency)).toThrow('at most 89 characters')
  expect(() => statisticsNamespace('no spaces', latency)).toThrow(RangeError)
})

test('a sum is refused if one of its vectors lacks the marker', () => {
  const layout = layoutOf(latency)
  expect(() => decoded(layout, toDigits(layout, emptyTotals(layout)), 2)).toThrow(
    expect.objectContaining({ code: 'ERR_CELL_NO_SAMPLES' }),
  )
})

// The sum is made by doubling one ciphertext, so its noise never cancels.
test.each([
  [1, 1],
  [1024, groupsMax],
])('a full part with digits up to %i opens exactly', async (maxAbs, groups) => {
  const layout = layoutOf(withGroups(groups))
  const { length, maxCount } = layout.vector
  expect(layout.vector.maxAbs).toBe(maxAbs)
  // Each digit of these totals is at one of its ends.
  const totals = emptyTotals(layout).map((_, i) => {
    const width = layout.widths[i % layout.widths.length]!
    return (BigInt(2 * maxAbs + 1) ** BigInt(width) / 2n) * (i % 2 === 0 ? 1n : -1n)
  })
  const values = toDigits(layout, totals)
  expect(new Set(values.slice(1))).toEqual(new Set([maxAbs, -maxAbs]))
  const [client, evaluator] = await Promise.all([loadBfvClient(suites.bfv4096), loadBfvEvaluator(suites.bfv4096)])
  const { publicKey, secretKey } = client.generateKey()
  const one = client.encrypt({ publicKey, values })
  let sum = one
  for (const bit of maxCount.toString(2).slice(1)) sum = evaluator.add(sum, sum, ...(bit === '1' ? [one] : []))
  const slots = [...client.decrypt({ secretKey, ciphertext: sum }).subarray(0, length)].map(Number)
  expect(decoded(layout, slots, maxCount)).toEqual(totals.map((total) => total * BigInt(maxCount)))
})
