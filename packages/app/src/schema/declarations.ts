/** Turns a schema into the rules that a connection applies to each of its writes. */
import type { Warning } from '@cipherlog/client'
import type { Declaration, Declarations } from '@cipherlog/operator/schema'
import { checkRecord, requireStored, strippedOf } from './check-record.ts'
import type { CheckedNamespace, CheckedSchema } from './define-schema.ts'
import { isRecord, isSame, without } from './stripped-fields.ts'

export function declarationsOf({ namespaces }: CheckedSchema, warn: (warning: Warning) => void): Declarations {
  return new Map(Array.from(namespaces, ([name, declared]) => [name, declarationOf(name, declared, warn)]))
}

function declarationOf(name: string, declared: CheckedNamespace, warn: (warning: Warning) => void): Declaration {
  const { machine, partitioned, attributed, subject, expiresIn } = declared
  let isAccepted = declared.store === 'given'
  const warnIfAltered = (value: unknown, parsed: unknown, replaced: unknown): void => {
    if (isSame(value, parsed) || (replaced !== undefined && !isAltered(value, parsed, replaced))) return
    isAccepted = true
    warn({
      code: 'value-not-parsed',
      severity: 'warning',
      message: `The validator of ${name} adds or changes a field, but the value is stored as it was given. Parse new input, as in put(name, User.parse(input)). Change a stored record with update instead, because parsing it would drop the fields of a newer release. To store values as given, declare store: 'given'.`,
    })
  }
  const check: Declaration['check'] = (partition, value, replaced) => {
    const parsed = checkRecord(declared, partition, value)
    const stripped = strippedOf(declared, value, parsed)
    if (!isAccepted) warnIfAltered(without(value, stripped), parsed, replaced)
    if (stripped.length === 0) return undefined
    // The caller may change the value before the stored one is read.
    const copy = structuredClone(value)
    return (stored) => requireStored(declared, copy, stripped, stored)
  }
  return { machine, partitioned, attributed, subject, expiresIn, check }
}

/** Whether the validator alters a part that an update has changed. The other parts may come from a newer deployment. */
function isAltered(given: unknown, parsed: unknown, replaced: unknown): boolean {
  if (isSame(given, replaced) || isSame(given, parsed)) return false
  if (Array.isArray(given) && Array.isArray(parsed) && Array.isArray(replaced) && given.length === parsed.length)
    return given.some((each, i) => isAltered(each, parsed[i], replaced[i]))
  if (!isRecord(given) || !isRecord(parsed) || !isRecord(replaced)) return true
  return Object.keys({ ...given, ...parsed }).some((key) => isAltered(given[key], parsed[key], replaced[key]))
}
