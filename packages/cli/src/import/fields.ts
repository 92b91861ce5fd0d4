/** Reads and changes the fields of a record that the command line names. */
import type { Value } from '@cipherlog/client'
import { FieldFinder, isFields, nameAmong } from '@cipherlog/value/fields'

type Fields = { readonly [name: string]: Value }

/** A field, or one inside another, such as `data.tokens`. Undefined if there is none. */
export function fieldOf(value: Value | undefined, field: string): Value | undefined {
  return new FieldFinder(value).find([field])?.value
}

/** A copy of the record in which that field is changed, or the record itself if it lacks the field. */
export function withChangedField(value: Value, field: string, change: (old: Value) => Value): Value {
  const changed = (outer: Value, [name, ...rest]: readonly string[]): Value => {
    if (name === undefined) return change(outer)
    const inner = changed((outer as Fields)[name]!, rest)
    return isFields(outer) ? { ...outer, [name]: inner } : (outer as readonly Value[]).with(Number(name), inner)
  }
  const path = new FieldFinder(value).find([field])?.path
  return path === undefined ? value : changed(value, path)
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
