/** Turns the exported form of a record, with `cipherlog.position` and the like, back into the record. */
import type { Value } from '@cipherlog/client'
import { parseExactJson } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import { fromHex, nearest } from '@cipherlog/core'
import { isFields, nameAmong, readTime } from '@cipherlog/value/fields'
import {
  addedPrefix,
  byField,
  expiryField,
  isAdded,
  mapLeaves,
  nameField,
  partitionField,
  positionField,
  reasonField,
  subjectField,
  tagsField,
  timeField,
  typesField,
  valueField,
  type Attributes,
  type ExportedFields,
} from '@cipherlog/value/fields/output'

/** These count in every file, whether an export has written it or not. */
const attributeFields = [partitionField, tagsField, expiryField, subjectField]
const reservedFields = [
  ...attributeFields,
  positionField,
  nameField,
  timeField,
  byField,
  reasonField,
  typesField,
  valueField,
]

export function isExported(value: Value): value is ExportedFields {
  return isFields(value) && Object.hasOwn(value, positionField)
}

/** Whether a record is an exported value of a kv. */
export const isExportedName = (value: Value): boolean => isExported(value) && Object.hasOwn(value, nameField)

export const hasAttributes = (value: Value): value is ExportedFields =>
  isFields(value) && attributeFields.some((field) => Object.hasOwn(value, field))

/**
 * @param named - the fields that the command line uses.
 * @throws UsageError if an import would drop a field, or store a misspelt attribute as data.
 */
export function checkReservedFields(value: Value, named: readonly string[], where: string): void {
  if (!isFields(value)) return
  const fields = Object.keys(value)
  const isUnused = (field: string): boolean =>
    !reservedFields.includes(field) && !named.some((each) => nameAmong(fields, each) === field)
  for (const field of fields.filter((each) => /^cipherlog\./i.test(each) && isUnused(each))) {
    const meant = nearest(
      field.slice(addedPrefix.length).toLowerCase(),
      attributeFields.map((each) => each.slice(addedPrefix.length)),
    )
    // An export writes such a field of a record as it is, unless its prefix is exactly the reserved one.
    if (isExported(value) ? !isAdded(field) : meant === undefined) continue
    const advice =
      meant === 'subjectId'
        ? 'Name it with --subject-field'
        : meant === undefined
          ? 'Rename it'
          : `Call it ${addedPrefix}${meant}`
    throw new UsageError(
      `${where}: an import does not know the field ${JSON.stringify(field)}. ${advice}, or remove it.`,
    )
  }
  if (!isExported(value) || !Object.hasOwn(value, valueField)) return
  const dropped = fields.find((field) => isUnused(field) && (value[field] ?? '') !== '')
  if (dropped === undefined) return
  throw new UsageError(
    `${where}: ${valueField} is the whole record, so the field ${JSON.stringify(dropped)} would be lost. Remove one of the two.`,
  )
}

/** Each returns undefined for a text that an export does not write for its type. */
const typeReaders = new Map<Value, (text: string) => Value | undefined>([
  ['date', (text) => (new Date(text).toJSON() === text ? new Date(text) : undefined)],
  ['bytes', (text) => (text.length % 2 === 0 && !/[^0-9a-f]/.test(text) ? fromHex(text) : undefined)],
  ['number', (text) => (['NaN', 'Infinity', '-Infinity'].includes(text) ? Number(text) : undefined)],
  ['bigint', (text) => (/^-?\d{1,1000}$/.test(text) ? BigInt(text) : undefined)],
])

/** Restores the values that `cipherlog.types` names. @throws UsageError if one of them does not have its type. */
export function withExportedTypes(record: Value, where: string): Value {
  const types = isExported(record) ? (record[typesField] ?? '') : ''
  if (types === '') return record
  if (!isFields(types) || !Object.values(types).every((type) => typeReaders.has(type)))
    throw new UsageError(`${where}: the field ${typesField} must be as the export has written it.`)
  return mapLeaves(record, (leaf, pointer) => {
    if (!Object.hasOwn(types, pointer)) return leaf
    const text = typeof leaf === 'number' && types[pointer] === 'bigint' ? String(leaf) : leaf
    // An option may have given the field its type already.
    if (typeof text !== 'string') return leaf
    const restored = typeReaders.get(types[pointer]!)!(text)
    if (restored !== undefined) return restored
    throw new UsageError(
      `${where}: ${pointer} does not have the type that ${typesField} gives it. Correct one of the two.`,
    )
  })
}

/** The record as it was before its export. Other records lose only their attributes. */
export function importedValue(value: Value): Value {
  if (!isExported(value)) {
    if (!hasAttributes(value)) return value
    const rest = Object.entries(value).filter(([field]) => !attributeFields.includes(field))
    return rest.length === 1 && rest[0]![0] === valueField ? rest[0]![1] : Object.fromEntries(rest)
  }
  if (Object.hasOwn(value, valueField)) return value[valueField]!
  return Object.fromEntries(Object.entries(value).filter(([field]) => !isAdded(field)))
}

/**
 * The attributes in the reserved fields of a record.
 * @param where - begins the error, such as `people.csv, line 7`.
 * @throws UsageError if one is not as an export writes it.
 */
export function importedAttributes(value: Value, where: string): Attributes {
  if (!hasAttributes(value)) return {}
  const textOf = (field: string, isValid: (text: string) => boolean, form: string): string | undefined => {
    const text = value[field] ?? undefined
    // A spreadsheet may have saved an empty cell in quotes.
    if (text === undefined || text === '') return undefined
    if (typeof text === 'string' && isValid(text)) return text
    throw new UsageError(`${where}: the field ${field} must be ${form}.`)
  }
  const expiry = textOf(
    expiryField,
    (text) => expiryOf(text) >= 0,
    'a time with its zone, such as 2026-11-02T08:00:00Z',
  )
  return {
    partition: textOf(partitionField, () => true, 'the name of a partition'),
    tags: tagsIn(value[tagsField] ?? '', where),
    expiresAt: expiry === undefined ? undefined : expiryOf(expiry),
    subjectId: textOf(subjectField, (text) => /^[0-9a-f]+\.[0-9a-f]+$/.test(text), 'as the export has written it'),
  }
}

/** NaN unless the text has a time of day and a zone. */
function expiryOf(text: string): number {
  const time = readTime(text)
  if (time !== undefined) return time.lacksZone || !text.includes(':') ? NaN : time.ms
  // An export can have a year after 9999.
  return new Date(text).toJSON() === text ? Date.parse(text) : NaN
}

/** @param field - a table has the tags as JSON text in one cell. */
function tagsIn(field: Value, where: string): Attributes['tags'] {
  if (field === '') return undefined
  const tags = (typeof field === 'string' ? (parseExactJson(field, `${where}, `) ?? null) : field) as Value
  if (isFields(tags) && Object.values(tags).every((text) => typeof text === 'string')) return tags as Attributes['tags']
  throw new UsageError(`${where}: the field ${tagsField} must be an object of texts, such as {"actor":"ada"}.`)
}
