/**
 * The types of declared columns, and the cell that a field becomes in each.
 *
 * Invariant: no conversion guesses or rounds. SQLite would store a value of another type unchanged, and compare it wrongly.
 */
import { fromHex } from '@cipherlog/core'
import type { Value } from '../model/content.ts'
import { isBytes, isDate } from '../model/realm.ts'
import type { ColumnType, SqlValue } from './sql-view.ts'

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
    takes: 'a Date, or ISO 8601 with a zone and at most milliseconds if it has a time',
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
  // Spreadsheets write 12.00, but 1.000 is a thousand in many countries.
  const whole = typeof value === 'string' ? /^([+-]?\d{1,64})(?:\.00?)?$/.exec(value)?.[1] : value
  if (typeof whole !== 'string' && typeof whole !== 'bigint' && !Number.isInteger(whole)) return undefined
  const integer = BigInt(whole as string | bigint | number)
  return BigInt.asIntN(64, integer) === integer ? integer : undefined
}

/** No double needs more, and `toPrecision` gives no more. */
const realDigitsMax = 100

function realOf(value: Value): number | undefined {
  if (typeof value === 'number') return Number.isNaN(value) ? undefined : value
  if (typeof value === 'bigint') return BigInt(Number(value)) === value ? Number(value) : undefined
  if (typeof value !== 'string' || value.length > realDigitsMax) return undefined
  const number = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i.test(value) ? Number(value) : NaN
  if (!Number.isFinite(number)) return undefined
  const digits = significantDigitsOf(value)
  const forms = [String(number), number.toPrecision(digits.length || 1)]
  return forms.some((form) => significantDigitsOf(form) === digits) ? number : undefined
}

const significantDigitsOf = (text: string): string => text.replaceAll(/e.*|\D/gi, '').replaceAll(/^0+|0+$/g, '')

function booleanOf(value: Value): number | undefined {
  const text = typeof value === 'object' ? '' : String(value).toLowerCase()
  return text === 'true' || text === '1' ? 1 : text === 'false' || text === '0' ? 0 : undefined
}

const isoDate = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?:(:\d\d)(?:\.(\d{1,3})0*)?)?(Z|[+-]\d\d:\d\d))?$/

/**
 * ISO 8601 in UTC, and only the day for midnight. These texts sort as their times do, SQLite's functions take them, and a day
 * equals the literal that people write for it.
 */
function dateOf(value: Value): string | undefined {
  const date = typeof value === 'string' ? parseDate(value) : isDate(value) ? value : undefined
  const year = date?.getUTCFullYear() ?? NaN
  return year >= 0 && year <= 9999 ? date!.toISOString().replace('T00:00:00.000Z', '') : undefined
}

function parseDate(text: string): Date | undefined {
  const [, day, minute = '00:00', second = ':00', fraction = '', zone = 'Z'] = isoDate.exec(text) ?? []
  if (day === undefined) return undefined
  const local = `${day}T${minute}${second}.${fraction.padEnd(3, '0')}`
  // The constructor would turn 30 February into a day in March.
  return new Date(`${local}Z`).toJSON() === `${local}Z` ? new Date(`${local}${zone}`) : undefined
}

function bytesOf(value: Value): Uint8Array | undefined {
  if (isBytes(value)) return value
  const isHex = typeof value === 'string' && value.length % 2 === 0 && /^[0-9a-f]*$/i.test(value)
  return isHex ? fromHex(value.toLowerCase()) : undefined
}
