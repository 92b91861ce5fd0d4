/** The facts about an expression that are known before the query runs: the forms of its values, and the parameters that reach it. */
import { readTime } from '@cipherlog/value/fields/times'
import type { SqlValue } from '../types.ts'

/** Times in one spelling and zone, such as `time 0000-00-00 00:00+01`. Such texts sort as their times do. */
export type Spelling = `time ${string}`

export type Form =
  /** The cells of such columns. The built-in columns of text count as `text`, and `time` and `expires` as `milliseconds`. */
  | 'date'
  | 'text'
  | 'bytes'
  | 'boolean'
  | 'milliseconds'
  | 'number'
  /** The seconds, days or years that SQLite counts for a time. */
  | 'epoch'
  /** A part of JSON, and any other value without a type. Further forms or lookups say whether these are times. */
  | 'field'
  | 'unknown'
  | Spelling
  /** Times in any spelling. */
  | 'mixed'
  /** Stored dates that the view does not read, such as `15/01/2027`. */
  | 'otherDate'
  /** Stored text that spells a number, as after the import of a CSV file. */
  | 'numeral'
  /** A stored 0. Unlike other numbers, it often stands in for "no time". */
  | 'zero'
  /** Stored values that cannot be examined beforehand. They may be times in any spelling. */
  | 'unseen'
  /** Text that is built from other things than times. It is examined only where it meets a time. */
  | 'built'

/** An expression whose value one stored row decides. */
export interface Source {
  readonly table: string
  /** The calls of `json_each` or `json_tree` that lead from the row to the columns that `sql` names. */
  readonly through: readonly { readonly name: string; readonly operands: readonly string[] }[]
  readonly sql: string
  /** It tells two uses of a table apart: the rank of each relation through which the value comes, followed by a space. */
  readonly use: string
  /** A subquery or view returns it as a column. */
  readonly isResult?: boolean
  /** The expression is null where an outer join has no row, so the stored rows give all its values. */
  readonly isStrict: boolean
}

export interface Facts {
  /** Empty for null, and for stand-ins such as 0 and 'never', which compare alike with every spelling of a time. */
  readonly forms: ReadonlySet<Form>
  /** Each gives further forms. A lookup may read a table, so it runs only where its result matters. */
  readonly lookups: ReadonlyMap<string, () => Iterable<Form>>
  /** The parameters that can be the value, unchanged. */
  readonly parameters: ReadonlySet<number>
  /** A parameter with a time from which the value may come, also through functions. */
  readonly timeParameter: number | undefined
  readonly source?: Source | undefined
  /** In a compound whose selects all have one: their sources. */
  readonly sources?: readonly Source[] | undefined
  readonly collation?: string | undefined
  /** The times are in UTC although they do not say so, as that of `datetime('now')`. */
  readonly isUtc?: boolean
  /** The value may come from a function that returns text even for a number. */
  readonly isComputedText?: boolean
}

export const dayForm = 'time 0000-00-00'
export const datetimeForm = 'time 0000-00-00 00:00:00'
export const isoForm = 'time 0000-00-00T00:00:00.000Z'
/** The one result of `toISOString` that a column of dates spells differently. */
export const midnightForm = 'time at midnight'

const none: ReadonlySet<never> = new Set()
const noLookups: Facts['lookups'] = new Map()

export const factsOf = (forms: Form | readonly Form[] = [], timeParameter?: number): Facts => ({
  forms: new Set(typeof forms === 'string' ? [forms] : forms),
  lookups: noLookups,
  parameters: none,
  timeParameter,
})

/** @param key - equal for lookups of the same values. */
export function withLookup(facts: Facts, key: string, lookUp: () => Iterable<Form>): Facts {
  let found: Iterable<Form> | undefined
  return { ...facts, lookups: new Map([[key, () => (found ??= lookUp())]]) }
}

/** Adds the forms that the lookups find. */
export function examine(facts: Facts): Facts {
  if (facts.lookups.size === 0) return facts
  const found = [...facts.lookups.values()].flatMap((lookUp) => [...lookUp()])
  return { ...facts, forms: new Set([...facts.forms, ...found]), lookups: noLookups }
}

/** The spelling that a text has if it is a time. */
export const shapeOf = (text: string): Spelling =>
  text.endsWith('T00:00:00.000Z')
    ? midnightForm
    : `time ${text.replace(/^.{10}(?:.[\d:.,]+)?/, (local) => local.replaceAll(/\d/g, '0'))}`

export function formOf(value: SqlValue): Form | undefined {
  if (typeof value !== 'string') return typeof value === 'object' || Number(value) === 0 ? undefined : 'number'
  return readTime(value) === undefined ? undefined : shapeOf(value)
}

/** A list of times can come as JSON. */
export const isJsonWithTimes = (value: SqlValue): boolean =>
  typeof value === 'string' && /^\s*[[{].*"\d{4}-\d\d-\d\d/s.test(value)

/** The result has no source, because its value may come from another row. */
export function unite(all: readonly Facts[]): Facts {
  return {
    forms: new Set(all.flatMap(({ forms }) => [...forms])),
    lookups: new Map(all.flatMap(({ lookups }) => [...lookups])),
    parameters: new Set(all.flatMap(({ parameters }) => [...parameters])),
    timeParameter: all.find(({ timeParameter }) => timeParameter !== undefined)?.timeParameter,
    isUtc: all.some(({ isUtc }) => isUtc),
    isComputedText: all.some(({ isComputedText }) => isComputedText),
  }
}

/** Whether no subquery or view, whose rows can have an order of their own, lies between the table and the expression. */
export const isReadDirectly = ({ use }: Source): boolean => /^\d+ $/.test(use)

/** The same values as a column of a subquery or view. */
export const asResult = (facts: Facts): Facts => ({
  ...facts,
  source: facts.source && { ...facts.source, isResult: true },
  sources: facts.sources?.map((source) => ({ ...source, isResult: true })),
})

/** Each compound can double their number. */
const sourcesMax = 64

export function sourcesOf(all: readonly Facts[]): Source[] | undefined {
  const sources = all.flatMap(({ source, sources }) => source ?? sources)
  return sources.length <= sourcesMax && sources.every((each) => each !== undefined) ? sources : undefined
}

export const isSpelling = (form: string): form is Spelling => form.startsWith('time ')
export const isOffset = (form: Form): boolean => /^time .{11}[0:.,]+ ?[+-][0:]*[1-9]/.test(form)
const isTime = (form: Form): boolean => form === 'date' || form === 'mixed' || isSpelling(form)
const timesIn = ({ forms }: Facts): Form[] =>
  [...forms].filter((form) => isTime(form) || form === 'unseen' || form === 'built')

export const hasStoredOffsets = ({ lookups }: Facts): boolean =>
  [...lookups.values()].some((lookUp) => [...lookUp()].some(isOffset))

export const hasOnly = ({ forms }: Facts, ...allowed: Form[]): boolean =>
  forms.size > 0 && [...forms].every((form) => allowed.includes(form))

export const isNumeric = (facts: Facts): boolean => hasOnly(facts, 'number', 'milliseconds', 'epoch', 'boolean')

export const hasTimes = ({ forms }: Facts): boolean => [...forms].some(isTime)

export const mayHaveTimes = (facts: Facts): boolean => timesIn(facts).length > 0

export const isSpelledAsCell = (facts: Facts): boolean =>
  timesIn(facts).every((form) => form === 'date' || form === dayForm || form === isoForm)

/** The one spelling of these times, if they have one. */
export function spellingOf(facts: Facts): Spelling | undefined {
  const [first = '', ...others] = new Set(timesIn(facts).map((form) => (form === midnightForm ? isoForm : form)))
  return others.length === 0 && isSpelling(first) ? first : undefined
}

/** Whether SQLite's own comparison of any two of these texts is that of their times. */
export const sortsByTime = (facts: Facts): boolean => isSpelledAsCell(facts) || spellingOf(facts) !== undefined

/** Whether a time may have digits below a millisecond. */
export const mayBeFine = (facts: Facts): boolean =>
  timesIn(facts).some((form) => (isSpelling(form) ? /:00[.,]0{4}/.test(form) : form !== 'date'))

export const lacksZone = (facts: Facts): boolean =>
  facts.isUtc !== true && hasTimes(facts) && timesIn(facts).every((form) => /^time .{10}(?:.[0:.,]+)?$/.test(form))

/** The spellings of sqlite.org/lang_datefunc.html. SQLite's functions give null for others, such as the zone `+02`. */
const ofSqlite = /^time .{10}(?:[T ][0:.]+ ?(?:Z|[+-](?:0\d|1[0-4]):\d\d)?)?$/

export const suitsDateFunctions = (facts: Facts): boolean =>
  timesIn(facts).every((form) => form === 'date' || form === 'built' || form === midnightForm || ofSqlite.test(form))
