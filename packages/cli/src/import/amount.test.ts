import { decimalText } from '@cipherlog/value/fields'
import { expect, test } from 'vitest'
import { amountOf } from './amount.ts'

test.each([
  ['12.50', 2, '1250'],
  ['12,5', 2, '1250'],
  ['-10.92', 2, '-1092'],
  ['\u221210.92', 2, '-1092'],
  [' +7 ', 0, '7'],
  ['.5', 1, '5'],
  ['007', 0, '7'],
  ['156.0', 0, '156'],
  ['0.1070000000', 3, '107'],
  ['0.0000012900', 10, '12900'],
  ['0.500', 2, '50'],
  ['12.500', 3, '12500'],
  ['1.56E+02', 0, '156'],
  ['1.29E-06', 8, '129'],
  [12.5, 2, '1250'],
  [0.107, 3, '107'],
  [1e21, 0, '1000000000000000000000'],
] as const)('%j with %d decimals is %d', (value, decimals, amount) => {
  expect(amountOf(value, decimals)).toBe(BigInt(amount))
})

test('a number above 2^53 keeps its digits', () => {
  expect(amountOf(2n ** 60n + 1n, 1)).toBe(10n * (2n ** 60n + 1n))
})

test.each([
  ['12.505', 2, 'may be 12505 or 12.505'],
  ['0.505', 2, 'has more than 2 decimals; give --decimals 3'],
  [0.505, 2, 'has more than 2 decimals; give --decimals 3'],
  ['12.5050', 2, 'give --decimals 3'],
  ['1.29e-6', 2, 'give --decimals 8'],
  ['1,234', 3, 'may be 1234 or 1.234'],
  ['12.500', 2, 'may be 12500 or 12.500'],
  ['1,234.50', 2, 'is not an amount'],
  ['1.23457E+11', 0, 'may have lost its last digits'],
  ['$12.50', 2, 'is not an amount'],
  ['(12.50)', 2, 'is not an amount'],
  ['n/a', 2, 'is not an amount'],
  ['', 2, 'is not an amount'],
  ['.', 2, 'is not an amount'],
  ['-', 2, 'is not an amount'],
  ['#REF!', 2, 'is not an amount'],
  [Infinity, 2, 'is not an amount'],
  [null, 2, 'is not an amount'],
  [undefined, 2, 'is not an amount'],
  [true, 2, 'is not an amount'],
] as const)('%j with %d decimals is refused: %s', (value, decimals, says) => {
  expect(amountOf(value, decimals)).toContain(says)
})

test.each([
  ['1250', 2, '12.50'],
  ['-5', 2, '-0.05'],
  ['0', 1, '0.0'],
  ['-7', 0, '-7'],
])('decimalText() writes %s with %d decimals as %s', (amount, decimals, text) => {
  expect(decimalText(BigInt(amount), decimals)).toBe(text)
  expect(amountOf(text, decimals)).toBe(BigInt(amount))
})
