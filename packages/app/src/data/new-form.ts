/** Runs the function `backfill` of a namespace on one value. */
import type { Value } from '@cipherlog/client'
import { isSameValue } from '@cipherlog/operator/schema'
import { isFields } from '@cipherlog/value/fields'

/** The function is at fault. The message completes "the backfill …", and has nothing of the value. */
export class BackfillFault extends Error {}

/** @returns undefined if the value has its new form already. @throws BackfillFault */
export function newFormOf(backfill: (value: Value) => unknown, value: Value): Value | undefined {
  const next = resultOf(backfill, value)
  if (isSame(next, value)) return undefined
  // A repeated run, or two at once, would otherwise convert a value twice.
  if (!isSame(resultOf(backfill, next), next)) throw new BackfillFault('changes its own result')
  if (dropsUnreadField(backfill, value, next))
    throw new BackfillFault(
      'drops a field that it never reads. It must return the whole record, as in { ...value, added }, and remove a field by name, as in ({ old, ...value }) => value',
    )
  return next
}

/** Migrations of some other products return only the changed fields. A function that means to remove a field reads or deletes it. */
function dropsUnreadField(backfill: (value: Value) => unknown, value: Value, next: Value): boolean {
  const watched = structuredClone(value)
  const unread = new Set(droppedFields(watched, next))
  if (unread.size === 0) return false
  for (const dropped of unread) {
    const [fields, name] = dropped
    const stored = fields[name]
    Object.defineProperty(fields, name, {
      get: () => (unread.delete(dropped), stored),
      set() {
        unread.delete(dropped)
      },
    })
  }
  // The copy also reads the fields that the result has in another place, as in a list that was sorted.
  structuredClone(backfill(watched))
  return [...unread].some(([fields, name]) => Object.hasOwn(fields, name))
}

type Field = readonly [fields: Readonly<Record<string, Value | undefined>>, name: string]

/** The fields of the old form that the new one lacks, at any depth. Lists are compared only if they keep their length. */
function* droppedFields(old: Value | undefined, next: Value | undefined): Generator<Field> {
  if (Array.isArray(old) && Array.isArray(next) && old.length === next.length)
    for (const [i, each] of (old as Value[]).entries()) yield* droppedFields(each, next[i] as Value)
  if (!isFields(old) || !isFields(next)) return
  for (const name of Object.keys(old)) {
    if (Object.hasOwn(next, name)) yield* droppedFields(old[name], next[name])
    else yield [old, name]
  }
}

function resultOf(backfill: (value: Value) => unknown, value: Value): Value {
  let result: unknown
  try {
    // The function may change its argument.
    result = backfill(structuredClone(value))
  } catch (error) {
    // The message of the error may quote the value.
    throw new BackfillFault(`throws ${error instanceof Error ? error.name : 'an exception'}`)
  }
  if (result === undefined) throw new BackfillFault('returns no value')
  if (!(result instanceof Promise)) return result as Value
  // The record is refused whatever the result, which must not end the process later.
  result.catch(() => undefined)
  throw new BackfillFault('is asynchronous')
}

function isSame(result: Value, value: Value): boolean {
  try {
    return isSameValue(result, value)
  } catch (error) {
    if (error instanceof TypeError || error instanceof RangeError)
      throw new BackfillFault('returns a value that cannot be stored')
    throw error
  }
}
