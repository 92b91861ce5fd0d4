import { expect, test } from 'vitest'
import { summarize } from '../fixtures/drawn-statistics.fixture.ts'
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
  ['origin', 'lax', 'differs from one of its categories only in letter case, spaces or the form of its number'],
  ['origin', 'LAX ', 'differs from one of its categories only in letter case, spaces or the form of its number'],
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

test('a number in another form does not vanish among the other categories', async () => {
  const layout = layoutOf({ measures: {}, groups: { status: [200, '*'] } })
  await expect(totalsOf(layout, [{ status: '200.0' }])).rejects.toThrow('differs from one of its categories')
  expect(await totalsOf(layout, [{ status: '200' }, { status: '404.0' }, { status: 200 }])).toEqual([1n, 2n])
})
