/** Values as JSON that loses no digit. */
import { toHex } from '@cipherlog/core'
import type { Value } from '../content.ts'

/**
 * Writes a value as JSON from which an import reads the same value. Bytes become hex, and dates their ISO
 * form.
 * @param nonFinite - writes NaN and the infinities, which JSON lacks.
 */
export function toExactJson(value: Value, nonFinite: (value: number) => string = String): string {
  if (typeof value === 'bigint') return String(value)
  if (typeof value === 'number' && !Number.isFinite(value)) return nonFinite(value)
  if (Object.is(value, -0)) return '-0'
  // Plain digits would be read as an integer of 64 bits.
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential()
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (value instanceof Uint8Array) return JSON.stringify(toHex(value))
  if (value instanceof Date) return JSON.stringify(value)
  if (Array.isArray(value)) return `[${(value as readonly Value[]).map((item) => toExactJson(item, nonFinite)).join()}]`
  return `{${Object.entries(value)
    .map(([name, inner]) => `${JSON.stringify(name)}:${toExactJson(inner as Value, nonFinite)}`)
    .join()}}`
}

/** As {@link toExactJson}, for other programs: the numbers that JSON lacks are text, as protobuf writes them. */
export function toStrictJson(value: Value): string {
  return toExactJson(value, (number) => `"${number}"`)
}
