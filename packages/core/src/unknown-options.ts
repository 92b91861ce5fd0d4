/**
 * Refuses unknown options at any depth, because an ignored one may be a restriction. Values, key material and objects with methods,
 * such as a keyring or a clock, are not searched.
 */
import type { Codec } from './codec.ts'
import { describeUnknownOption } from './nearest.ts'

/**
 * The fields that an object, or each object of a list, may have: a table by name, or the codec that will store it. `true` and a
 * list of types stand for a value that is not searched.
 */
export type KnownOptions = true | readonly string[] | Pick<Codec<unknown>, 'shape'> | OptionTable

interface OptionTable {
  readonly [name: string]: KnownOptions
}

/** The compiler demands an entry for every option of `T`. */
export type OptionsOf<T> = { readonly [Name in keyof NonNullable<T>]-?: KnownOptions }

/** @throws TypeError that names the first unknown option, and the nearest known one. Undefined ones are ignored. */
export function refuseUnknownOptions(method: string, options: unknown, known: KnownOptions): void {
  search(method, options, known, '')
}

function search(method: string, value: unknown, known: KnownOptions, path: string): void {
  if (known === true || Array.isArray(known) || typeof value !== 'object' || value === null) return
  const shape = 'shape' in known ? (known as Codec<unknown>).shape : undefined
  if (Array.isArray(value)) {
    for (const item of value) search(method, item, shape?.kind === 'array' ? shape.item : known, path)
    return
  }
  if (shape?.kind === 'choice') {
    const { type, ...fields } = value as { readonly type: string }
    return search(method, fields, shape.cases.find(({ name }) => name === type)?.codec ?? true, path)
  }
  if (ArrayBuffer.isView(value) || (shape !== undefined && shape.kind !== 'record')) return
  const table = shape
    ? Object.fromEntries(shape.fields.map(({ name, codec }) => [name, codec]))
    : (known as OptionTable)
  for (const [name, inner] of Object.entries(value)) {
    if (Object.hasOwn(table, name)) search(method, inner, table[name]!, `${path}${name}.`)
    else if (inner !== undefined) throw new TypeError(describeUnknownOption(method, name, Object.keys(table), path))
  }
}
