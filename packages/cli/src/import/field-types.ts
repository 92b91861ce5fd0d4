/** Stores the fields that the command line names as numbers and dates, and notices other fields that hold numbers as text. */
import type { Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { isFields, nameAmong } from '@cipherlog/value/fields'
import { isAdded, valueField } from '@cipherlog/value/fields/output'
import { readDate, type DateRules } from './date-text.ts'
import { withChangedField } from './fields.ts'
import { readNumber, type DecimalMark } from './number-text.ts'

export interface TypePlan extends DateRules {
  readonly numberField?: readonly string[] | undefined
  readonly dateField?: readonly string[] | undefined
  readonly decimalMark?: DecimalMark | undefined
  /** The texts that stand for a missing value. */
  readonly null?: readonly string[] | undefined
}

/** These bound the work for the note about numbers: JSON can have new fields in every record. */
const [sampledFieldsMax, samplesMax] = [1024, 1000]

export const typedFields = ({ numberField = [], dateField = [] }: TypePlan): string[] => [...numberField, ...dateField]

/** The options as a command line has them. Undefined if no field has a type. */
export function typeOptionsOf({
  numberField,
  dateField,
  decimalMark,
  dateOrder,
  timeZone,
  null: nullTexts,
}: TypePlan): string | undefined {
  const options = Object.entries({
    '--number-field': numberField?.toSorted().join(),
    '--date-field': dateField?.toSorted().join(),
    '--decimal-mark': decimalMark,
    '--date-order': dateOrder,
    '--time-zone': timeZone,
    '--null': nullTexts
      ?.map((text) => JSON.stringify(text))
      .sort()
      .join(' --null '),
  })
  return options.flatMap(([flag, value]) => (value === undefined ? [] : [flag, value])).join(' ') || undefined
}

/** @throws UsageError if a field has two types, or is not stored in the value. */
export function checkTypePlan(plan: TypePlan, nameField: string | undefined): void {
  const fields = typedFields(plan)
  for (const [i, field] of fields.entries()) {
    if (nameAmong(fields.slice(0, i), field) !== undefined)
      throw new UsageError(
        `--number-field and --date-field name the field ${JSON.stringify(field)} twice. Give it one type.`,
      )
    if ((isAdded(field) && field !== valueField) || (nameField !== undefined && nameAmong([nameField], field)))
      throw new UsageError(`The field ${JSON.stringify(field)} is not stored in the value, so it cannot have a type.`)
  }
}

export class FieldTypes {
  readonly #plan: TypePlan
  readonly #identifiers: readonly string[]
  readonly #onNote: (note: string) => void
  readonly #unseen: Set<string>
  readonly #nullTexts: ReadonlySet<string>
  /** A marker such as -999 has several spellings. One with leading zeros or a currency counts only as text. */
  readonly #nullNumbers: ReadonlySet<number | bigint>
  readonly #currencies = new Map<string, string>()
  /** How many of the first texts of each field are numbers. */
  readonly #samples = new Map<string, { texts: number; numbers: number }>()
  #hasRecords = false

  /** @param identifiers - the fields that name records or subjects, whose digits are rightly text. */
  constructor(plan: TypePlan, identifiers: readonly string[], onNote: (note: string) => void) {
    this.#plan = plan
    this.#identifiers = identifiers
    this.#onNote = onNote
    this.#unseen = new Set(typedFields(plan))
    this.#nullTexts = new Set(['', ...(plan.null ?? [])])
    const markers = (plan.null ?? []).map((text) => readNumber(text, plan.decimalMark))
    this.#nullNumbers = new Set(
      markers.flatMap((read) =>
        typeof read === 'string' || read.hasLeadingZeros || read.currency !== '' ? [] : [read.value],
      ),
    )
  }

  /** @param where - begins the error, such as `bills.csv, line 7`. @throws UsageError if a field does not have its type. */
  convert(record: Value, where: string): Value {
    this.#hasRecords = true
    let typed = record
    for (const field of typedFields(this.#plan)) {
      typed = withChangedField(typed, field, (value) => {
        this.#unseen.delete(field)
        if (value === null || (typeof value !== 'object' && this.#nullTexts.has(String(value).trim()))) return null
        const read = this.#plan.numberField?.includes(field) ? this.#number(value, field) : this.#date(value, field)
        if ((typeof read === 'number' || typeof read === 'bigint') && this.#nullNumbers.has(read)) return null
        if (typeof read !== 'string') return read
        const shown = typeof value === 'object' ? 'the value' : JSON.stringify(String(value).slice(0, 60))
        throw new UsageError(`${where}, field ${JSON.stringify(field)}: ${shown} ${read}.`)
      })
    }
    this.#sample(typed)
    return typed
  }

  /** Whether `--null` names a value, which may be a number in another spelling. */
  isMissing(value: string | number | bigint | boolean): boolean {
    if (this.#nullTexts.has(String(value).trim())) return true
    if (this.#nullNumbers.size === 0 || typeof value === 'boolean') return false
    const read = typeof value === 'string' ? readNumber(value, this.#plan.decimalMark) : { value }
    return typeof read !== 'string' && this.#nullNumbers.has(read.value)
  }

  end(onWarning: (warning: string) => void): void {
    for (const field of this.#hasRecords ? this.#unseen : [])
      onWarning(`No record has the field ${JSON.stringify(field)}, so its type has no effect. Check the spelling.`)
    const fields = [...this.#samples]
      .filter(([field, { texts, numbers }]) => 2 * numbers > texts && nameAmong(this.#identifiers, field) === undefined)
      .map(([field]) => JSON.stringify(field))
    if (fields.length === 0) return
    this.#onNote(
      `The numbers in ${fields.join(', ')} stay text, which SQL does not compare by value. To store them as numbers, give --number-field.`,
    )
  }

  #number(value: Value, field: string): number | bigint | string {
    if (typeof value === 'number' || typeof value === 'bigint') return value
    if (isFields(value))
      return "is not a number; if it is a whole column from pandas, give to_json the option orient='records'"
    const read = typeof value === 'string' ? readNumber(value, this.#plan.decimalMark) : 'is not a number'
    if (typeof read === 'string') return read
    if (read.hasLeadingZeros) this.#onNote(`The numbers in ${JSON.stringify(field)} lose their leading zeros.`)
    if (read.currency === '') return read.value
    const earlier = this.#currencies.get(field) ?? read.currency
    this.#currencies.set(field, earlier)
    if (earlier === read.currency) return read.value
    return `is in ${read.currency}, but an earlier record is in ${earlier}; put the currency into a field of its own`
  }

  #date(value: Value, field: string): Date | string {
    const read = typeof value === 'object' ? 'is not a date' : readDate(String(value), this.#plan)
    if (typeof read === 'string') return read
    if (read.isCut) this.#onNote(`The times in ${JSON.stringify(field)} are cut to milliseconds.`)
    return read.value
  }

  #sample(record: Value): void {
    if (!isFields(record)) return
    for (const [field, value] of Object.entries(record)) {
      if (typeof value !== 'string' || value === '' || (isAdded(field) && field !== valueField)) continue
      if (!this.#samples.has(field) && this.#samples.size < sampledFieldsMax)
        this.#samples.set(field, { texts: 0, numbers: 0 })
      const sample = this.#samples.get(field)
      if (sample === undefined || sample.texts === samplesMax) continue
      sample.texts++
      const read = [readNumber(value, 'point'), readNumber(value, 'comma')].find((each) => typeof each !== 'string')
      // Leading zeros show that the field holds codes, such as postcodes.
      if (read !== undefined) sample.numbers += read.hasLeadingZeros ? -Infinity : 1
    }
  }
}
