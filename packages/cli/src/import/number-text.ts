/** Brings numbers as people and spreadsheets write them into the form that programs write. Nothing is rounded or guessed. */
import { isShortenedBySpreadsheet, readDouble, readInteger } from '@cipherlog/value/fields'

export const decimalMarks = ['point', 'comma'] as const
export type DecimalMark = (typeof decimalMarks)[number]

export interface ReadNumber {
  readonly value: number | bigint
  /** Such as `€` or `CHF`; empty if the text has none. */
  readonly currency: string
  readonly hasLeadingZeros: boolean
}

/** No number that a value can hold needs more, and the patterns below stay fast. */
const lengthMax = 400
const currency = String.raw`[A-Z]{0,2}\p{Sc}|[A-Z]{3}|kr\.?|zł|Kč|Fr\.`
const digits = String.raw`[.,]?\d(?:[\d.,' ]*[\d.,])?`
const pattern = new RegExp(
  String.raw`^([-+]?) ?(${currency})? ?([-+]?) ?(${digits})([eE][-+]?\d{1,3})? ?(-?) ?(${currency})?$`,
  'u',
)
const currencyCodes = new Set(Intl.supportedValuesOf('currency'))

/** @returns the number, or the rest of a sentence that begins with the text, and says what is wrong with it. */
export function readNumber(text: string, mark?: DecimalMark): ReadNumber | string {
  if (text.length > lengthMax) return 'is too long for a number'
  const plain = text
    .trim()
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/[\u2212\u2013]/g, '-')
    .replaceAll('\u2019', "'")
    // In prices such as 12,- the dash stands for the decimals, and is no sign.
    .replace(/(?<=\d[.,])--?/, '00')
    // Accountants put a negative amount in parentheses, with its currency inside or outside.
    .replace(/^([^\d()]*)\(([^()]+)\)([^\d()]*)$/, '-$1$2$3')
  const infinity = /\d/.test(plain) ? undefined : readDouble(plain)
  if (infinity !== undefined) return { value: infinity, currency: '', hasLeadingZeros: false }
  if (plain.endsWith('%')) return 'is a percentage, which may mean the number or a hundredth of it; remove the sign'
  const [, sign1 = '', before = '', sign2 = '', body, exponent = '', sign3 = '', after = ''] = pattern.exec(plain) ?? []
  const [sign, unit] = [sign1 + sign2 + sign3, before + after]
  const isUnknown = /^[A-Z]{3}$/.test(unit) && !currencyCodes.has(unit)
  if (body === undefined || sign.length > 1 || (before !== '' && after !== '') || isUnknown)
    return 'is not a number; correct it, or name it with --null if it stands for a missing value'
  const marks = mark === undefined ? decimalMarks : [mark]
  const readings = new Set(marks.flatMap((each) => withPoint(body, each, exponent === '') ?? []))
  const [decimal] = readings
  if (decimal === undefined)
    return `is not a number${mark === undefined ? '' : ` with a decimal ${mark}`}; check its separators`
  if (readings.size > 1)
    return `may be ${[...readings].join(' or ')}; give --decimal-mark point or --decimal-mark comma`
  const written = `${sign === '-' && /[1-9]/.test(decimal) ? '-' : ''}${decimal}${exponent}`
  if (isShortenedBySpreadsheet(written)) return 'may have lost its last digits in a spreadsheet; write it out'
  const whole = readInteger(written) ?? 0n
  // The SDK seals integers of 64 bits and a sign.
  const value = !Number.isSafeInteger(Number(whole)) && BigInt.asIntN(65, whole) === whole ? whole : readDouble(written)
  if (value === undefined) return 'has more digits than a number can keep; round it, or leave the field as text'
  return { value, currency: unit, hasLeadingZeros: /^0\d/.test(decimal) }
}

/** The digits without groups, and with a decimal point. Undefined if they are no number under this mark. */
function withPoint(body: string, mark: DecimalMark, mayHaveGroups: boolean): string | undefined {
  const [whole = '', fraction = '', ...more] = body.split(mark === 'point' ? '.' : ',')
  // In India, all groups but the last have two digits.
  const isWhole = /^(?:\d*|[1-9]\d{0,2}(\D)(?:\d{3}\1)*\d{3}|[1-9]\d?(?:,\d\d)+,\d{3})$/.test(whole)
  if (!isWhole || more.length > 0 || /\D/.test(mayHaveGroups ? fraction : whole + fraction)) return undefined
  return `${whole.replaceAll(/\D/g, '') || '0'}${fraction === '' ? '' : `.${fraction}`}`
}
