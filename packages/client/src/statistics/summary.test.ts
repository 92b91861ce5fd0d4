import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { drawnStatistics, summarize, type Row } from '../fixtures/drawn-statistics.fixture.ts'
import * as exact from '../fixtures/exact-statistics.fixture.ts'
import type { Category, StatisticsDeclaration } from './declaration.ts'
import type { Summary } from './summary.ts'

const isPresent = (value: unknown): boolean => value !== null && value !== ''
const column = (rows: readonly Row[], name: string): exact.Fraction[] =>
  rows.filter((row) => isPresent(row[name])).map((row) => exact.fractionOf(row[name] as string))
const rounded = (fraction: exact.Fraction | null) => fraction && exact.nearestDouble(fraction)
const shares = [0, 0.1, 0.25, 0.5, 0.6, 0.99, 1]

function expectMeasures({ measures }: StatisticsDeclaration, summary: Summary, rows: readonly Row[]): void {
  for (const [name, { min, buckets = [] }] of Object.entries(measures)) {
    const [found, values, starts] = [summary.of(name), column(rows, name), [min, ...buckets]]
    const startOf = (value?: exact.Fraction) =>
      value && starts.findLast((start) => !exact.isBelow(value, exact.fractionOf(start)))
    expect({
      counts: [summary.rows, found.count, found.missing],
      sum: exact.fractionOf(found.sum),
      moments: [found.mean, found.variance],
      histogram: found.histogram.map((bucket) => [bucket.min, bucket.count]),
      quantiles: shares.map((q) => found.quantile(q)?.min),
    }).toEqual({
      counts: [rows.length, values.length, rows.length - values.length],
      sum: exact.sumOf(values),
      moments: [exact.meanOf(values), exact.covarianceOf(values, values)].map(rounded),
      histogram: starts.map((start) => [start, values.filter((value) => startOf(value) === start).length]),
      quantiles: shares.map((q) => startOf(exact.quantileOf(values, exact.fractionOf(q)))),
    })
  }
}

/** @returns whether the rows determine the regression on all other related measures. */
function expectRelated({ related = [] }: StatisticsDeclaration, summary: Summary, rows: readonly Row[]): boolean {
  const complete = rows.filter((row) => related.every((name) => isPresent(row[name])))
  const [outcome, ...others] = related as [string, ...string[]]
  const [y, ...xs] = related.map((name) => column(complete, name))
  for (const [i, name] of related.entries())
    expect(summary.covariance(outcome, name)).toBe(rounded(exact.covarianceOf(y!, [y!, ...xs][i]!)))
  for (const count of related.keys()) {
    const [intercept, ...slopes] = exact.regressionOf(y!, xs.slice(0, count))?.map(rounded) ?? []
    const expected = intercept === undefined ? null : { count: complete.length, intercept, slopes }
    expect(summary.regression(outcome, others.slice(0, count))).toEqual(expected)
  }
  return summary.regression(outcome, others) !== null
}

function categoryOf(categories: readonly Category[], value: unknown): Category {
  if (!isPresent(value)) return null
  return categories.find((each) => String(each) === String(value).normalize()) ?? '*'
}

test(`generated declarations and rows agree with exact fractions, for all rows and in nested groups (seed ${seed})`, async () => {
  const met = new Set<string>()
  const expectAll = (declaration: StatisticsDeclaration, summary: Summary, rows: readonly Row[], fields: string[]) => {
    met.add(rows.length === 0 ? 'no rows' : 'rows')
    expectMeasures(declaration, summary, rows)
    if (declaration.related!.length > 0) met.add(expectRelated(declaration, summary, rows) ? 'regular' : 'singular')
    if (fields.length === 0) return
    const [field, ...later] = fields as [string, ...string[]]
    const [categories, groups] = [declaration.groups![field]!, summary.by(field)]
    if (later.length > 0) met.add('nested')
    expect([...groups.keys()]).toEqual(categories)
    for (const [category, group] of groups) {
      const own = rows.filter((row) => categoryOf(categories, row[field]) === category)
      expectAll(declaration, group, own, later)
    }
  }
  await fc.assert(
    fc.property(drawnStatistics, async ({ declaration, parts }) =>
      expectAll(declaration, await summarize(declaration, ...parts), parts.flat(2), Object.keys(declaration.groups!)),
    ),
    { numRuns: byForm(100, 1000) },
  )
  expect([...met].sort()).toEqual(['nested', 'no rows', 'regular', 'rows', 'singular'])
})

test.each([
  [[1n, 3n], 1 / 3],
  [[-1n, 10n], -0.1],
  [[2n ** 53n + 1n, 1n], 2 ** 53],
  [[2n ** 53n + 3n, 1n], 2 ** 53 + 4],
  [[(2n ** 53n + 1n) * 10n ** 500n + 1n, 10n ** 500n], 2 ** 53 + 2],
] as const)('the twin rounds fraction %# to the nearest double', (fraction, double) => {
  expect(exact.nearestDouble(fraction)).toBe(double)
})

test.each([
  ['a tie goes down to the even double', '4503599627370496.5', 2 ** 52],
  ['a tie goes up to the even double', '4503599627370497.5', 2 ** 52 + 2],
  ['a value just above a tie goes up', '4503599627370496.500000000000000001', 2 ** 52 + 1],
  ['a value just below a negative tie goes down', '-4503599627370496.500000000000000001', -(2 ** 52) - 1],
])('a mean is rounded once: %s', async (_, x, mean) => {
  const max = Number.MAX_SAFE_INTEGER
  const summary = await summarize({ measures: { x: { min: -max, max, decimals: 18 } } }, [[{ x }]])
  expect(summary.of('x').mean).toBe(mean)
})

test('a variance stays exact where doubles would cancel', async () => {
  const rows = [1, 2, 3].map((x) => ({ x: 9e15 + x }))
  expect((await summarize({ measures: { x: { min: 0, max: 9.001e15 } } }, [rows])).of('x').variance).toBe(1)
})

test('a quantile at an exact rank is the bucket of that rank, and one just above is the next', async () => {
  const values = Array.from({ length: 100 }, (_, i) => i + 1)
  const summary = await summarize({ measures: { x: { min: 0, max: 101, buckets: [...values, 101] } } }, [
    values.map((x) => ({ x })),
  ])
  const at = (q: number) => summary.of('x').quantile(q)!.min
  expect(values.map((rank) => at(rank / 100))).toEqual(values)
  expect(values.map((rank) => at((rank - 1) / 100 + 1e-15))).toEqual(values)
  expect(at(0)).toBe(1)
})

test('a bucket ends one unit before the next, and a sum shows all decimals', async () => {
  const x = { min: -1, max: 2.5, decimals: 2, buckets: [0, 2.5] }
  expect((await summarize({ measures: { x } }, [[{ x: -0.1 }]])).of('x')).toMatchObject({
    sum: '-0.10',
    histogram: [
      { min: -1, max: -0.01, count: 1 },
      { min: 0, max: 2.49, count: 0 },
      { min: 2.5, max: 2.5, count: 0 },
    ],
  })
})

const range = { min: -100, max: 100 }
const three = { measures: { a: range, b: range, y: range, alone: range }, related: ['a', 'b', 'y'] }

test.each<[string, (a: number) => number]>([
  ['is constant', () => 7],
  ['follows from the other', (a) => 3 - 2 * a],
])('a regression is null if a predictor %s, and works without that one', async (_, bOf) => {
  const summary = await summarize(three, [[-2, 0, 1, 5].map((a) => ({ a, b: bOf(a), y: 4 * a - 1, alone: null }))])
  expect(summary.regression('y', ['a', 'b'])).toBeNull()
  expect(summary.regression('y', ['a', 'a'])).toBeNull()
  expect(summary.regression('y', ['a'])).toEqual({ count: 4, intercept: -1, slopes: [4] })
})

test.each<[string, (summary: Summary) => unknown]>([
  ['c is not declared in measures, which has a, alone, b, y', (summary) => summary.of('c')],
  ['a is not declared in groups, which is empty', (summary) => summary.by('a')],
  ['alone is not declared in related, which has a, b, y', (summary) => summary.covariance('a', 'alone')],
  ['alone is not declared in related', (summary) => summary.regression('y', ['alone'])],
  ['must be an array', (summary) => summary.regression('y', 'a' as never)],
  ['takes a share from 0 to 1', (summary) => summary.of('a').quantile(95)],
  ['takes a share from 0 to 1', (summary) => summary.of('a').quantile(NaN)],
  ['must be a number', (summary) => summary.of('a').quantile('0.5' as never)],
])('a summary refuses a wrong question: %s', async (message, ask) => {
  const summary = await summarize(three)
  expect(() => ask(summary)).toThrow(message)
})
