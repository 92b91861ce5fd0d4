/** Numbers as programs write them: with a decimal point, and without groups. Nothing is rounded. */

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

/** A spreadsheet shows 123456789012 as 1.23457E+11, and saves what it shows. */
export function isShortenedBySpreadsheet(text: string): boolean {
  const [, fraction = '', exponent] = /^[+-]?\d*(?:\.(\d*))?E\+(1[1-9])$/.exec(text) ?? []
  return Number(exponent) > fraction.length
}

const significantDigitsOf = (text: string): string => text.replaceAll(/e.*|\D/gi, '').replaceAll(/^0+|0+$/g, '')
