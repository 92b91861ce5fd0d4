import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { csvCell, withFormulas, withoutFormulas } from './csv-cells.ts'

test.each(['=1+1', '+49 30 1234', '-cmd|x', '@SUM(A1)', '＝1', '\t=1', '\r=1', 'a;=1+1', 'a\n-b', '\0=1', 'a;\0\0@b'])(
  'no part of %j runs as a formula',
  (text) => {
    const cell = withoutFormulas(text)
    expect(cell.replaceAll('\0', '')).not.toMatch(/(?:^|[;\r\n])[=+\-@＝]/)
    expect(csvCell(text)).toMatch(/^"/)
    expect(withFormulas(cell)).toBe(text)
  },
)

test('any text survives a round trip, including its tabs', async () => {
  const text = fc.string({ unit: fc.constantFrom('=', '-', '\t', ';', '\n', '\r', '\0', '1', 'a', '.') })
  await fc.assert(
    fc.property(text, (text) => {
      expect(withFormulas(withoutFormulas(text))).toBe(text)
    }),
  )
})

test('csvCell() leaves numbers to spreadsheets, and writes everything else as text or JSON', () => {
  expect(['-12.50', '007', -5, 2n ** 60n, true, null, undefined, ''].map(csvCell)).toEqual([
    '-12.50',
    '007',
    '-5',
    '1152921504606846976',
    'true',
    '',
    '',
    '""',
  ])
  expect(csvCell(new Date(0))).toBe('1970-01-01T00:00:00.000Z')
  expect(csvCell(Uint8Array.of(171))).toBe('ab')
  const nested = csvCell({ smile: ';-)', a: [1] })
  expect(nested).toBe('"{""smile"":""\\u003b-)"",""a"":[1]}"')
})

test('a negative number with an exponent stays a number', () => {
  expect([-2.5e-9, -3e30, '-4E5'].map(csvCell)).toEqual(['-2.5e-9', '-3e+30', '-4E5'])
  expect(['-e5', '-1e5+E5'].map(csvCell)).toEqual(['"\t-e5"', '"\t-1e5+E5"'])
})
