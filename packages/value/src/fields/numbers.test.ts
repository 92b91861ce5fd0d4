import { seed } from '@cipherlog/testkit/seed'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decimalText, readDecimal } from './numbers.ts'

test.each<[text: string, decimals: number, units: bigint | 'inexact']>([
  ['12.5', 2, 1250n],
  ['-0.05', 2, -5n],
  ['+.5', 1, 5n],
  ['7.', 0, 7n],
  ['-0', 0, 0n],
  ['010', 0, 10n],
  ['1.2000', 1, 12n],
  ['1E+21', 0, 10n ** 21n],
  ['1.5e-7', 8, 15n],
  ['1200e-2', 0, 12n],
  ['9007199254740993', 0, 2n ** 53n + 1n],
  ['0.125', 2, 'inexact'],
  ['-0.001', 2, 'inexact'],
  ['1e-400', 18, 'inexact'],
])('readDecimal() reads %s with %i decimals as %s', (text, decimals, units) => {
  expect(readDecimal(text, decimals)).toBe(units)
})

test.each(['', ' ', ' 1', '1\n', '.', '-', '--1', 'e5', '1e', '1,5', '1_000', '0x10', 'NaN', 'Infinity', '١'])(
  'readDecimal() finds no number in %j',
  (text) => expect(readDecimal(text, 2)).toBeUndefined(),
)

test('readDecimal() refuses a length or an exponent above 400', () => {
  expect(['1e400', '9'.repeat(400)].map((text) => readDecimal(text, 0))).toEqual([10n ** 400n, 10n ** 400n - 1n])
  for (const text of ['1e401', '1e-401', '1e99999999999', '9'.repeat(401)]) expect(readDecimal(text, 0)).toBeUndefined()
})

test(`readDecimal() reads what decimalText() writes (seed ${seed})`, async () => {
  await fc.assert(
    fc.property(fc.bigInt(), fc.nat(18), (units, decimals) => {
      expect(readDecimal(decimalText(units, decimals), decimals)).toBe(units)
    }),
  )
})
