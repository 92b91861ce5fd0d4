/** Finds an index on a field that the validator does not declare. After a rename, a unique index would refuse nothing. */
import type { CheckedNamespace } from './define-schema.ts'
import { fieldNamesOf } from './field-names.ts'
import type { StandardSchema } from './types.ts'

/** The keywords of JSON Schema that lead to the fields of a value. */
interface JsonSchema {
  readonly type?: string | readonly string[]
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly additionalProperties?: JsonSchema | boolean
  readonly patternProperties?: object
  readonly items?: JsonSchema
  readonly anyOf?: readonly JsonSchema[]
  readonly oneOf?: readonly JsonSchema[]
  readonly allOf?: readonly JsonSchema[]
}

/** Each index on a field that no new record can have, with the reason. */
export function findBlindIndexes({
  value,
  store,
  indexes = {},
}: CheckedNamespace): { index: string; message: string }[] {
  if (value === undefined || store === 'given' || Object.keys(indexes).length === 0) return []
  const declares = fieldTestOf(value)
  return Object.entries(indexes).flatMap(([index, { fields, unique }]) => {
    const lacking = fields.filter((field) => !declares(field))
    const message = `It is on ${lacking.join(' and ')}, which the validator does not declare, so it ${unique ? 'neither finds nor refuses a' : 'finds no'} new record. Declare the field in value, correct the index, or declare store: 'given'.`
    return lacking.length === 0 ? [] : [{ index, message }]
  })
}

/** The test is true unless the validator clearly lacks the field. */
function fieldTestOf(validator: StandardSchema): (field: string) => boolean {
  const described = jsonSchemaOf(validator)
  if (described !== undefined) return (field) => mayHave(described, field)
  // These are the names at all depths, so only the first step of a path can be judged.
  const names = isClosedObject(validator) ? fieldNamesOf(validator) : undefined
  return (field) => names === undefined || names.has(field) || names.has(field.split('.')[0]!)
}

/** Whether an object of zod 3 or Valibot, which have no JSON Schema, takes only the fields that it lists. */
function isClosedObject(validator: StandardSchema): boolean {
  const { type, _def: zod3 } = validator as {
    type?: string
    _def?: { unknownKeys?: string; catchall?: { _def?: { typeName?: string } } }
  }
  if ('entries' in validator) return type === 'object' || type === 'strict_object'
  return zod3?.unknownKeys !== 'passthrough' && zod3?.catchall?._def?.typeName === 'ZodNever'
}

/** Standard JSON Schema (https://standardschema.dev/json-schema) is optional, and may throw for a type such as a date. */
function jsonSchemaOf(validator: StandardSchema): JsonSchema | undefined {
  const { jsonSchema } = validator['~standard'] as { jsonSchema?: { input(options: object): JsonSchema } }
  try {
    return jsonSchema?.input({ target: 'draft-2020-12', libraryOptions: { unrepresentable: 'any' } })
  } catch {
    return undefined
  }
}

/** As in an index, an array stands for its elements, and a name with dots comes before a nested one. */
function mayHave(schema: JsonSchema, path: string): boolean {
  const { type, properties, additionalProperties: others, patternProperties, items } = schema
  const branches = schema.anyOf ?? schema.oneOf ?? schema.allOf
  if (properties === undefined) {
    if (branches !== undefined) return branches.some((branch) => mayHave(branch, path))
    if (items !== undefined) return mayHave(items, path)
    return type === undefined || type.includes('object') || type.includes('array')
  }
  const [first, ...rest] = path.split('.')
  if (Object.hasOwn(properties, path)) return true
  if (Object.hasOwn(properties, first!)) return mayHave(properties[first!]!, rest.join('.'))
  const isMap = patternProperties !== undefined || Boolean(others)
  return isMap || branches?.some((branch) => mayHave(branch, path)) === true
}
