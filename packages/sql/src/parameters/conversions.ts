/**
 * Brings one side of a comparison into the form of the other. A parameter or a literal is converted before the query runs, and any
 * other expression by the SQL function `_converted`. Values to which a conversion does not apply stay as they are.
 */
import { toHex } from '@cipherlog/core'
import { readDecimal } from '@cipherlog/value/fields/numbers'
import { readTime, timeLengthMax, type WrittenTime } from '@cipherlog/value/fields/times'
import { isBytes } from '@cipherlog/value/realm'
import { columnTypes } from '../column-types.ts'
import type { SqlValue } from '../types.ts'
import { isSpelling, type Spelling } from './forms.ts'

type Convert = (value: NonNullable<SqlValue>) => SqlValue

const ofTimes =
  (change: (time: WrittenTime, text: string) => SqlValue, otherwise: Convert = (value) => value): Convert =>
  (value) => {
    const time = typeof value === 'string' ? readTime(value) : undefined
    return time === undefined ? otherwise(value) : change(time, value as string)
  }

/** The sign of a year after 9999 would sort below the digits. */
const isoOf = (ms: number): string => new Date(ms).toISOString().replace('+', '~')

/** The spelling of a column of dates, followed by any digits below a millisecond. */
const keyOf = (ms: number, cutDigits = ''): string => (isoOf(ms) + cutDigits).replace(/T00:00:00\.000Z$/, '')

/** A bound such as `2027-01-15 24:00` or `2027-01-15 12` is no time, but must keep its position among the times of its day. */
export const isBound = (value: SqlValue): value is string =>
  typeof value === 'string' && /^\d{4}-\d\d-\d\d[ T][\d:.]+Z?$/.test(value) && readTime(value) === undefined

export const beginsAsTime = (value: SqlValue): boolean =>
  typeof value === 'string' && /^\d{4}-\d\d-\d\d../s.test(value) && readTime(value) === undefined

/** The range of each part of a time after the year, from the month to the second. */
const partRanges = [
  [1, 12],
  [1, 31],
  [0, 23],
  [0, 59],
  [0, 59],
] as const

/** As among texts, a year, a month and an hour sort just before their first instant, and 24:00 or November 31 just before the next. */
const boundAmongMilliseconds: Convert = (value) => {
  const pattern = /^(\d{4})(?:-(\d\d)(?:-(\d\d)(?:[ T](\d\d)(?::(\d\d)(?::(\d\d)(?:\.\d*)?)?Z?)?)?)?)?$/
  const [, year, ...given] = (typeof value === 'string' && pattern.exec(value)) || []
  if (year === undefined) return value
  const parts = partRanges.map(([min]): number => min)
  const date = new Date(0)
  for (const [i, [min, max]] of partRanges.entries()) {
    const end = i === 1 ? new Date(date.setUTCFullYear(Number(year), parts[0]!, 0)).getUTCDate() : max
    const part = Number(given[i] ?? -1)
    parts[i] = Math.max(min, Math.min(part, end + 1))
    if (part < min || part > end) break
  }
  date.setUTCFullYear(Number(year), parts[0]! - 1, parts[1])
  return date.setUTCHours(parts[2]!, parts[3], parts[4]) - 0.5
}

const boundAmongKeys: Convert = (value) => (isBound(value) ? value.replace(' ', 'T').replace(/T[0:.]*$/, '') : value)

/** The range of a `Date`. A larger number is a stand-in for "never". */
const msMax = 8.64e15
export const isNumber = (value: SqlValue): value is number | bigint =>
  typeof value === 'number' || typeof value === 'bigint'
const clamp = (ms: number | bigint): number => Math.max(-msMax, Math.min(msMax, Number(ms)))

/** Unlike a column, a comparison also takes more digits than a double holds. */
export function numberSpelledBy(value: SqlValue): SqlValue | undefined {
  if (typeof value !== 'string') return undefined
  const exact = columnTypes.integer.cellOf(value) ?? columnTypes.real.cellOf(value)
  return exact ?? (readDecimal(value, 0) === undefined ? undefined : Number(value))
}

const instant = ofTimes(({ ms, cutDigits }) => keyOf(ms, cutDigits), boundAmongKeys)

/** A modifier of SQLite's functions can give a zone to a day, or to a time without one. */
const argument = ofTimes(({ ms, cutDigits, lacksZone }, text) =>
  text.length === 10 ? text : isoOf(ms).slice(0, -1) + cutDigits + (lacksZone ? '' : 'Z'),
)

/** `min` and `max` return what they compare, so a packed value is its key, this character, and its type and text if they differ. */
const separator = '\x01'

const packed: Convert = (value) => {
  if (typeof value !== 'string') return value
  const key = instant(value) as string
  return key + separator + (key === value ? '' : `s${value}`)
}

const unpacked: Convert = (value) => {
  if (typeof value !== 'string') return value
  const at = value.lastIndexOf(separator)
  const [type, text] = [value[at + 1], value.slice(at + 2)]
  if (type === undefined) return value.slice(0, at)
  return type === 's' ? text : type === 'b' ? BigInt(text) : Number(text)
}

const conversions = {
  /** The files of views have indexes on the results of this and of `argument`, so a change needs a new `layoutVersion`. */
  instant,
  date: ofTimes(({ ms }) => keyOf(ms), boundAmongKeys),
  milliseconds: ofTimes(({ ms }) => BigInt(ms), boundAmongMilliseconds),
  argument,
  argumentOfMilliseconds: (value) => (isNumber(value) ? isoOf(clamp(value)) : argument(value)),
  packed,
  packedMilliseconds: (value) =>
    isNumber(value) ? `${keyOf(clamp(value))}${separator}${(typeof value)[0]}${value}` : packed(value),
  unpacked,
  number: (value) => numberSpelledBy(value) ?? value,
  bytes: (value) => columnTypes.bytes.cellOf(value) ?? value,
  boolean: (value) => columnTypes.boolean.cellOf(value) ?? value,
  hex: (value) => (isBytes(value) ? toHex(value) : value),
} satisfies Record<string, Convert>

export type Conversion = keyof typeof conversions | Spelling

/** An index serves only an expression that equals its own, so queries and indexes both use this text. */
export const convertedSql = (sql: string, conversion: Conversion | undefined, collation?: string): string =>
  conversion === undefined ? sql : ` _converted(${sql}, '${conversion}')${collation ? ` collate ${collation}` : ''} `

export function convert(value: SqlValue, conversion: Conversion): SqlValue {
  if (isSpelling(conversion)) return typeof value === 'string' ? respell(value, conversion) : value
  if (!Object.hasOwn(conversions, conversion)) throw new TypeError('the function _converted is not for queries')
  return value === null ? null : conversions[conversion](value)
}

/** About 50 MB. Later values are converted each time, because a join that reads them in a cycle would never hit a smaller cache. */
const rememberedMax = 250_000

/** As {@link convert}, but it converts each text once. It holds plaintext, so it must end with its query. */
export function rememberingConvert(): typeof convert {
  const byConversion = new Map<Conversion, Map<string, SqlValue>>()
  let count = 0
  return (value, conversion) => {
    if (typeof value !== 'string' || value.length > timeLengthMax) return convert(value, conversion)
    const known = byConversion.get(conversion) ?? byConversion.set(conversion, new Map()).get(conversion)!
    let result = known.get(value)
    if (result !== undefined) return result
    result = convert(value, conversion)
    if (count++ < rememberedMax) known.set(value, result)
    return result
  }
}

/** Whether SQLite would call two values equal after a conversion. */
export function areEqual(a: SqlValue, b: SqlValue, conversion: Conversion): boolean {
  const [left, right] = [convert(a, conversion), convert(b, conversion)]
  if (isBytes(left) && isBytes(right)) return toHex(left) === toHex(right)
  return isNumber(left) && isNumber(right) ? left <= right && left >= right : left === right
}

/** Digits that the spelling cannot hold follow after a `~`, so such a time sorts between its two neighbours and equals neither. */
function respell(text: string, spelling: Spelling): string {
  const [, local = '', zone = ''] = /^time (.{10}(?:.[0:.,]+)?)(.*)$/.exec(spelling) ?? []
  const time = readTime(text)
  if (time === undefined) return isBound(text) ? text.replace(/[ T]/, local[10] ?? 'T') : text
  const wall = isoOf(time.ms - readTime(`1970-01-01${local.slice(10)}${zone}`)!.ms).slice(0, -1) + time.cutDigits
  if (!/^\d/.test(wall)) return wall
  const rest = wall.slice(local.length)
  return local.replaceAll('0', (_, i: number) => wall[i] ?? '0') + zone + (/[1-9]/.test(rest) ? `~${rest}` : '')
}
