/** Adds rows up in this process, before anything is encrypted. Nothing is rounded or guessed, and a bad row refuses them all. */
import { foldLabel, recognizeCopies } from '@cipherlog/core'
import { decimalText, readBoolean, readDecimal, readDouble } from '@cipherlog/value/fields/numbers'
import { categoryText, missingText, othersText, type Grouping, type Measure } from './declaration.ts'
import { emptyTotals, productIndex, rowsMax, type Layout } from './layout.ts'

/** A row does not fit the declaration, so no row of its call was added. Errors are logged, so it never quotes the value. */
export class InvalidRowError extends RangeError {
  static {
    recognizeCopies(this, 'InvalidRowError')
  }

  override readonly name = 'InvalidRowError'
  /** The number of the row in its call, from 1. */
  readonly row: number
  readonly field: string
  /** The end of a sentence about the field, such as `is not a number`. */
  readonly problem: string

  constructor(row: number, field: string, problem: string) {
    super(`Nothing was added, because in row ${row} the field ${field} ${problem}.`)
    this.row = row
    this.field = field
    this.problem = problem
  }
}

type Row = Readonly<Record<string, unknown>>

const absent = 'is absent; give null for a missing value'

/**
 * The totals of all groups. Memory does not grow with the rows.
 * @throws InvalidRowError; TypeError on a row that is no object; RangeError on more than a million rows; the signal's reason.
 */
export async function totalsOf(
  layout: Layout,
  rows: Iterable<unknown> | AsyncIterable<unknown>,
  signal?: AbortSignal,
): Promise<bigint[]> {
  const adder = new RowAdder(layout)
  // `for await` would spend more time on the rows of an array than adding them does.
  if (Symbol.asyncIterator in rows) {
    for await (const row of rows) {
      signal?.throwIfAborted()
      adder.add(row)
    }
  } else for (const row of rows) adder.add(row)
  return adder.totals
}

class RowAdder {
  readonly totals: bigint[]
  readonly #layout: Layout
  readonly #categoryOf: readonly ((value: unknown) => number | string)[]
  /** The indexes of the related measures among all. */
  readonly #related: readonly number[]
  #count = 0

  constructor(layout: Layout) {
    this.#layout = layout
    this.totals = emptyTotals(layout)
    this.#categoryOf = layout.groupings.map(categoryFinder)
    this.#related = layout.related.map(({ name }) => layout.measures.findIndex((each) => each.name === name))
  }

  add(given: unknown): void {
    const { totals } = this
    const { measures, groupings, widths } = this.#layout
    const number = ++this.#count
    if (number > rowsMax)
      throw new RangeError('nothing was added, because a contribution holds at most a million rows; divide them')
    if (typeof given !== 'object' || given === null)
      throw new TypeError(`Nothing was added, because row ${number} is not an object.`)
    const row = given as Row
    let group = 0
    for (const [i, { name, texts }] of groupings.entries()) {
      const category = this.#categoryOf[i]!(row[name])
      if (typeof category === 'string') throw new InvalidRowError(number, name, category)
      group = group * texts.length + category
    }
    const start = group * widths.length
    totals[start]! += 1n
    const values = measures.map((measure) => {
      const value = unitsOf(measure, row[measure.name])
      if (typeof value === 'string') throw new InvalidRowError(number, measure.name, value)
      if (value === null) return null
      totals[start + measure.counts + measure.starts.findLastIndex((least) => least <= value)]! += 1n
      totals[start + measure.sum]! += value
      totals[start + measure.squares]! += value * value
      return value
    })
    const factors = [1n, ...this.#related.map((i) => values[i] ?? null)]
    if (factors.length === 1 || factors.includes(null)) return
    for (let a = 0; a < factors.length; a++)
      for (let b = 0; b <= a; b++) totals[start + productIndex(this.#layout, a, b)]! += factors[a]! * factors[b]!
  }
}

/** @returns the value in units of the last decimal, null if it is missing, or else its problem. */
function unitsOf({ decimals, starts: [min], max }: Measure, value: unknown): bigint | null | string {
  if (value === null || value === '') return null
  if (value === undefined) return absent
  if (typeof value !== 'number' && typeof value !== 'bigint' && typeof value !== 'string') return 'is not a number'
  const units = readDecimal(String(value), decimals)
  if (units === undefined) return 'is not a number'
  if (units === 'inexact') return `has more than ${decimals} decimals; round it`
  if (units >= min! && units <= max) return units
  return `is outside its range of ${decimalText(min!, decimals)} to ${decimalText(max, decimals)}`
}

/** @returns a function that returns the index of a value's category, or else its problem. */
function categoryFinder({ texts, declared }: Grouping): (value: unknown) => number | string {
  const indexes = new Map(texts.map((text, i) => [text, i]))
  const similar = Map.groupBy(declared.keys(), (category) => folded(categoryText(category)!))
  return (value) => {
    if (value === undefined) return absent
    const text = categoryText(value)
    if (text === undefined) return 'is not a string, a finite number, true, false or null'
    const index = indexes.get(text)
    if (index !== undefined) return index
    if (text === missingText) return 'is missing, and its categories do not include null'
    const form = folded(text)
    const [truth, word] = [readBoolean(form), truthWords.get(form)]
    const meant = [...new Set([form, String(truth ?? word ?? form)])].flatMap((each) => similar.get(each) ?? [])
    // A number or a truth value has many spellings, but two texts that look alike may differ.
    const isTyped = typeof meant[0] === 'number' || typeof meant[0] === 'boolean'
    if (meant.length === 1 && isTyped && word === undefined) return declared.get(meant[0]!)!
    // Such a row would vanish among the others, and its own category would be too low.
    if (meant.includes(null)) return 'holds only spaces; give null for a missing value'
    if (meant.length > 0) return 'may be another spelling of one of its categories; write it as it is declared'
    return indexes.get(othersText) ?? 'is not one of its categories, which do not include *'
  }
}

/** Words of people, and of spreadsheets in other languages. They are not read, because they can also mean something else. */
const truthWords = new Map([
  ...['yes', 'y', 'wahr', 'vrai', 'verdadero', 'verdadeiro', 'vero', 'waar'].map((word) => [word, true] as const),
  ...['no', 'n', 'falsch', 'faux', 'falso', 'onwaar'].map((word) => [word, false] as const),
])

/** Equal for texts that differ only in letter case, spaces, control characters, a final full stop, or the form of their number, such as `200.0`. */
function folded(text: string): string {
  // Fixed-width exports pad with U+0000, and logs have the colour codes of a terminal.
  const label = foldLabel(text.replaceAll(/\p{Cc}\[[\d;]*m|(?!\s)\p{Cc}/gu, '')).replace(/(?<=\p{L})\.$/u, '')
  return String(readDouble(label) ?? label)
}
