/** The answers of statistics, computed from the rows themselves. It imports nothing of the product. */

export const flightsDeclaration = {
  measures: { delay: { min: -120, max: 1440, buckets: [0, 15] }, miles: { min: 0, max: 100_000, decimals: 2 } },
  groups: { origin: ['LAX', 'PHX', '*', null] },
  related: ['delay', 'miles'],
} as const

/** `miles` is a multiple of a quarter, so doubles hold all sums and products of a run exactly. */
export interface Flight {
  readonly delay: number | null
  readonly miles: number
  readonly origin: string | null
}

/** One call that has added rows. */
export interface AddedRows {
  readonly cell: string
  readonly rows: readonly Flight[]
}

export const categoryOf = ({ origin }: Flight): string | null =>
  origin === null || origin === 'LAX' || origin === 'PHX' ? origin : '*'

export function answersOf(rows: readonly Flight[]) {
  const whole = rows.filter(({ delay }) => delay !== null)
  const [delays, miles] = [whole.map((row) => row.delay!), whole.map((row) => row.miles)]
  const n = whole.length
  const between = (min: number, max: number) => delays.filter((delay) => delay >= min && delay <= max).length
  const spread = (a: readonly number[], b: readonly number[]) =>
    n < 2 ? null : (n * sumOf(a.map((each, i) => each * b[i]!)) - sumOf(a) * sumOf(b)) / (n * (n - 1))
  return {
    rows: rows.length,
    relatedRows: n,
    missing: rows.length - n,
    mean: n === 0 ? null : sumOf(delays) / n,
    variance: spread(delays, delays),
    histogram: [between(-120, -1), between(0, 14), between(15, 1440)],
    miles: sumOf(rows.map((row) => row.miles)).toFixed(2),
    covariance: spread(delays, miles),
  }
}

const sumOf = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)
