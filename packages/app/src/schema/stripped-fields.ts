/**
 * Finds the fields of a value that its validator strips. A value is stored as it was given, so they would bypass the validator.
 *
 * Invariant: a field that the stored value has may be written again unchanged, because a newer deployment may have declared it.
 */
import type { Value } from '@cipherlog/client'
import { isPlain, isSameValue } from '@cipherlog/operator/schema'
import { fieldNamesOf } from './field-names.ts'
import type { StandardSchema } from './types.ts'

/** A number is the index of a list. */
export type Path = readonly (string | number)[]

export const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && isPlain(value)

export function isSame(a: unknown, b: unknown): boolean {
  if (a === b || a === undefined || b === undefined) return a === b
  try {
    return isSameValue(a as Value, b as Value)
  } catch (error) {
    // A transformation can return what no record can hold, such as a URL.
    if (error instanceof TypeError || error instanceof RangeError) return false
    throw error
  }
}

/** @param parsed - the validator's result for the value. */
export function findStripped(validator: StandardSchema, value: Value, parsed: unknown): Path[] {
  const missing = [...missingIn(parsed, value, [])]
  if (missing.length === 0) return []
  const declared = fieldNamesOf(validator)
  // A transformation may rename a declared field. Unlike a stripped one, that field changes the verdict or the result.
  return [...Map.groupBy(missing, (path) => path.at(-1)!)].flatMap(([name, paths]) =>
    declared.has(name) && !isSame(resultOf(validator, without(value, paths)), parsed) ? [] : paths,
  )
}

function* missingIn(parsed: unknown, given: unknown, path: Path): Generator<Path> {
  if (given === parsed) return
  if (Array.isArray(given) && Array.isArray(parsed) && given.length === parsed.length)
    for (const [i, each] of given.entries()) yield* missingIn(parsed[i], each, [...path, i])
  if (!isRecord(given) || !isRecord(parsed)) return
  for (const [name, each] of Object.entries(given)) {
    if (Object.hasOwn(parsed, name)) yield* missingIn(parsed[name], each, [...path, name])
    else if (each !== undefined) yield [...path, name]
  }
}

function resultOf(validator: StandardSchema, value: unknown): unknown {
  try {
    const verdict = validator['~standard'].validate(value)
    if ('then' in verdict) return void verdict.then(undefined, () => undefined)
    return !verdict.issues && 'value' in verdict ? verdict.value : undefined
  } catch {
    return undefined
  }
}

export function without(value: unknown, paths: readonly Path[]): unknown {
  if (paths.length === 0) return value
  const byStep = Map.groupBy(paths, ([step]) => step)
  const rest = (step: string | number): Path[] => (byStep.get(step) ?? []).map((path) => path.slice(1))
  if (Array.isArray(value)) return value.map((each, i) => without(each, rest(i)))
  const kept = Object.entries(value as object).filter(([name]) => byStep.get(name)?.[0]!.length !== 1)
  return Object.fromEntries(kept.map(([name, each]) => [name, without(each, rest(name))]))
}

/** The first of these fields that the stored value lacks, or has with another content. The items of a list may have moved. */
export function findNew(value: Value, paths: readonly Path[], stored: Value | undefined): Path | undefined {
  const patternOf = (path: Path): string => JSON.stringify(path.map((step) => (typeof step === 'number' ? 0 : step)))
  for (const alike of Map.groupBy(paths, patternOf).values()) {
    const known = new Set(fieldsAt(stored, alike[0]!, true))
    const found = alike.find((path) => {
      const [field] = fieldsAt(value, path, false)
      if (known.has(field) || isSame(field, fieldsAt(stored, path, false)[0])) return false
      return !known.values().some((each) => isSame(field, each))
    })
    if (found !== undefined) return found
  }
  return undefined
}

const fieldsAt = (value: unknown, path: Path, isAnyIndex: boolean): unknown[] =>
  path.reduce<unknown[]>(
    (all, step) =>
      all.flatMap((each): unknown[] => {
        if (typeof step === 'string') return isRecord(each) && Object.hasOwn(each, step) ? [each[step]] : []
        return !Array.isArray(each) ? [] : isAnyIndex ? each : [each[step]]
      }),
    [value],
  )
