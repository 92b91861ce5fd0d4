/**
 * Where SQLite compares values that it also returns, as in `union`, nothing can convert them. A trial run collects them instead.
 *
 * Invariant: the query itself runs only if SQLite's comparison of those values is that of their times.
 */
import { readTime } from '../../fields/times.ts'
import type { SqlValue } from '../sql-view.ts'
import { convert, refusal } from './conversions.ts'
import { formOf } from './forms.ts'

export interface Trial {
  /** Each passes values to the SQL function `_collected`, with the index of their sample. */
  readonly statements: readonly { readonly text: string; readonly values: readonly SqlValue[] }[]
  readonly samples: readonly Sample[]
}

export const mixedSpellings = (parameter: number): TypeError =>
  refusal(
    parameter,
    'is a time, but is sorted among values that may be spelled differently; declare those as a column of the type date, or apply unixepoch() to all of them',
  )

/** The values that one construct compares with each other. */
export class Sample {
  readonly parameter: number
  readonly #conversion: 'date' | 'instant'
  readonly #isOrdered: boolean
  readonly #times = new Set<string>()
  #hasNumber = false

  constructor(parameter: number, conversion: 'date' | 'instant', isOrdered: boolean) {
    this.parameter = parameter
    this.#conversion = conversion
    this.#isOrdered = isOrdered
  }

  add(value: SqlValue): void {
    if (typeof value !== 'string') this.#hasNumber ||= formOf(value) === 'number'
    else if (readTime(value) !== undefined) this.#times.add(value)
  }

  /** @throws TypeError */
  check(): void {
    const instants = [...this.#times].sort().map((each) => convert(each, this.#conversion, this.parameter) as string)
    if (!this.#isOrdered) instants.sort()
    if (instants.some((each, i) => this.#hasNumber || (i > 0 && each <= instants[i - 1]!)))
      throw mixedSpellings(this.parameter)
  }
}
