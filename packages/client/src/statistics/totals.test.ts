import { expect, test } from 'vitest'
import { summarize } from '../fixtures/drawn-statistics.fixture.ts'
import type { Category } from './declaration.ts'
import { layoutOf } from './layout.ts'
import { InvalidRowError, totalsOf } from './totals.ts'

const declaration = {
  measures: { price: { min: -1.5, max: 100, decimals: 2 } },
  groups: { origin: ['LAX', '*', null], status: [200, 404] },
}
const layout = layoutOf(declaration)
const good = { price: 1, origin: 'LAX', status: 200 }

test.each<[field: string, value: unknown, problem: string]>([
  ['price', undefined, 'is absent; give null for a missing value'],
  ['price', 100.01, 'is outside its range of -1.50 to 100.00'],
  ['price', '-1.51', 'is outside its range of -1.50 to 100.00'],
  ['price', 1e300, 'is outside its range of -1.50 to 100.00'],
  ['price', 0.1 + 0.2, 'has more than 2 decimals; round it'],
  ['price', '1e-3', 'has more than 2 decimals; round it'],
  ...[NaN, Infinity, ' ', ' 1', '1,5', '0x10', 'NA', true, [1], new Date(1)].map((value): [string, unknown, string] => [
    'price',
    value,
    'is not a number',
  ]),
  ['origin', undefined, 'is absent; give null for a missing value'],
  ['origin', NaN, 'is not a string, a finite number, true, false or null'],
  ['origin', ['LAX'], 'is not a string, a finite number, true, false or null'],
  ['origin', 'lax', 'may be another spelling of one of its categories; write it as it is declared'],
  ['origin', 'LAX ', 'may be another spelling of one of its categories; write it as it is declared'],
  ['origin', 'LAX.', 'may be another spelling of one of its categories; write it as it is declared'],
  ['origin', ' ', 'holds only spaces; give null for a missing value'],
  ['status', 500, 'is not one of its categories, which do not include *'],
  ['status', null, 'is missing, and its categories do not include null'],
  ['status', '', 'is missing, and its categories do not include null'],
])('a row whose %s is %o is refused with its number and field', async (field, value, problem) => {
  const error = await totalsOf(layout, [good, good, { ...good, [field]: value }, good]).catch((error: unknown) => error)
  expect(error).toBeInstanceOf(InvalidRowError)
  const message = `Nothing was added, because in row 3 the field ${field} ${problem}.`
  expect(error).toMatchObject({ row: 3, field, problem, message })
})

test.each([null, undefined, 5, 'text'])('the row %o is refused because it is no object', async (row) => {
  await expect(totalsOf(layout, [good, row])).rejects.toThrow('row 2 is not an object')
})

test('a value counts the same in each of its forms, and undeclared fields are ignored', async () => {
  const expected = await totalsOf(layout, [{ ...good, price: 12 }])
  for (const price of [12n, '12', '+12.000', '1.2e1'])
    for (const status of ['200', 200n])
      expect(await totalsOf(layout, [{ ...good, price, status, other: {} }])).toEqual(expected)
})

test('a stream gives the totals of an array, and is closed after a bad row or an abort', async () => {
  let closed = 0
  async function* stream(...rows: unknown[]) {
    try {
      for (const row of rows) yield await Promise.resolve(row)
    } finally {
      closed++
    }
  }
  expect(await totalsOf(layout, stream(good, good))).toEqual(await totalsOf(layout, [good, good]))
  await expect(totalsOf(layout, stream(good, {}, good))).rejects.toMatchObject({ row: 2 })
  await expect(totalsOf(layout, stream(good, good), AbortSignal.abort('gone'))).rejects.toBe('gone')
  expect(closed).toBe(3)
})

test('statistics without a measure count rows', async () => {
  const summary = await summarize({ measures: {}, groups: { ok: [true, false] } }, [[{ ok: true }, { ok: 'true' }]])
  expect([...summary.by('ok')].map(([ok, { rows }]) => [ok, rows])).toEqual([
    [true, 2],
    [false, 0],
  ])
})

test('a contribution holds a million rows at the end of their range', async () => {
  const summary = await summarize({ measures: { x: { min: -1440, max: 5 } } }, [new Array(1e6).fill({ x: -1440 })])
  expect(summary.of('x')).toMatchObject({ count: 1e6, sum: '-1440000000', variance: 0 })
})

test('row 1,000,001 refuses its call', async () => {
  const rows = new Array(1e6 + 1).fill({ x: null })
  await expect(totalsOf(layoutOf({ measures: { x: { min: 0, max: 1 } } }), rows)).rejects.toThrow(
    'a contribution holds at most a million rows; divide them',
  )
})

async function categoryOf(categories: Category[], value: Category): Promise<Category | undefined> {
  const summary = await summarize({ measures: {}, groups: { field: categories } }, [[{ field: value }]])
  return [...summary.by('field')].find(([, { rows }]) => rows === 1)?.[0]
}

test.each<[categories: Category[], values: Category[], category: Category]>([
  [[200, '*'], ['200', '200.0', '2e2', ' 200', 200], 200],
  [[200, '*'], ['404.0', '200.5', true], '*'],
  [[true, false, '*'], ['True', 'TRUE', 't', '1', '1.0', 1], true],
  [[true, false, '*'], ['False', 'f', '0', 0], false],
  [[true, false, '*'], ['2', 'maybe'], '*'],
  [[true, 't', 1], ['t'], 't'],
  [[true, 't', 1], ['1'], 1],
])('the categories %j count each of %j as %j', async (categories, values, category) => {
  for (const value of values) expect(await categoryOf(categories, value)).toBe(category)
})

test.each<[categories: Category[], value: string]>([
  [['1.1', '*'], '1.10'],
  [['LAX', '*'], 'LAX\0\0'],
  [['LAX', '*'], '\x1b[31mLAX\x1b[0m'],
  [['true', '*'], 't'],
  [[true, 'T', '*'], 't'],
  [[true, 1, '*'], '1.0'],
  [[true, false, '*'], 'yes'],
  [[true, false, '*'], 'FALSCH'],
])('the categories %j refuse %j, which may mean one of them', async (categories, value) => {
  await expect(categoryOf(categories, value)).rejects.toThrow('may be another spelling')
})

test('a category with a long run of marks is found in each Unicode form, and a longer one is among the others', async () => {
  const marked = (count: number) => `a${'\u0301'.repeat(count)}${'\u0316'.repeat(count)}`
  expect(await categoryOf([marked(200), '*'], marked(200).normalize('NFD'))).toBe(marked(200))
  expect(await categoryOf([marked(200), '*'], marked(100_000))).toBe('*')
})

test('covariances name the rows that have all related measures', async () => {
  const range = { min: 0, max: 9 }
  const rows = [{ a: 1, b: 2 }, { a: 3, b: null }, { a: 5, b: 6 }] // prettier-ignore
  const summary = await summarize({ measures: { a: range, b: range }, related: ['a', 'b'] }, [rows])
  expect([summary.rows, summary.relatedRows, summary.covariance('a', 'b')]).toEqual([3, 2, 8])
})
