/** Finds the fields of a record that the command line names. */
import type { Value } from '@cipherlog/client'

type Fields = { readonly [name: string]: Value }

/**
 * The one of `names` that is meant by `wanted`: the same, or else the only one that differs in letter case, spaces,
 * underscores and hyphens, as in `Customer ID` for `customer_id`.
 */
export function nameAmong(names: readonly string[], wanted: string): string | undefined {
  if (names.includes(wanted)) return wanted
  const alike = names.filter((name) => plain(name) === plain(wanted))
  return alike.length === 1 ? alike[0] : undefined
}

const plain = (name: string): string =>
  name
    .trim()
    .toLowerCase()
    .replaceAll(/[\s_-]+/g, '_')

/** A field, or one inside another, such as `data.tokens`. Undefined if there is none. */
export function fieldOf(value: Value | undefined, field: string): Value | undefined {
  if (!isFields(value)) return undefined
  if (Object.hasOwn(value, field)) return value[field]
  const name = nameAmong(Object.keys(value), field)
  if (name !== undefined) return value[name]
  // Names may hold dots, as in `labels.example.com/team`.
  for (let dot = field.indexOf('.'); dot !== -1; dot = field.indexOf('.', dot + 1)) {
    const outer = field.slice(0, dot)
    const inner = Object.hasOwn(value, outer) ? fieldOf(value[outer], field.slice(dot + 1)) : undefined
    if (inner !== undefined) return inner
  }
  return undefined
}

/** The record without a field of its own. */
export function withoutField(value: Value, field: string): Value {
  if (!isFields(value)) return value
  const name = nameAmong(Object.keys(value), field)
  return Object.fromEntries(Object.entries(value).filter(([other]) => other !== name))
}

/** Text as it is, and numbers as they are written. @returns undefined for everything else, and for empty text. */
export function textOfField(value: Value | undefined, field: string): string | undefined {
  const found = fieldOf(value, field)
  return (typeof found === 'string' && found !== '') || typeof found === 'number' || typeof found === 'bigint'
    ? String(found)
    : undefined
}

export function isFields(value: Value | undefined): value is Fields {
  if (typeof value !== 'object' || value === null) return false
  return !Array.isArray(value) && !(value instanceof Uint8Array) && !(value instanceof Date)
}
