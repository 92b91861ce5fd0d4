/**
 * Brings one side of a comparison into the form of the other. A parameter is converted before it is bound, and any other
 * expression by the SQL function `_converted`. Values to which a conversion does not apply stay as they are.
 */
import { toHex } from '@cipherlog/core'
import { readTime, type WrittenTime } from '../../fields/times.ts'
import { isBytes } from '../../model/realm.ts'
import { columnTypes } from '../column-types.ts'
import type { SqlValue } from '../sql-view.ts'

export const refusal = (parameter: number, reason: string): TypeError =>
  new TypeError(`parameter ${parameter + 1} of the query ${reason}`)

const besideNumber = (parameter: number): TypeError =>
  refusal(
    parameter,
    'is a time, but meets a number whose unit is unknown; pass a number, such as getTime(), or use unixepoch(?)',
  )

type Convert = (value: NonNullable<SqlValue>, parameter: number) => SqlValue

const ofTimes =
  (change: (time: WrittenTime, parameter: number, text: string) => SqlValue): Convert =>
  (value, parameter) => {
    const time = typeof value === 'string' ? readTime(value) : undefined
    return time === undefined ? value : change(time, parameter, value as string)
  }

/** SQLite puts every number below every text. That is right only for 0, as a stand-in for a missing time. */
const withoutNumbers =
  (change: Convert): Convert =>
  (value, parameter) => {
    if (typeof value !== 'string' && !isBytes(value) && Number(value) !== 0) throw besideNumber(parameter)
    return change(value, parameter)
  }

/** The sign of a year after 9999 would sort below the digits. */
const isoOf = (ms: number): string => new Date(ms).toISOString().replace('+', '~')

/** It keeps the digits below a millisecond, since undeclared fields have them too. */
const instant = ofTimes(({ ms, cutDigits }) => `${isoOf(ms).slice(0, -1)}${cutDigits}`.replace(/T00:00:00\.000$/, ''))

const conversions = {
  date: withoutNumbers(ofTimes(({ ms }) => columnTypes.date.cellOf(new Date(ms)) ?? isoOf(ms))),
  milliseconds: ofTimes(({ ms }) => BigInt(ms)),
  instant,
  orderedInstant: withoutNumbers(instant),
  /** SQLite's functions give null for a zone such as `+02`. A modifier can give a zone to a day, or to a time without one. */
  argument: ofTimes(({ ms, lacksZone }, _, text) =>
    text.length === 10 ? text : isoOf(ms).slice(0, lacksZone ? -1 : undefined),
  ),
  number: ofTimes((_, parameter) => {
    throw besideNumber(parameter)
  }),
  bytes: (value) => columnTypes.bytes.cellOf(value) ?? value,
  boolean: (value) => columnTypes.boolean.cellOf(value) ?? value,
  hex: (value) => (isBytes(value) ? toHex(value) : value),
} satisfies Record<string, Convert>

export type Conversion = keyof typeof conversions

/** @param parameter - the index of the parameter that an error names. @throws TypeError */
export function convert(value: SqlValue, conversion: Conversion, parameter: number): SqlValue {
  if (!Object.hasOwn(conversions, conversion)) throw new TypeError('the function _converted is not for queries')
  return value === null ? null : conversions[conversion](value, parameter)
}

/** SQLite's functions that compare their operands and return one of them. */
export const choosers = ['min', 'max', 'nullif'] as const

/** As such a function, but it compares `keys`, which are the converted values. */
export function chooseBy(
  name: (typeof choosers)[number],
  values: readonly SqlValue[],
  keys: readonly SqlValue[],
): SqlValue {
  if (keys.includes(null)) return name === 'nullif' ? values[0]! : null
  const rankOf = (key: SqlValue): number => (isBytes(key) ? 2 : Number(typeof key === 'string'))
  const compare = (a: number, b: number): number =>
    rankOf(keys[a]!) - rankOf(keys[b]!) || Number(keys[a]! > keys[b]!) - Number(keys[a]! < keys[b]!)
  if (name === 'nullif') return compare(0, 1) === 0 ? null : values[0]!
  return values[[...keys.keys()].sort(compare).at(name === 'min' ? 0 : -1)!]!
}
