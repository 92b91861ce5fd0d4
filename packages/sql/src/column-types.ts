/**
 * The types of declared columns, and the cell that a field becomes in each.
 *
 * Invariant: no conversion guesses or rounds, except that times are cut to milliseconds.
 * SQLite would store a value of another type unchanged, and compare it wrongly.
 */
import { fromHex } from '@cipherlog/core'
import type { Value } from '@cipherlog/value/content'
import { isShortenedBySpreadsheet, readBoolean, readDouble, readInteger, readTime } from '@cipherlog/value/fields'
import { isBytes, isDate } from '@cipherlog/value/realm'
import type { ColumnType, SqlValue } from './types.ts'

interface TypeRule {
  readonly affinity: string
  /** Completes the sentence "The column takes …". */
  readonly takes: string
  /** Undefined if the value does not have this type. */
  readonly cellOf: (value: NonNullable<Value>) => SqlValue | undefined
}

export const columnTypes: Readonly<Record<ColumnType, TypeRule>> = {
  text: { affinity: 'text', takes: 'text', cellOf: (value) => (typeof value === 'string' ? value : undefined) },
  integer: { affinity: 'integer', takes: 'a whole number of 64 bits', cellOf: integerOf },
  real: { affinity: 'real', takes: 'a number that a double holds', cellOf: realOf },
  boolean: { affinity: 'integer', takes: 'true, false, 1 or 0', cellOf: booleanOf },
  date: {
    affinity: 'text',
    takes: 'a Date, or ISO 8601 with a zone if it has a time',
    cellOf: dateOf,
  },
  bytes: { affinity: 'blob', takes: 'bytes, or their hex digits', cellOf: bytesOf },
}

/** Undefined if the field does not fit the type. */
export function cellOf(type: ColumnType, field: Value | undefined): SqlValue | undefined {
  if (field === undefined || field === null || (field === '' && type !== 'text')) return null
  return columnTypes[type].cellOf(field)
}

function integerOf(value: Value): SqlValue | undefined {
  if (Number.isSafeInteger(value)) return value as number
  // 1.000 is a thousand in many countries.
  if (typeof value === 'string' && (/^[+-]?[1-9]\d{0,2}\.000$/.test(value) || isShortenedBySpreadsheet(value)))
    return undefined
  const whole = typeof value === 'string' ? readInteger(value) : value
  if (typeof whole !== 'bigint' && !Number.isInteger(whole)) return undefined
  const integer = BigInt(whole as bigint | number)
  return BigInt.asIntN(64, integer) === integer ? integer : undefined
}

function realOf(value: Value): number | undefined {
  if (typeof value === 'number') return Number.isNaN(value) ? undefined : value
  if (typeof value === 'bigint') return BigInt(Number(value)) === value ? Number(value) : undefined
  return typeof value === 'string' ? readDouble(value) : undefined
}

function booleanOf(value: Value): number | undefined {
  const read = typeof value === 'object' ? undefined : readBoolean(String(value))
  return read === undefined ? undefined : Number(read)
}

/**
 * ISO 8601 in UTC, and only the day for midnight. These texts sort as their times do, SQLite's functions take them, and a day
 * equals the literal that people write for it.
 */
function dateOf(value: Value): string | undefined {
  const time = typeof value === 'string' ? readTime(value) : undefined
  const date = time?.lacksZone === false ? new Date(time.ms) : isDate(value) ? value : undefined
  const year = date?.getUTCFullYear() ?? NaN
  return year >= 0 && year <= 9999 ? date!.toISOString().replace('T00:00:00.000Z', '') : undefined
}

function bytesOf(value: Value): Uint8Array | undefined {
  if (isBytes(value)) return value
  const isHex = typeof value === 'string' && value.length % 2 === 0 && /^[0-9a-f]*$/i.test(value)
  return isHex ? fromHex(value.toLowerCase()) : undefined
}
