/**
 * Checks the arguments of public methods, for callers without a compiler. An option that is misspelt or of the wrong
 * type would otherwise be ignored, and the call would not do what its caller expects. The ranges of values are checked
 * where they are used.
 */
import { describeUnknownOption } from '@cipherlog/core'
import { kindOf } from './realm.ts'

const descriptions = {
  string: 'a string',
  number: 'a number',
  boolean: 'true or false',
  function: 'a function',
  object: 'an object',
  null: 'null',
  Array: 'an array',
  Date: 'a Date',
  Uint8Array: 'a Uint8Array',
} as const

export type Kind = keyof typeof descriptions

/** The allowed types of each option of `T`, besides undefined. The compiler demands an entry for every option. */
export type OptionKinds<T> = { readonly [Name in keyof NonNullable<T>]-?: readonly Kind[] }

/**
 * @param method - as the caller writes it, such as `put`.
 * @throws TypeError that names the first option that is unknown or of the wrong type. Undefined ones are ignored.
 */
export function checkOptions(method: string, options: unknown, kinds: Readonly<Record<string, readonly Kind[]>>): void {
  if ((options as object | null)?.constructor !== Object && kindOf(options) !== 'Object') {
    throw new TypeError(`the options of ${method}() must be an object, not ${describe(options)}${listOf(kinds)}`)
  }
  for (const name in options as object) {
    const value = (options as Record<string, unknown>)[name]
    if (value === undefined) continue
    if (!Object.hasOwn(kinds, name)) throw new TypeError(describeUnknownOption(method, name, Object.keys(kinds)))
    if (!isOneOf(value, kinds[name]!)) throw wrongKind(`the option ${name} of ${method}()`, value, kinds[name]!)
  }
}

/** @param what - such as `the name`. @throws TypeError that names the argument. */
export function checkArgument(what: string, value: unknown, ...kinds: readonly Kind[]): void {
  if (!isOneOf(value, kinds)) throw wrongKind(what, value, kinds)
}

function isOneOf(value: unknown, kinds: readonly Kind[]): boolean {
  if (typeof value !== 'object') return kinds.includes(typeof value as Kind)
  if (value === null) return kinds.includes('null')
  return kinds.includes('object') || kinds.includes(kindOf(value) as Kind)
}

function wrongKind(what: string, value: unknown, kinds: readonly Kind[]): TypeError {
  return new TypeError(
    `${what} must be ${kinds.map((kind) => descriptions[kind]).join(' or ')}, not ${describe(value)}`,
  )
}

function listOf(kinds: object): string {
  const names = Object.keys(kinds)
  return names.length === 0 ? '; it takes none' : `; it takes ${names.join(', ')}`
}

/** Never the value itself: it may be a secret, and errors are logged. */
function describe(value: unknown): string {
  if (value === undefined || value === null) return String(value)
  const kind = typeof value === 'object' ? kindOf(value) : typeof value
  return `${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}`
}
