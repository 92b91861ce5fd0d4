/** Turns a schema into the rules that a connection applies to each of its writes. */
import type { Value, Warning } from '@cipherlog/client'
import { isPlain, isSameValue, type Declaration, type Declarations } from '@cipherlog/client/schema'
import { checkRecord } from './check-record.ts'
import type { CheckedNamespace, CheckedSchema } from './define-schema.ts'

export function declarationsOf({ namespaces }: CheckedSchema, warn: (warning: Warning) => void): Declarations {
  return new Map(Array.from(namespaces, ([name, declared]) => [name, declarationOf(name, declared, warn)]))
}

function declarationOf(name: string, declared: CheckedNamespace, warn: (warning: Warning) => void): Declaration {
  const { machine, partitioned, subject, expiresIn } = declared
  let isAccepted = declared.store === 'given'
  const check: Declaration['check'] = (partition, value, replaced) => {
    const parsed = checkRecord(declared, partition, value)
    if (isAccepted || isSame(value, parsed) || (replaced !== undefined && !isAltered(value, parsed, replaced))) return
    isAccepted = true
    warn({
      code: 'value-not-parsed',
      severity: 'warning',
      message: `The validator of ${name} strips, adds or changes a field, but the value is stored as it was given. Parse new input, as in put(name, User.parse(input)). Change a stored record with update instead, because parsing it would drop the fields of a newer release. To store values as given, declare store: 'given'.`,
    })
  }
  return { machine, partitioned, subject, expiresIn, check }
}

const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && isPlain(value)

/** Whether the validator alters a part that an update has changed. The other parts may come from a newer deployment. */
function isAltered(given: unknown, parsed: unknown, replaced: unknown): boolean {
  if (isSame(given, replaced) || isSame(given, parsed)) return false
  if (Array.isArray(given) && Array.isArray(parsed) && Array.isArray(replaced) && given.length === parsed.length)
    return given.some((each, i) => isAltered(each, parsed[i], replaced[i]))
  if (!isRecord(given) || !isRecord(parsed) || !isRecord(replaced)) return true
  return Object.keys({ ...given, ...parsed }).some((key) => isAltered(given[key], parsed[key], replaced[key]))
}

function isSame(a: unknown, b: unknown): boolean {
  if (a === b || a === undefined || b === undefined) return a === b
  try {
    return isSameValue(a as Value, b as Value)
  } catch (error) {
    // A transformation can return what no record can hold, such as a URL.
    if (error instanceof TypeError || error instanceof RangeError) return false
    throw error
  }
}
