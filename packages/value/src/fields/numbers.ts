/** Numbers and truth values as programs write them: with a decimal point, and without groups. Nothing is rounded. */

/** The largest double has 309 digits. */
const lengthMax = 400
/** The limit of `toPrecision`. */
const precisionMax = 100
const decimal = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i

/** Undefined unless the text is a double in its shortest form, or printed to some number of digits, as by `%.17g`. */
export function readDouble(text: string): number | undefined {
  if (/^[+-]?inf(?:inity)?$/i.test(text)) return text.startsWith('-') ? -Infinity : Infinity
  const number = text.length <= lengthMax && decimal.test(text) ? Number(text) : NaN
  if (!Number.isFinite(number)) return undefined
  const digits = significantDigitsOf(text)
  if (digits === significantDigitsOf(String(number))) return number
  if (digits.length >= precisionMax) return undefined
  if (digits === significantDigitsOf(number.toPrecision(digits.length))) return number
  // C rounds a tie to the even digit, and JavaScript rounds it up.
  return /[02468]$/.test(digits) && `${digits}5` === significantDigitsOf(number.toPrecision(precisionMax))
    ? number
    : undefined
}

/** Undefined unless the text is a whole number, such as `12`, PostgreSQL's `12.0000` or R's `1e+05`. */
export function readInteger(text: string): bigint | undefined {
  const [, sign, whole, fraction = '', exponent] = (text.length <= lengthMax ? decimal.exec(text) : null) ?? []
  if (whole === undefined) return undefined
  if (exponent === undefined) return /[1-9]/.test(fraction) ? undefined : BigInt(`${sign}0${whole}`)
  // An exponent shows that the writer had a double, which may have lost the last digits of a larger number.
  const number = readDouble(text)
  return Number.isSafeInteger(number) ? BigInt(number!) : undefined
}

/**
 * A number in units of its last decimal: `12.5` with two decimals is 1250.
 * @returns `inexact` if it has more decimals, and undefined if the text is no number.
 */
export function readDecimal(text: string, decimals: number): bigint | 'inexact' | undefined {
  const [, sign, whole, fraction = '', exponent = '0'] = (text.length <= lengthMax ? decimal.exec(text) : null) ?? []
  if (whole === undefined || Math.abs(Number(exponent)) > lengthMax) return undefined
  const [digits, shift] = [BigInt(`${sign}0${whole}${fraction}`), Number(exponent) - fraction.length + decimals]
  if (shift >= 0) return shift === 0 ? digits : digits * 10n ** BigInt(shift)
  const unit = 10n ** BigInt(-shift)
  return digits % unit === 0n ? digits / unit : 'inexact'
}

/** `true` and `false` in any letter case, PostgreSQL's `t` and `f`, and 1 and 0. Undefined for any other text. */
export function readBoolean(text: string): boolean | undefined {
  return /^(?:true|t|1)$/i.test(text) ? true : /^(?:false|f|0)$/i.test(text) ? false : undefined
}

/** 1250 with two decimals is `12.50`. */
export function decimalText(amount: bigint, decimals: number): string {
  if (decimals === 0) return String(amount)
  const digits = String(amount < 0n ? -amount : amount).padStart(decimals + 1, '0')
  return `${amount < 0n ? '-' : ''}${digits.slice(0, -decimals)}.${digits.slice(-decimals)}`
}

/** A spreadsheet shows 123456789012 as 1.23457E+11, and saves what it shows. */
export function isShortenedBySpreadsheet(text: string): boolean {
  const [, fraction = '', exponent] = /^[+-]?\d*(?:\.(\d*))?E\+(1[1-9])$/.exec(text) ?? []
  return Number(exponent) > fraction.length
}

const significantDigitsOf = (text: string): string => text.replaceAll(/e.*|\D/gi, '').replaceAll(/^0+|0+$/g, '')
