/**
 * The exported form of a record: its own fields, and beside them `cipherlog.position`, `cipherlog.time` and the like.
 * A record that has no fields is stored in `cipherlog.value`. An import turns them back into the same record.
 */
import type { Attribution } from '../attribution.ts'
import type { Value } from '../content.ts'
import { csvCell } from './csv-cells.ts'
import { isFields } from './field-finder.ts'

export type ExportedFields = { readonly [name: string]: Value }

export const addedPrefix = 'cipherlog.'
/** Marks a record as exported. */
export const positionField = `${addedPrefix}position`
export const nameField = `${addedPrefix}name`
export const timeField = `${addedPrefix}time`
export const byField = `${addedPrefix}by`
export const reasonField = `${addedPrefix}reason`
export const partitionField = `${addedPrefix}partition`
export const tagsField = `${addedPrefix}tags`
export const expiryField = `${addedPrefix}expiresAt`
export const subjectField = `${addedPrefix}subjectId`
export const valueField = `${addedPrefix}value`
export const typesField = `${addedPrefix}types`

/** The attributes of a record besides its value. An import restores them. */
export interface Attributes {
  readonly partition?: string | undefined
  readonly tags?: Readonly<Record<string, string>> | undefined
  /** Milliseconds since 1970. */
  readonly expiresAt?: number | undefined
  readonly subjectId?: string | undefined
}

interface Described extends Attributes, Attribution {
  readonly position: string
  readonly time?: string
  readonly name?: string
}

/** Whether an export has added this field. */
export const isAdded = (field: string): boolean => field.startsWith(addedPrefix)

export function exportedFields(
  { position, time, by, reason, name, partition, tags, expiresAt, subjectId }: Described,
  value: Value,
): ExportedFields {
  const hasFields = isFields(value) && !Object.keys(value).some(isAdded)
  return {
    ...(name === undefined ? {} : { [nameField]: name }),
    [positionField]: position,
    ...(time === undefined ? {} : { [timeField]: time }),
    ...(by === undefined ? {} : { [byField]: by }),
    ...(reason === undefined ? {} : { [reasonField]: reason }),
    ...(partition === undefined ? {} : { [partitionField]: partition }),
    ...(tags === undefined ? {} : { [tagsField]: tags }),
    ...(expiresAt === undefined ? {} : { [expiryField]: new Date(expiresAt).toISOString() }),
    ...(subjectId === undefined ? {} : { [subjectField]: subjectId }),
    ...(hasFields ? value : { [valueField]: value }),
  }
}

/** Replaces each value that is neither an array nor an object. `change` also gets its JSON Pointer (RFC 6901). */
export function mapLeaves(value: Value, change: (leaf: Value, pointer: string) => Value, pointer = ''): Value {
  const inner = (item: Value, name: string) =>
    mapLeaves(item, change, `${pointer}/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`)
  if (Array.isArray(value)) return (value as readonly Value[]).map((item, i) => inner(item, String(i)))
  if (!isFields(value)) return change(value, pointer)
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, inner(item, name)]))
}

/** Adds `cipherlog.types` if the row has values whose type JSON would lose: dates, bytes, NaN, the infinities, and a record's bigints. */
export function withTypes(row: ExportedFields): ExportedFields {
  const types: Record<string, string> = {}
  mapLeaves(row, (leaf, pointer) => {
    if (leaf instanceof Date) types[pointer] = 'date'
    else if (leaf instanceof Uint8Array) types[pointer] = 'bytes'
    else if (typeof leaf === 'number' && !Number.isFinite(leaf)) types[pointer] = 'number'
    else if (typeof leaf === 'bigint' && Object.hasOwn(row, positionField)) types[pointer] = 'bigint'
    return leaf
  })
  return Object.keys(types).length === 0 ? row : { ...row, [typesField]: types }
}

/** The lines of a CSV file of exported records. Every field of a row must be among the columns. */
export function csvTable(columns: Iterable<string>): { header: string; lineOf: (row: ExportedFields) => string } {
  // An import recognises the table by its first column, and objects list fields that are named by numbers first.
  const names = [...columns].toSorted((a, b) => Number(isAdded(b)) - Number(isAdded(a)))
  return {
    // Excel takes a file without a byte order mark for Windows-1252.
    header: `\ufeff${names.map(csvCell).join()}\r\n`,
    lineOf: (row) => {
      // With an empty cell, the record null would come back as an object without fields.
      const cells = row[valueField] === null ? { ...row, [valueField]: 'null' } : row
      return `${names.map((name) => csvCell(Object.hasOwn(cells, name) ? cells[name] : undefined)).join()}\r\n`
    },
  }
}
