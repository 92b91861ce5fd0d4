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
  return pathOf(value, field)?.reduce((outer, name) => (outer as Fields)[name], value)
}

/** A copy of the record in which that field is changed, or the record itself if it lacks the field. */
export function withChangedField(value: Value, field: string, change: (old: Value) => Value): Value {
  const changed = (outer: Value, [name, ...rest]: readonly string[]): Value =>
    name === undefined ? change(outer) : { ...(outer as Fields), [name]: changed((outer as Fields)[name]!, rest) }
  const path = pathOf(value, field)
  return path === undefined ? value : changed(value, path)
}

function pathOf(value: Value | undefined, field: string): string[] | undefined {
  if (!isFields(value)) return undefined
  const name = Object.hasOwn(value, field) ? field : nameAmong(Object.keys(value), field)
  if (name !== undefined) return [name]
  // Names may hold dots, as in `labels.example.com/team`.
  for (let dot = field.indexOf('.'); dot !== -1; dot = field.indexOf('.', dot + 1)) {
    const outer = field.slice(0, dot)
    const inner = Object.hasOwn(value, outer) ? pathOf(value[outer], field.slice(dot + 1)) : undefined
    if (inner !== undefined) return [outer, ...inner]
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
