/** The facts about an expression that are known before the query runs: the forms of its values, and the parameters that reach it. */
import { readTime } from '../../fields/times.ts'
import type { SqlValue } from '../sql-view.ts'

export type Form =
  /** The cells of such columns. The built-in columns of text count as `text`, and `time` and `expires` as `milliseconds`. */
  | 'date'
  | 'text'
  | 'bytes'
  | 'boolean'
  | 'milliseconds'
  | 'number'
  /** The seconds or days that SQLite counts for a parameter. */
  | 'epoch'
  /** A part of JSON. As with `unknown`, only each value shows whether it is a time. */
  | 'field'
  | 'unknown'
  /** Times in one spelling and zone, such as `time 0000-00-00 00:00+01`. Such texts sort as their times do. */
  | `time ${string}`

export interface Facts {
  /** Empty for null, and for stand-ins such as 0 and 'never', which compare alike with every spelling of a time. */
  readonly forms: ReadonlySet<Form>
  /** The parameters that can be the value, unchanged. */
  readonly parameters: ReadonlySet<number>
  /** A parameter with a time from which the value may come, also through functions. */
  readonly timeParameter: number | undefined
}

export const dayForm = 'time 0000-00-00'
export const datetimeForm = 'time 0000-00-00 00:00:00'
const isoForm = 'time 0000-00-00T00:00:00.000Z'
/** The one result of `toISOString` that a column of dates spells differently. */
const midnightForm = 'time at midnight'

const none: ReadonlySet<never> = new Set()

export const factsOf = (form?: Form, timeParameter?: number): Facts => ({
  forms: form === undefined ? none : new Set([form]),
  parameters: none,
  timeParameter,
})

export function formOf(value: SqlValue): Form | undefined {
  if (typeof value !== 'string') return typeof value === 'object' || Number(value) === 0 ? undefined : 'number'
  if (readTime(value) === undefined) return undefined
  if (value.endsWith('T00:00:00.000Z')) return midnightForm
  return `time ${value.replace(/^.{10}(?:.[\d:.,]+)?/, (local) => local.replaceAll(/\d/g, '0'))}`
}

export function factsOfParameter(value: SqlValue, index: number): Facts {
  const form = formOf(value)
  // A list of times can come as JSON.
  const hasTime = typeof value === 'string' && (form !== undefined || /^\s*[[{].*"\d{4}-\d\d-\d\d/s.test(value))
  return { ...factsOf(form, hasTime ? index : undefined), parameters: new Set([index]) }
}

export function unite(all: readonly Facts[]): Facts {
  if (all.length === 1) return all[0]!
  const [forms, parameters] = [new Set<Form>(), new Set<number>()]
  let timeParameter: number | undefined
  for (const each of all) {
    for (const form of each.forms) forms.add(form)
    for (const index of each.parameters) parameters.add(index)
    timeParameter ??= each.timeParameter
  }
  return { forms, parameters, timeParameter }
}

export const hasOnly = ({ forms }: Facts, ...allowed: Form[]): boolean =>
  forms.size > 0 && [...forms].every((form) => allowed.includes(form))

export const isNumeric = (facts: Facts): boolean => hasOnly(facts, 'number', 'milliseconds', 'epoch', 'boolean')

export const hasTimes = ({ forms }: Facts): boolean =>
  [...forms].some((form) => form === 'date' || form.startsWith('time '))

export const isSpelledAsCell = (facts: Facts): boolean => hasOnly(facts, 'date', dayForm, isoForm)

/** Whether SQLite's own comparison of any two of these values is that of their times. */
export const sortsByTime = (facts: Facts): boolean =>
  isSpelledAsCell(facts) || hasOnly(facts, isoForm, midnightForm) || (facts.forms.size === 1 && hasTimes(facts))
