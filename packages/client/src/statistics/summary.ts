/** Answers from totals. All arithmetic is on integers, and each answer is rounded once, to the nearest double. */
import { checkArgument } from '@cipherlog/value/arguments'
import { decimalText } from '@cipherlog/value/fields/numbers'
import type { Category, StatisticsDeclaration } from './declaration.ts'
import { productIndex, type Layout, type PlacedMeasure } from './layout.ts'

/** A bucket of a histogram. Both ends belong to it. */
export interface Bucket {
  readonly min: number
  readonly max: number
  readonly count: number
}

export interface MeasureSummary {
  /** The rows that have a value. */
  readonly count: number
  /** The rows that have none. */
  readonly missing: number
  /** The exact sum as decimal text, such as `1204.50`. */
  readonly sum: string
  /** Null without a value. */
  readonly mean: number | null
  /** The sample variance, which divides by `count` − 1. Null with fewer than two values. */
  readonly variance: number | null
  readonly histogram: readonly Bucket[]
  /**
   * The first bucket up to which at least the share `q` of the values lie. Null without a value.
   * @param q - from 0 to 1, such as 0.5 for the median.
   */
  quantile(q: number): Bucket | null
}

/** outcome ≈ `intercept` + `slopes[0]` × the first predictor + … */
export interface Regression {
  /** The rows that have all related measures. */
  readonly count: number
  readonly intercept: number
  readonly slopes: readonly number[]
}

type MeasureName<D extends StatisticsDeclaration> = keyof D['measures'] & string
type RelatedName<D extends StatisticsDeclaration> = Extract<NonNullable<D['related']>[number], string>
type Groups<D extends StatisticsDeclaration> = NonNullable<D['groups']>

/** The statistics of some rows. Its methods throw a RangeError for a name that is not declared for them. */
export interface Summary<D extends StatisticsDeclaration = StatisticsDeclaration> {
  readonly rows: number
  /** The rows that have all related measures. 0 if none are declared. */
  readonly relatedRows: number
  /** A summary for each category, also an empty one, in the declared order. Each can be divided by another field. */
  by<Name extends keyof Groups<D> & string>(field: Name): Map<Groups<D>[Name][number], Summary<D>>
  of(measure: MeasureName<D>): MeasureSummary
  /** The sample covariance over the rows that have all related measures. Null with fewer than two of them. */
  covariance(first: RelatedName<D>, second: RelatedName<D>): number | null
  /** Least squares over the rows that have all related measures. Null if they do not determine it. */
  regression(outcome: RelatedName<D>, predictors: readonly RelatedName<D>[]): Regression | null
}

/** A factor of the products: the constant 1, or a related measure. */
interface Factor {
  readonly index: number
  /** The units of the last decimal that make 1. */
  readonly scale: bigint
}

const one: Factor = { index: 0, scale: 1n }

/** @param groups - the indexes of the groups whose rows count. Default: all. */
export function summaryOf(
  layout: Layout,
  all: readonly bigint[],
  groups = Array.from({ length: layout.groupCount }, (_, i) => i),
): Summary {
  const { measures, groupings, related, widths } = layout
  const totals = widths.map((_, i) => groups.reduce((sum, group) => sum + all[group * widths.length + i]!, 0n))
  const product = (a: Factor, b: Factor): bigint => totals[productIndex(layout, a.index, b.index)]!
  const factor = (name: string): Factor => {
    const measure = named(related, name, 'related')
    return { index: related.indexOf(measure) + 1, scale: scaleOf(measure) }
  }
  return {
    rows: Number(totals[0]),
    relatedRows: related.length === 0 ? 0 : Number(product(one, one)),
    by(field) {
      const grouping = named(groupings, field, 'groups')
      const step = groupings.slice(groupings.indexOf(grouping) + 1).reduce((n, { texts }) => n * texts.length, 1)
      const parts = grouping.texts.map((): number[] => [])
      for (const group of groups) parts[Math.floor(group / step) % parts.length]!.push(group)
      return new Map<Category, Summary>(
        [...grouping.declared].map(([category, i]) => [category, summaryOf(layout, all, parts[i])]),
      )
    },
    of: (name) => measureSummary(named(measures, name, 'measures'), totals),
    covariance(first, second) {
      const [a, b] = [factor(first), factor(second)]
      const n = product(one, one)
      return ratio(n * product(a, b) - product(one, a) * product(one, b), n * (n - 1n) * a.scale * b.scale)
    },
    regression(outcome, predictors) {
      checkArgument('the predictors of regression()', predictors, 'Array')
      const [y, xs] = [factor(outcome), [one, ...Array.from(predictors, factor)]]
      // Cramer's rule on the normal equations.
      const replacing = (k: number) => determinant(xs.map((a) => xs.map((b, i) => product(a, i === k ? y : b))))
      const whole = replacing(-1)
      if (whole === 0n) return null
      const [intercept, ...slopes] = xs.map((x, k) => ratio(replacing(k) * x.scale, whole * y.scale)!)
      return { count: Number(product(one, one)), intercept: intercept!, slopes }
    },
  }
}

function measureSummary(measure: PlacedMeasure, totals: readonly bigint[]): MeasureSummary {
  const { starts, max, decimals } = measure
  const counts = totals.slice(measure.counts, measure.counts + starts.length)
  const [n, sum, scale] = [counts.reduce((a, b) => a + b), totals[measure.sum]!, scaleOf(measure)]
  const histogram = starts.map((start, i) => ({
    min: ratio(start, scale)!,
    max: ratio((starts[i + 1] ?? max + 1n) - 1n, scale)!,
    count: Number(counts[i]),
  }))
  return {
    count: Number(n),
    missing: Number(totals[0]! - n),
    sum: decimalText(sum, decimals),
    mean: ratio(sum, n * scale),
    variance: ratio(n * totals[measure.squares]! - sum * sum, n * (n - 1n) * scale * scale),
    histogram,
    quantile(q) {
      checkArgument('the share of quantile()', q, 'number')
      if (!(q >= 0 && q <= 1)) throw new RangeError('quantile() takes a share from 0 to 1, such as 0.95')
      let upTo = 0
      // The quotient is rounded as `q` was, so 7 of 100 reach 0.07. The product 0.07 × 100 would be above 7.
      return histogram.find(({ count }) => (upTo += count) > 0 && upTo / Number(n) >= q) ?? null
    },
  }
}

const scaleOf = ({ decimals }: { readonly decimals: number }): bigint => 10n ** BigInt(decimals)

function named<T extends { readonly name: string }>(all: readonly T[], name: string, part: string): T {
  const found = all.find((each) => each.name === name)
  if (found !== undefined) return found
  const names = all.map((each) => each.name).join(', ')
  throw new RangeError(`${name} is not declared in ${part}, which ${names === '' ? 'is empty' : `has ${names}`}`)
}

/** The double that is nearest to a / b; null if b is 0. */
function ratio(a: bigint, b: bigint): number | null {
  if (b === 0n) return null
  if (a === 0n) return 0
  const [top, bottom] = [a < 0n ? -a : a, b < 0n ? -b : b]
  // The quotient gets more bits than a double has. Its last bit says whether there was a remainder, which decides a tie.
  const shift = Math.max(0, 66 + bottom.toString(2).length - top.toString(2).length)
  const wide = top << BigInt(shift)
  const magnitude = Number((wide / bottom) | (wide % bottom === 0n ? 0n : 1n)) / 2 ** shift
  return a < 0n === b < 0n ? magnitude : -magnitude
}

/** Bareiss's elimination, whose divisions leave no remainder. It overwrites the matrix. */
function determinant(m: bigint[][]): bigint {
  let [sign, last] = [1n, 1n]
  for (let k = 0; k < m.length; k++) {
    const pivot = m.findIndex((row, i) => i >= k && row[k] !== 0n)
    if (pivot === -1) return 0n
    if (pivot !== k) [m[k], m[pivot], sign] = [m[pivot]!, m[k]!, -sign]
    const top = m[k]!
    for (const row of m.slice(k + 1))
      for (let j = k + 1; j < m.length; j++) row[j] = (row[j]! * top[k]! - row[k]! * top[j]!) / last
    last = top[k]!
  }
  return sign * last
}
