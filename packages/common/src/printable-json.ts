/** JSON for programs, in which commands, the agent and the bridge write bytes and large numbers alike. */
import { toHex } from '@cipherlog/core'

/**
 * JSON with bytes as lowercase hex and bigints as decimal strings. Numbers that JSON lacks are the texts `NaN`,
 * `Infinity` and `-Infinity`, as protobuf writes them.
 */
export function toJson(value: unknown): string {
  return JSON.stringify(printable(value))
}

/** JSON.stringify writes this text unchanged (ECMAScript 2026). TypeScript does not know it yet. */
const rawJson = (text: string): unknown => (JSON as unknown as { rawJSON(text: string): unknown }).rawJSON(text)

/** Applied before JSON.stringify, which would use a Buffer's own form. */
function printable(value: unknown): unknown {
  if (typeof value === 'bigint') return value.toString()
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value)
  if (Object.is(value, -0)) return rawJson('-0')
  if (value instanceof Uint8Array) return toHex(value)
  if (value instanceof Date) return value.toISOString()
  if (value instanceof Map) return printable(Object.fromEntries(value))
  if (Array.isArray(value)) return value.map(printable)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, printable(inner)]))
}
