/** Values as JSON and back, with what JSON cannot say: `{"$bigint"}`, `{"$bytes"}` (hex), `{"$date"}`, `{"$number"}`. */
export type Tagged = null | boolean | number | string | readonly Tagged[] | { readonly [name: string]: Tagged }

/** Names are sorted, so the same value gives the same text. */
export function toTagged(value: unknown): Tagged {
  if (value === undefined) return { $undefined: true }
  if (typeof value === 'bigint') return { $bigint: String(value) }
  if (typeof value === 'number') {
    return Number.isFinite(value) && !Object.is(value, -0)
      ? value
      : { $number: Object.is(value, -0) ? '-0' : String(value) }
  }
  if (value === null || typeof value === 'boolean' || typeof value === 'string') return value
  if (value instanceof Uint8Array) return { $bytes: Buffer.from(value).toString('hex') }
  if (value instanceof Date) return { $date: value.toISOString() }
  if (Array.isArray(value)) return value.map(toTagged)
  if (typeof value !== 'object') throw new TypeError(`no value: ${typeof value}`)
  const fields = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))
  return Object.fromEntries(fields.map(([name, item]) => [name, toTagged(item)]))
}

export function fromTagged(value: Tagged): unknown {
  if (value === null || typeof value !== 'object') return value
  if (Array.isArray(value)) return value.map(fromTagged)
  const { $bigint, $bytes, $date, $number, $undefined } = value as Record<string, string | undefined>
  if ($undefined !== undefined) return undefined
  if ($bigint !== undefined) return BigInt($bigint)
  if ($bytes !== undefined) return new Uint8Array(Buffer.from($bytes, 'hex'))
  if ($date !== undefined) return new Date($date)
  if ($number !== undefined) return Number($number)
  return Object.fromEntries(
    Object.entries(value as Record<string, Tagged>).map(([name, item]) => [name, fromTagged(item)]),
  )
}
