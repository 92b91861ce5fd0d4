/**
 * The combinations of values under which an index lists a record.
 *
 * Invariant: fields whose paths pass through the same array take their values from the same element.
 */
import { commandsPerBundleMax } from '@cipherlog/format'
import type { Value } from '@cipherlog/value/content'
import { isPlain } from '@cipherlog/value/realm'

/** A record and its entries are one transaction. */
export const tokensMax = commandsPerBundleMax - 1

/** Undefined for a value that is not indexed. @param field - the index of its path. */
type TextOf = (value: unknown, field: number) => string | undefined

/** What is left of a field's path. Undefined at its end. */
interface Rest {
  readonly field: number
  readonly path: string | undefined
}

/** Texts at the indexes of their fields. It has holes for the fields of other parts of the record. */
type Row = string[]

/**
 * The distinct rows of a record, each with one text for each path. Undefined if they are more than {@link tokensMax}.
 * @param paths - such as `owners.email`. An array stands for each of its elements.
 */
export function rowsOf(record: Value, paths: readonly string[], textOf: TextOf): Row[] | undefined {
  return rowsAt(
    record,
    paths.map((path, field) => ({ field, path })),
    textOf,
  )
}

function rowsAt(value: Value | undefined, rests: readonly Rest[], textOf: TextOf): Row[] | undefined {
  if (Array.isArray(value)) return rowsOfElements(value as readonly Value[], rests, textOf)
  if (typeof value === 'object' && value !== null && isPlain(value))
    return rowsOfFields(value as Readonly<Record<string, Value>>, rests, textOf)
  const row: Row = []
  for (const { field, path } of rests) {
    const text = path === undefined ? textOf(value, field) : undefined
    if (text === undefined) return []
    row[field] = text
  }
  return [row]
}

function rowsOfElements(elements: readonly Value[], rests: readonly Rest[], textOf: TextOf): Row[] | undefined {
  const distinct = new Map<string, Row>()
  for (const element of elements) {
    const rows = rowsAt(element, rests, textOf)
    if (rows === undefined) return undefined
    for (const row of rows) distinct.set(JSON.stringify(row), row)
    if (distinct.size > tokensMax) return undefined
  }
  return [...distinct.values()]
}

/** A field whose own name has dots, as a column of a CSV file may, comes before a nested one. */
function rowsOfFields(
  fields: Readonly<Record<string, Value>>,
  rests: readonly Rest[],
  textOf: TextOf,
): Row[] | undefined {
  const byName = new Map<string, Rest[]>()
  for (const { field, path } of rests) {
    if (path === undefined) return []
    const dot = Object.hasOwn(fields, path) ? -1 : path.indexOf('.')
    const name = dot === -1 ? path : path.slice(0, dot)
    if (!Object.hasOwn(fields, name)) return []
    byName.set(name, [...(byName.get(name) ?? []), { field, path: dot === -1 ? undefined : path.slice(dot + 1) }])
  }
  const parts = [...byName].map(([name, below]) => rowsAt(fields[name], below, textOf))
  if (parts.some((rows) => rows?.length === 0)) return []
  if (parts.reduce((count, rows) => count * (rows?.length ?? Infinity), 1) > tokensMax) return undefined
  return parts.reduce((begun, rows) => begun!.flatMap((row) => rows!.map((more) => Object.assign([], row, more))))
}
