/**
 * Judges a value before it is sealed.
 *
 * Invariant: the value is never changed. A default could make the repetition of a write differ from the first one, and an update
 * would transform a value twice, or drop the fields of a newer schema.
 */
import type { Value } from '@cipherlog/client'
import { CipherlogError, recognizeCopies } from '@cipherlog/core'
import { cellsOf, columnTypes } from '@cipherlog/operator/schema'
import { isPartitionOfFiles } from '@cipherlog/value/file-manifest'
import type { CheckedNamespace } from './define-schema.ts'
import { fieldNamesOf } from './field-names.ts'
import { findNew, findStripped, type Path } from './stripped-fields.ts'
import type { StandardSchema } from './types.ts'

interface Issue {
  /** The names and indexes that lead from the value to the field. */
  readonly path: readonly PropertyKey[]
  readonly message: string
}

const namedIssuesMax = 10

export const pathText = (path: Issue['path']): string =>
  `value${path.map((key) => (typeof key === 'number' ? `[${key}]` : `.${String(key)}`)).join('')}`

/** A value fails the validator or the columns of its namespace (`ERR_SCHEMA_VALUE`). It was not sent. */
export class InvalidValueError extends CipherlogError {
  static {
    recognizeCopies(this, 'InvalidValueError')
  }

  override readonly name = 'InvalidValueError'
  readonly #issues: readonly Issue[]

  /**
   * @param mayQuote - whether the issues may repeat parts of the value. The message then omits them, because errors are logged.
   *   That includes their paths, in which a user's name looks like the name of a field.
   * @param shown - turns a step of a path into one that may be logged.
   */
  constructor(
    namespace: string,
    issues: readonly Issue[],
    mayQuote: boolean,
    shown = (key: PropertyKey): PropertyKey => (mayQuote ? '*' : key),
  ) {
    const describe = ({ path, message }: Issue): string => `${pathText(path.map(shown))} (${message})`
    const wrong = mayQuote
      ? 'the fields that the property issues of this error names'
      : issues.slice(0, namedIssuesMax).map(describe).join(', ') || 'it'
    const message = `The value does not fit the schema of ${namespace}, and was not sent. Correct ${wrong}.`
    super('ERR_SCHEMA_VALUE', message, { details: { namespace, path: issues[0]?.path.map(shown) ?? [] } })
    this.#issues = issues
  }

  /** Each wrong field, with the validator's text, which may quote the value. */
  get issues(): readonly Issue[] {
    return this.#issues
  }
}

export function partitionMissing(namespace: string): TypeError {
  return new TypeError(`${namespace} is partitioned; name a partition, as in { partition: 'tenant-1' }`)
}

/**
 * @returns the result of the validator, or the value if there is none.
 * @throws InvalidValueError; TypeError if the namespace takes no such write.
 */
export function checkRecord(declared: CheckedNamespace, partition: string | undefined, value: Value): unknown {
  const { name } = declared.wanted
  if (declared.machine === 'files' && !isPartitionOfFiles(partition ?? ''))
    throw new TypeError(`${name} holds files; write them through files('${name}')`)
  if (declared.partitioned === true && partition === undefined) throw partitionMissing(name)
  const parsed = declared.value === undefined ? value : validate(name, declared.value, value)
  const issues = cellsOf(declared.allColumns, value).misfits.map((column) => ({
    path: column.path,
    message: `the column ${column.name} takes ${columnTypes[column.type].takes}`,
  }))
  if (issues.length > 0) throw new InvalidValueError(name, issues, false)
  return parsed
}

/** The fields that a write may have only if the stored value has them unchanged. @param parsed - from {@link checkRecord}. */
export const strippedOf = ({ value: validator, store }: CheckedNamespace, value: Value, parsed: unknown): Path[] =>
  validator === undefined || store === 'given' ? [] : findStripped(validator, value, parsed)

/** @throws InvalidValueError unless the stored value has these fields of the value. */
export function requireStored(
  declared: CheckedNamespace,
  value: Value,
  stripped: readonly Path[],
  stored: Value | undefined,
): void {
  const path = findNew(value, stripped, stored)
  if (path === undefined) return
  const message = "the validator strips this field; parse the input first, declare the field, or declare store: 'given'"
  throw new InvalidValueError(
    declared.wanted.name,
    [{ path, message }],
    false,
    withoutPlaintext(declared.value!, value, path),
  )
}

function validate(namespace: string, schema: StandardSchema, value: Value): unknown {
  let verdict
  try {
    verdict = schema['~standard'].validate(value)
  } catch (error) {
    // The errors of `JSON.parse` and `BigInt` quote their input, and loggers print a `cause` too.
    throw new InvalidValueError(namespace, [{ path: [], message: String(error) }], true)
  }
  if ('then' in verdict) {
    // The write is refused whatever the result, which must not end the process later.
    verdict.then(undefined, () => undefined)
    throw new TypeError(
      `the validator of ${namespace} is asynchronous or has thrown, so nothing was sent; run such checks before the write, and wrap validateSync for Yup`,
    )
  }
  if (!verdict.issues) return 'value' in verdict ? verdict.value : value
  const issues = Array.from(verdict.issues, ({ path = [], message }) => ({
    path: Array.from(path, (step) => (typeof step === 'object' ? step.key : step)),
    message,
  }))
  throw new InvalidValueError(namespace, issues, true, withoutPlaintext(schema, value, issues[0]?.path ?? []))
}

/** The keys of a map are data, also those that are numbers or look like the names of fields. */
function withoutPlaintext(schema: StandardSchema, value: Value, path: Issue['path']) {
  let [inner, hasOnlyIndexes]: [unknown, boolean] = [value, true]
  for (const key of path) {
    if (typeof key === 'number' && !(Array.isArray(inner) && key <= inner.length)) hasOnlyIndexes = false
    inner = inner instanceof Map ? inner.get(key) : (inner as Record<PropertyKey, unknown> | undefined)?.[key]
  }
  const names = fieldNamesOf(schema)
  return (key: PropertyKey): PropertyKey => ((typeof key === 'number' ? hasOnlyIndexes : names.has(key)) ? key : '*')
}
