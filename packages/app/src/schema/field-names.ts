/**
 * Finds the names of the fields that a validator declares, for which Standard Schema has no call.
 *
 * Invariant: each name comes from the validator, and none from a value. A name that is not found is only hidden from an error.
 */
import type { StandardSchema } from './types.ts'

/** A recursive validator can make new parts without end. */
const partsMax = 10_000

const known = new WeakMap<StandardSchema, ReadonlySet<PropertyKey>>()

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null

/** zod lists the fields of an object in `shape`, and Valibot in `entries`. */
export function fieldNamesOf(validator: StandardSchema): ReadonlySet<PropertyKey> {
  if (known.has(validator)) return known.get(validator)!
  const [names, parts] = [new Set<PropertyKey>(), new Set<unknown>([validator])]
  for (const part of parts) {
    if (!isObject(part) || parts.size > partsMax) continue
    const fields = '~standard' in part ? (part['shape'] ?? part['entries']) : undefined
    for (const [name, field] of isObject(fields) ? Object.entries(fields) : []) {
      names.add(name)
      parts.add(field)
    }
    // Reading the descriptors runs no getter.
    for (const { value, enumerable } of Object.values(Object.getOwnPropertyDescriptors(part)))
      if (enumerable === true && isObject(value)) parts.add(value)
  }
  known.set(validator, names)
  return names
}
