/**
 * Finds the field that a user means. A name means the field of exactly that name, else the only one that differs in case, else
 * the only one that also differs in spaces, underscores and hyphens. Failing that, its dots make a path.
 */
import type { Value } from '../content.ts'
import { isPlain } from '../realm.ts'

type Fields = { readonly [name: string]: Value }

export interface FoundField {
  readonly value: Value
  /** The names as the record spells them. */
  readonly path: readonly string[]
}

export const isFields = (value: Value | undefined): value is Fields =>
  typeof value === 'object' && value !== null && isPlain(value)

/** The one of `names` that `wanted` means, such as `Customer ID` for `customer_id`. */
export const nameAmong = (names: readonly string[], wanted: string): string | undefined =>
  names.includes(wanted) ? wanted : new SimilarNames(names).find(wanted)

/** Use one finder for all fields of a record. It reads the names of each object only once. */
export class FieldFinder {
  readonly #record: Value | undefined
  #names: Map<Fields, SimilarNames> | undefined

  constructor(record: Value | undefined) {
    this.#record = record
  }

  /** @param path - a step into an array is an index, from 0. */
  find(path: readonly string[]): FoundField | undefined {
    let found: FoundField | undefined = this.#record === undefined ? undefined : { value: this.#record, path: [] }
    for (const step of path) found &&= this.#descend(found, step)
    return found
  }

  #descend(outer: FoundField, step: string): FoundField | undefined {
    let found = this.#child(outer, step)
    // Names may hold dots, as in `labels.example.com/team`.
    for (let dot = step.indexOf('.'); found === undefined && dot !== -1; dot = step.indexOf('.', dot + 1)) {
      const inner = this.#child(outer, step.slice(0, dot))
      found = inner && this.#descend(inner, step.slice(dot + 1))
    }
    return found
  }

  #child({ value, path }: FoundField, wanted: string): FoundField | undefined {
    const name = this.#nameIn(value, wanted)
    return name === undefined ? undefined : { value: (value as Fields)[name]!, path: [...path, name] }
  }

  #nameIn(value: Value, wanted: string): string | undefined {
    if (Array.isArray(value)) return wanted !== 'length' && Object.hasOwn(value, wanted) ? wanted : undefined
    if (!isFields(value)) return undefined
    if (Object.hasOwn(value, wanted)) return wanted
    this.#names ??= new Map()
    if (!this.#names.has(value)) this.#names.set(value, new SimilarNames(Object.keys(value)))
    return this.#names.get(value)!.find(wanted)
  }
}

const foldings = [
  (name: string) => name.toLowerCase(),
  (name: string) =>
    name
      .trim()
      .toLowerCase()
      .replaceAll(/[\s_-]+/g, '_'),
]

class SimilarNames {
  readonly #names: readonly string[]
  /** One for each folding that was needed. A form that several names share maps to undefined. */
  readonly #indexes: Map<string, string | undefined>[] = []

  constructor(names: readonly string[]) {
    this.#names = names
  }

  find(wanted: string): string | undefined {
    for (const [i, fold] of foldings.entries()) {
      const name = (this.#indexes[i] ??= this.#index(fold)).get(fold(wanted))
      if (name !== undefined) return name
    }
    return undefined
  }

  #index(fold: (name: string) => string): Map<string, string | undefined> {
    const index = new Map<string, string | undefined>()
    for (const name of this.#names) {
      const form = fold(name)
      index.set(form, index.has(form) ? undefined : name)
    }
    return index
  }
}
