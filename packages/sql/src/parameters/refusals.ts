/**
 * Finds the comparisons of times that no conversion can make right (docs/reference/sql.md#times). A query is refused only if it
 * cannot be right. If a unit or zone would be a guess, it is answered with a warning.
 */
import { isOtherDate, readTime } from '@cipherlog/value/fields/times'
import { columnTypes } from '../column-types.ts'
import { quoted } from '../query.ts'
import type { SqlValue } from '../types.ts'
import { aboutParameter, type Draft, type Operand } from './draft.ts'
import { examine, hasOnly, hasTimes, isNumeric, unite, type Facts } from './forms.ts'

export const hasZone = (value: SqlValue): boolean => value !== null && columnTypes.date.cellOf(value) !== undefined

const isTime = (value: SqlValue): boolean => typeof value === 'string' && readTime(value) !== undefined

/** Seconds, milliseconds and Julian days of our time are all larger. Smaller numbers are usually stand-ins, such as -1. */
const mayCountTime = (value: SqlValue): boolean => Number(value) >= 1e6

const besideNumber = (parameter: number | undefined): string =>
  parameter === undefined
    ? "a time of the query meets a number whose unit is unknown; apply unixepoch() to the time, or datetime(seconds, 'unixepoch') to the number"
    : aboutParameter(
        parameter,
        'is a time, but meets a number whose unit is unknown; pass a number, such as getTime(), or use unixepoch(?)',
      )

const besideEpoch =
  "the query compares times with seconds, days or years; compare them with a Date as a parameter, or with a time such as datetime('now', '-7 days')"

/** A `Date` has no spelling of its own. @throws TypeError */
export function useAsText(draft: Draft, { parameters }: Facts): void {
  const reason =
    'is a Date, but is used as text; write date(?) or datetime(?), declare the column with the type date, or pass text'
  for (const index of parameters) if (draft.isDate(index)) throw new TypeError(aboutParameter(index, reason))
}

/** SQLite calculates with the year of a text, which `? - born` may intend. */
export function useAsNumbers(draft: Draft, operands: readonly Operand[], isDifference: boolean): void {
  const { forms } = unite(operands.map(({ facts }) => facts))
  const meetsMilliseconds = forms.has('milliseconds')
  // To examine a field costs a scan, which the sum of an amount should not pay.
  const isSuspect =
    meetsMilliseconds || forms.has('epoch') || (isDifference && operands.every(({ facts }) => facts.lookups.size > 0))
  for (const each of operands) {
    const { timeParameter } = each.facts
    if (hasTimes(timeParameter === undefined ? each.facts : examine(each.facts))) {
      if (meetsMilliseconds || draft.isDate(timeParameter)) draft.refuse(each, besideNumber(timeParameter), isTime)
      else draft.warnings.add('time-not-compared')
    } else if (isSuspect && hasTimes(examine(each.facts))) draft.warnings.add('time-not-compared')
  }
}

const besideField =
  'the query compares a number with a field that has only times; pass a Date or text in ISO 8601, or apply unixepoch() to the field'

/** SQLite would call each time greater. A field that also has numbers may hold amounts, so it stops no query. */
export function refuseNumbersAmongTimes(draft: Draft, [first, ...others]: readonly Operand[]): void {
  for (const [number, { facts }] of others.flatMap((each) => [[first!, each] as const, [each, first!] as const])) {
    if (!hasOnly(number.facts, 'number', 'epoch') || !hasOnly(facts, 'field', 'unknown')) continue
    const found = examine(facts)
    const isMixed = (['number', 'zero', 'numeral', 'unseen'] as const).some((form) => found.forms.has(form))
    // Zero and below stand in for "no time".
    const applies = (value: SqlValue): boolean => Number(value) > 0
    if (hasTimes(found) && !isMixed && draft.askConstant(number, applies) !== false)
      draft.refuse(number, besideField, applies)
  }
}

const otherDateAmongTimes =
  'the query orders times against a date in another form; write it in ISO 8601, as in 2027-01-15'
const numberAmongDates =
  "the query orders a column of dates against a number; pass a Date, or quote a time in ISO 8601, as in '2027-01-15'"
const otherUnitBesideLogTime =
  'the query orders a log time, which counts milliseconds, against a year or Unix seconds; pass a Date, or a time in ISO 8601'

/**
 * Finds where times meet a value that only its writer takes for one: a date in another form, or a number in another unit. An ordering
 * with such a constant is refused. An equality is rightly false, and may be one of several alternatives.
 */
export function checkLookalikes(draft: Draft, operands: readonly Operand[], isOrdered: boolean): void {
  const judge = (applies: (value: SqlValue) => boolean, meetsTimes: () => boolean, message?: string): void => {
    const found = operands.filter((each) => draft.askConstant(each, applies))
    if (found.length === 0 || !meetsTimes()) return
    if (!isOrdered || message === undefined) draft.warnings.add('time-not-compared')
    else for (const each of found) draft.refuse(each, message, applies)
  }
  const stored = operands.filter(({ facts }) => facts.lookups.size > 0 && !hasOnly(facts, 'text'))
  const hasStoredTimes = () => stored.some(({ facts }) => hasTimes(examine(facts)))
  judge(
    (value) => typeof value === 'string' && isOtherDate(value),
    () => hasStoredTimes() || operands.some(isColumnOfTimes),
    otherDateAmongTimes,
  )
  // Without its quotes, 2027-01-06 is a subtraction. A plain year is compared as its text, which is right.
  if (isOrdered && operands.some((each) => isColumnOfTimes(each) && hasOnly(each.facts, 'date'))) {
    for (const each of operands.filter(
      ({ node, facts }) => node.kind === 'call' && hasOnly(facts, 'number') && facts.lookups.size === 0,
    ))
      draft.refuse(each, numberAmongDates, (value) => Number(value) > 0)
  }
  const isLargeNumber = (each: Operand): boolean =>
    draft.askConstant(each, (value) => typeof value !== 'string' && mayCountTime(value)) ??
    hasOnly(each.facts, 'number')
  if (isOrdered && stored.length > 0 && operands.some(isLargeNumber) && hasStoredTimes())
    draft.warnings.add('time-not-compared')
  // As milliseconds, a year or seconds would be early in 1970. The result of `time - ?` can be such a duration.
  const isLogTime = ({ facts, node }: Operand) =>
    hasOnly(facts, 'milliseconds') && !(node.kind === 'call' && node.word === '-')
  judge(
    (value) => /^(?:(?:19|20|21)\d\d|\d{10}(?:\.\d+)?)$/.test(String(value)),
    () => operands.some(isLogTime),
    // Any other expression of a log time may be a duration too.
    operands.some((each) => isLogTime(each) && isColumnOfTimes(each)) ? otherUnitBesideLogTime : undefined,
  )
}

/** Examines the parameters and literals that meet times, but are no times with a zone. @throws TypeError */
export function checkParameters(draft: Draft, operands: readonly Operand[], isOrdered: boolean): void {
  const { forms } = unite(operands.map(({ facts }) => facts))
  const isLogTime = forms.has('milliseconds')
  const meetsTimes = forms.has('date') || operands.some(({ facts }) => facts.parameters.size === 0 && hasTimes(facts))
  if (!meetsTimes && !isLogTime) return
  const other = isLogTime ? 'a log time, so it must be milliseconds,' : 'a column of dates, so it must be'
  // Another branch of a `case` or a compound may be the one that the parameter meets.
  const hasOthers = operands.some(
    ({ facts }) =>
      facts.parameters.size === 0 &&
      facts.forms.size > 1 &&
      (facts.forms.has('text') || (!isLogTime && facts.forms.has('number'))),
  )
  const isBesideColumn = operands.slice(0, operands.length === 2 ? 2 : 1).some(isColumnOfTimes)
  for (const each of operands) {
    const isDirect = isBesideColumn && each.node.kind === 'parameter'
    const fits = (value: SqlValue): boolean => {
      if (value === null || hasZone(value) || (isLogTime && !Number.isNaN(Number(value)))) return true
      if (isDirect) return false
      if (typeof value !== 'string') return Number(value) <= 0
      // A word can stand in for null. Among texts, a year, a month or a bound such as 9999-99-99 sorts rightly.
      return (
        isTime(value) || /^\D*$/.test(value) || (!isLogTime && /^(?:\d{1,4}$|\d{4}-(?:\d?$|\d\d)|[-09]+$)/.test(value))
      )
    }
    if (each.node.kind === 'literal' && !fits(each.node.value)) draft.warnings.add('time-not-compared')
    for (const index of each.facts.parameters) {
      const message = aboutParameter(index, `is compared with ${other} ${columnTypes.date.takes}`)
      if (draft.ask(index, fits)) {
        if ((isLogTime || forms.has('date')) && draft.ask(index, (value) => isTime(value) && !hasZone(value)))
          draft.warnings.add('time-without-zone')
      } else if (isDirect && !isLogTime) throw new TypeError(message)
      else if ((isOrdered && !hasOthers) || draft.ask(index, isTime))
        draft.refuse(each, message, (value) => isDirect || !fits(value))
      else draft.warnings.add('time-not-compared')
    }
  }
}

/** SQLite puts every number below every text, so a comparison of the two never depends on their times. */
export function checkNumbers(draft: Draft, operands: readonly Operand[], isOrdered: boolean): void {
  const [first, ...others] = operands as [Operand, ...Operand[]]
  // Beside a log time, every time has become milliseconds, and so any number but an epoch counts as those.
  const hasUnit = operands.some(({ facts }) => facts.forms.has('milliseconds'))
  for (const other of others) {
    if (hasUnit && !hasOnly(first.facts, 'epoch') && !hasOnly(other.facts, 'epoch')) continue
    checkNumber(draft, first, other, isOrdered)
    checkNumber(draft, other, first, isOrdered)
  }
}

function checkNumber(draft: Draft, number: Operand, time: Operand, isOrdered: boolean): void {
  const [numbers, times] = [examine(number.facts), examine(time.facts)]
  const { timeParameter } = times
  // One writer's record must not stop a query, so stored values refuse it only beside a parameter that is a time.
  const isCertain = time.facts.lookups.size + number.facts.lookups.size === 0 || timeParameter !== undefined
  const areAllTimes =
    hasOnly(times, 'milliseconds', 'date') || (isOrdered && isCertain && hasTimes(times) && !times.forms.has('number'))
  if (hasOnly(numbers, 'epoch') && areAllTimes)
    return draft.refuse(number, timeParameter === undefined ? besideEpoch : besideNumber(timeParameter))
  if (!hasTimes(times)) return
  const message = besideNumber(timeParameter)
  if (isNumeric(numbers) && timeParameter !== undefined && (isOrdered || draft.isDate(timeParameter)))
    return draft.refuse(number, message, (value) => Number(value) > 0)
  const hasNumbers = isNumeric(numbers) || numbers.forms.has('number')
  if (hasNumbers) draft.warnings.add('time-not-compared')
  const isUnseen = numbers.forms.has('unseen') && timeParameter !== undefined && time.uses.length === 0
  if (isOrdered && isCertain && (hasNumbers ? !hasTimes(numbers) : isUnseen))
    // A field is unseen if one record has made its scan fail, and the others may have times.
    draft.refuse(number, !hasNumbers && number.facts.lookups.size > 0 ? undefined : message, mayCountTime)
}

/** Whether the operand is a `date` column, `time` or `expires`, under its own name. */
const isColumnOfTimes = ({ node, facts }: Operand): boolean =>
  node.kind === 'column' && facts.source?.sql === quoted(node.name) && hasOnly(facts, 'date', 'milliseconds')
