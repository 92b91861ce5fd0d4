/** What an application declares about its statistics, and the checks that bring it into one canonical form. */
import { compareBytes, normalized, utf8 } from '@cipherlog/core'
import { measureDecimalsMax } from '@cipherlog/format/statistics'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { checkedName } from '@cipherlog/value/content'
import { readDecimal } from '@cipherlog/value/fields/numbers'
import { kindOf } from '@cipherlog/value/realm'

/** A number that each row has, or lacks. */
export interface MeasureDeclaration {
  /** The least value that a row may have. */
  readonly min: number
  /** The greatest value that a row may have. */
  readonly max: number
  /** The most digits after the point, 0 to 18. A value with more is refused, and never rounded. Default: 0. */
  readonly decimals?: number | undefined
  /** The values at which a new bucket of the histogram begins, in ascending order. The first bucket begins at `min`. */
  readonly buckets?: readonly number[] | undefined
  /** Such as `ms`. A writer that declares another unit cannot add to these statistics. */
  readonly unit?: string | undefined
}

/** A value by which rows are grouped. `'*'` takes all undeclared values, and `null` the missing ones. 200 and `'200'` are the same. */
export type Category = string | number | boolean | null

/** The fields of the rows. Writers and readers must agree on it, apart from its order. Servers see only its hash. */
export interface StatisticsDeclaration {
  readonly measures: Readonly<Record<string, MeasureDeclaration>>
  /** The categories of each field by which a reader can group. Each combination of categories takes room. */
  readonly groups?: Readonly<Record<string, readonly Category[]>> | undefined
  /** The measures for covariance and regression, which use the rows that have all of them. */
  readonly related?: readonly string[] | undefined
}

export const declarationKinds: OptionKinds<StatisticsDeclaration> = {
  measures: ['object'],
  groups: ['object'],
  related: ['Array'],
}

const measureKinds: OptionKinds<MeasureDeclaration> = {
  min: ['number'],
  max: ['number'],
  decimals: ['number'],
  buckets: ['Array'],
  unit: ['string'],
}

/** Its numbers are in units of the last decimal. */
export interface Measure {
  readonly name: string
  readonly unit: string
  readonly decimals: number
  /** The least value of each bucket. The first is the least of the measure. */
  readonly starts: readonly bigint[]
  readonly max: bigint
}

export interface Grouping {
  readonly name: string
  /** The texts of the categories, in canonical order. */
  readonly texts: readonly string[]
  /** The categories as they were declared, each with the index of its text. */
  readonly declared: ReadonlyMap<Category, number>
}

/** All lists are in canonical order. */
export interface CheckedDeclaration {
  readonly measures: readonly Measure[]
  readonly groupings: readonly Grouping[]
  readonly related: readonly Measure[]
}

/** The texts of the categories for undeclared and for missing values. */
export const [othersText, missingText] = ['*', '']

/** @throws TypeError, RangeError that name the wrong part. */
export function checkedDeclaration({ measures, groups = {}, related = [] }: StatisticsDeclaration): CheckedDeclaration {
  const checked = checkEach('measures', measures, checkedMeasure)
  const groupings = checkEach('groups', groups, checkedGrouping)
  if (checked.length + groupings.length === 0) throw new RangeError('statistics need a measure or a group')
  const unknown = Array.from(related).findIndex((name) => !checked.some((each) => each.name === name))
  if (unknown !== -1) throw new RangeError(`related names ${related[unknown]}, which is not one of the measures`)
  const joint = checked.filter(({ name }) => related.includes(name))
  if (joint.length < related.length || joint.length === 1)
    throw new RangeError('related must name at least two measures, and each of them once')
  return { measures: checked, groupings, related: joint }
}

/** The text of a category, so that a file of any format finds it. Undefined for a value that can be no category. */
export function categoryText(value: unknown): string | undefined {
  if (typeof value === 'string') return normalized(value)
  if (value === null) return missingText
  return typeof value === 'boolean' || typeof value === 'bigint' || Number.isFinite(value) ? String(value) : undefined
}

const byBytes = (a: string, b: string): number => compareBytes(utf8(a), utf8(b))

function checkEach<T, R>(what: string, all: Readonly<Record<string, T>>, check: (name: string, each: T) => R): R[] {
  if (kindOf(all) !== 'Object') throw new TypeError(`${what} must be a plain object, with an entry for each field`)
  return Object.keys(all)
    .sort(byBytes)
    .map((name) => {
      try {
        checkedName(name, 'the name of a field')
        return check(name, all[name]!)
      } catch (error) {
        throw new (error instanceof TypeError ? TypeError : RangeError)(`${what}.${name}: ${(error as Error).message}`)
      }
    })
}

function checkedMeasure(name: string, declared: MeasureDeclaration): Measure {
  checkOptions('statistics', declared, measureKinds)
  const { decimals = 0, buckets = [], unit = '' } = declared
  if (!Number.isInteger(decimals) || decimals < 0 || decimals > measureDecimalsMax)
    throw new RangeError(`decimals must be a whole number from 0 to ${measureDecimalsMax}`)
  const scaled = (what: string, value: number): bigint => {
    checkArgument(what, value, 'number')
    if (!(Math.abs(value) <= Number.MAX_SAFE_INTEGER))
      throw new RangeError(`${what} must be between -(2^53 - 1) and 2^53 - 1; choose a larger unit`)
    const units = readDecimal(String(value), decimals)
    if (typeof units !== 'bigint')
      throw new RangeError(`${what} must have at most ${decimals} decimals; round ${value}, or declare more decimals`)
    return units
  }
  const [min, max] = [scaled('min', declared.min), scaled('max', declared.max)]
  if (min >= max) throw new RangeError('min must be below max')
  const edges = Array.from(buckets, (edge) => scaled('each of buckets', edge))
  const starts = edges[0] === min ? edges : [min, ...edges]
  if (starts.some((start, i) => start > max || (i > 0 && start <= starts[i - 1]!)))
    throw new RangeError('buckets must ascend, and lie between min and max')
  return { name, unit: unit === '' ? '' : checkedName(unit, 'unit'), decimals, starts, max }
}

function checkedGrouping(name: string, categories: readonly Category[]): Grouping {
  checkArgument('the categories', categories, 'Array')
  const given = Array.from(categories, (category) => {
    const text = categoryText(category)
    if (text === undefined) throw new TypeError('a category must be a string, a finite number, true, false or null')
    if (category === '') throw new RangeError('empty text is a missing value; declare null instead')
    return category === null ? text : checkedName(text, 'a category')
  })
  if (given.length === 0) throw new RangeError('a group needs a category')
  const texts = given.toSorted(byBytes)
  const twice = texts.find((text, i) => text === texts[i - 1])
  if (twice !== undefined) throw new RangeError(`the category ${twice || 'null'} is declared twice`)
  const indexes = new Map(texts.map((text, i) => [text, i]))
  return { name, texts, declared: new Map(categories.map((category, i) => [category, indexes.get(given[i]!)!])) }
}
