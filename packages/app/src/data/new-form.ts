/** Runs the function `backfill` of a namespace on one value. */
import type { Value } from '@cipherlog/client'
import { isFields } from '@cipherlog/client/fields'
import { isSameValue } from '@cipherlog/client/schema'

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
  if (!isFields(value) || !isFields(next)) return false
  const unread = new Set(Object.keys(value).filter((field) => !Object.hasOwn(next, field)))
  if (unread.size === 0) return false
  const watched = structuredClone(value)
  for (const field of unread) {
    const stored = watched[field]
    Object.defineProperty(watched, field, {
      get: () => (unread.delete(field), stored),
      set() {
        unread.delete(field)
      },
    })
  }
  backfill(watched)
  return [...unread].some((field) => Object.hasOwn(watched, field))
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
