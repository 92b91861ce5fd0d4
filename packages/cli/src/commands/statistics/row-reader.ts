/**
 * Reads the measures and groups of a file's records by the same options. The library then finds the categories.
 *
 * Invariant: a text that may be a missing value or a category is decided by the file, the declaration or an option, or it is refused.
 */
import type { Category, StatisticsDeclaration, Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { normalized } from '@cipherlog/core'
import { FieldFinder, readDecimal } from '@cipherlog/value/fields'
import type { WrittenCell } from '../../import/csv-rows.ts'
import { FieldTypes, type TypePlan } from '../../import/field-types.ts'
import { readNumber } from '../../import/number-text.ts'
import { RowOfTotals } from '../../import/row-of-totals.ts'
import type { SourceValue } from '../../import/source-values.ts'

export interface RowRules extends Pick<TypePlan, 'decimalMark' | 'null'> {
  readonly keepLastRow?: boolean | undefined
}

/** The texts that R, databases, data frames and spreadsheets write for a missing value. */
const usualMarkers = new Set(['NA', '<NA>', 'N/A', '#N/A', 'NULL', 'null', '\\N', 'NaN', 'nan'])

export class RowReader {
  readonly #measures: StatisticsDeclaration['measures']
  readonly #groups: readonly GroupReader[]
  readonly #types: FieldTypes
  readonly #totals: RowOfTotals | undefined
  /** If so, the quotes of this file do not tell texts from missing values. */
  #hasQuotedMeasure = false

  constructor({ measures, groups = {} }: StatisticsDeclaration, rules: RowRules, onNote: (note: string) => void) {
    const { decimalMark } = rules
    this.#measures = measures
    this.#types = new FieldTypes({ numberField: Object.keys(measures), decimalMark, null: rules.null }, [], onNote)
    this.#groups = Object.entries(groups).map(([name, declared]) => new GroupReader(name, declared, rules, this.#types))
    this.#totals = rules.keepLastRow === true ? undefined : new RowOfTotals()
  }

  /** @param where - begins the error, such as `calls.csv, line 7`. @throws UsageError */
  read({ value, cellOf }: SourceValue, where: string): object {
    const fields = new FieldFinder(this.#types.convert(value, where))
    const row = new Map<string, Value | undefined>()
    const numbers = Object.entries(this.#measures).map(([name, { decimals = 0 }]) => {
      const found = fields.find([name])
      row.set(name, found?.value)
      this.#hasQuotedMeasure ||= found !== undefined && cellOf?.(found.path[0]!).isQuoted === true
      const units = typeof found?.value === 'object' ? undefined : readDecimal(String(found?.value), decimals)
      return typeof units === 'bigint' ? units : undefined
    })
    this.#totals?.add(numbers, where)
    for (const group of this.#groups) {
      // A field can be both a measure and a group.
      if (row.has(group.name)) continue
      const found = fields.find([group.name])
      row.set(group.name, found && group.read(found.value, cellOf?.(found.path[0]!), this.#hasQuotedMeasure, where))
    }
    return Object.fromEntries(row)
  }

  /** Call it after the last record. @throws UsageError */
  end(): void {
    for (const group of this.#groups) group.end(this.#hasQuotedMeasure)
    this.#totals?.end()
  }
}

class GroupReader {
  readonly name: string
  readonly #declared: readonly Category[]
  readonly #texts: ReadonlySet<string>
  readonly #takesNumbers: boolean
  readonly #rules: RowRules
  readonly #types: FieldTypes
  /** The first text of `--null` that its quotes have protected. */
  #protected: string | undefined
  /** The first one without quotes that is also a declared category. */
  #bare: string | undefined
  /** R quotes all texts, and PostgreSQL those that look like its missing value. */
  #quotesTexts = false

  constructor(name: string, declared: readonly Category[], rules: RowRules, types: FieldTypes) {
    this.name = name
    this.#declared = declared
    this.#texts = new Set(declared.flatMap((each) => (each === null ? [] : normalized(String(each)))))
    this.#takesNumbers = declared.some((each) => each !== null && typeof each !== 'string')
    this.#rules = rules
    this.#types = types
  }

  /** @param cell - undefined in JSON. */
  read(value: Value, cell: WrittenCell | undefined, hasQuotedMeasure: boolean, where: string): Value {
    const given = cell?.text ?? value
    if (typeof given === 'object' || String(given).trim() === '') return value
    const text = String(given)
    const isDeclared = this.#texts.has(normalized(text))
    const shown = (): string => `${where}, field ${JSON.stringify(this.name)}: ${JSON.stringify(text.slice(0, 60))}`
    if (this.#types.isMissing(given)) {
      if (cell === undefined || (cell.isQuoted && hasQuotedMeasure)) return isDeclared ? given : null
      this.#quotesTexts ||= cell.isQuoted || (cell.isNameQuoted && !hasQuotedMeasure)
      if (cell.isQuoted) this.#protected ??= shown()
      else if (isDeclared) this.#bare ??= shown()
      return cell.isQuoted || (isDeclared && !this.#declared.includes(null)) ? given : null
    }
    if (isDeclared && (!this.#takesNumbers || this.#rules.decimalMark === undefined)) return given
    const mayBeMissing = cell !== undefined && !isDeclared && this.#rules.null === undefined && usualMarkers.has(text)
    if (mayBeMissing && this.#declared.includes(null))
      throw new UsageError(
        `${shown()} may stand for a missing value. If it does, give --null '${text}'. If only empty fields do, give --null ''.`,
      )
    if (!this.#takesNumbers || typeof given !== 'string' || !/\d/.test(given) || this.#declared.includes(given))
      return given
    const read = readNumber(given, this.#rules.decimalMark)
    if (typeof read !== 'string') return read.value
    if (/^is (?:not|too long for) a number/.test(read)) return given
    throw new UsageError(`${shown()} ${read}.`)
  }

  /** @throws UsageError unless the whole file confirms how the texts of `--null` were read. */
  end(hasQuotedMeasure: boolean): void {
    const isBareRight = this.#quotesTexts === this.#declared.includes(null)
    const doubtful = (hasQuotedMeasure ? this.#protected : undefined) ?? (isBareRight ? undefined : this.#bare)
    if (doubtful === undefined) return
    throw new UsageError(
      `${doubtful} may be a category, or the missing value that --null names. Save the file with empty fields for missing values, and leave that option out.`,
    )
  }
}
