/** Amounts with decimals, as people and spreadsheets write them, in whole units of a counter. */
import type { Value } from '@cipherlog/client'

const lengthMax = 400

/**
 * `12.50` with two decimals is 1250. Nothing is rounded or guessed.
 * @param value - text or a number.
 * @param decimals - digits after the point that one unit of the counter stands for.
 * @returns the amount, or a sentence that says what is wrong with it.
 */
export function amountOf(value: Value | undefined, decimals: number): bigint | string {
  if (typeof value === 'bigint') return value * 10n ** BigInt(decimals)
  if (typeof value !== 'string' && typeof value !== 'number') return 'is not an amount'
  const text = String(value).trim()
  // The patterns below take quadratic time on a long run of zeros.
  if (text.length > lengthMax) return 'is too long for an amount'
  const shown = JSON.stringify(text)
  const [, sign, whole = '', separator, fraction = '', exponent = '0'] =
    /^([-+\u2212]?)(\d*)(?:([.,])(\d*))?(?:[eE]([-+]?\d{1,3}))?$/.exec(text) ?? []
  if (sign === undefined || (whole === '' && fraction === '')) {
    return `${shown} is not an amount; write it like 1250 or 12.50, without currency and without thousands separators`
  }
  // 1,234 and 12.500 are thousands in some countries and decimals in others.
  const isAmbiguous = typeof value === 'string' && fraction.length === 3 && exponent === '0' && whole !== ''
  if (isAmbiguous && (separator === ',' || decimals < 3) && !/^0+$/.test(whole)) {
    return `${shown} may be ${whole}${fraction} or ${whole}.${fraction}; write it without thousands separators, and with --decimals 3 if these are decimals`
  }
  const shift = Number(exponent) - fraction.length + decimals
  const digits = BigInt(`${whole}${fraction}`)
  const isNegative = sign === '-' || sign === '\u2212'
  if (shift < 0) {
    const unit = 10n ** BigInt(-shift)
    const amount = digits / unit
    if (amount * unit === digits) return isNegative ? -amount : amount
    const needed = fraction.replace(/0+$/, '').length - Number(exponent)
    return `${shown} has more than ${decimals} decimals; give --decimals ${needed}, or round sums: --sum-by FIELD --round`
  }
  // A spreadsheet shows 123456789012 as 1.23457E+11, and saves what it shows.
  if (typeof value === 'string' && Number(exponent) > fraction.length) {
    return `${shown} may have lost its last digits in a spreadsheet; write it out`
  }
  const amount = digits * 10n ** BigInt(shift)
  return isNegative ? -amount : amount
}
