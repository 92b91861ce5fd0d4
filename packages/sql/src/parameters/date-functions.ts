/** SQLite's date functions (sqlite.org/lang_datefunc.html): the forms of their results, and the times that they cannot read. */
import type { SqlValue } from '../types.ts'
import type { Draft, Operand } from './draft.ts'
import {
  datetimeForm,
  dayForm,
  examine,
  factsOf,
  formOf,
  hasOnly,
  isoForm,
  isSpelling,
  lacksZone,
  midnightForm,
  suitsDateFunctions,
  type Facts,
  type Form,
} from './forms.ts'
import type { Call, Span } from './syntax.ts'

export type Rule = (draft: Draft, operands: readonly Operand[], call: Call & Span) => Facts

/** One result of each substitution of `strftime` that can be a part of a time. */
export const examples = new Map(
  Object.entries({
    Y: '2011',
    m: '11',
    d: '11',
    H: '11',
    M: '11',
    S: '11',
    f: '11.111',
    F: '2011-11-11',
    T: '11:11:11',
    R: '11:11',
  }),
)

function formOfFormat(format: SqlValue): Form | 'other' {
  if (format === '%s' || format === '%J') return 'epoch'
  return formOf(String(format).replaceAll(/%(.)/g, (_, letter: string) => examples.get(letter) ?? 'x')) ?? 'other'
}

/** Whether an operand is a constant that matches. */
const hasWord = (draft: Draft, operands: readonly Operand[], word: RegExp): boolean =>
  operands.some((each) => draft.askConstant(each, (value) => word.test(String(value))))

/** Makes the time of a date function readable for SQLite. @returns the facts of a result with these forms. */
function readTime(draft: Draft, [time, ...modifiers]: readonly Operand[], forms?: Form | Form[]): Facts {
  if (time === undefined) return { ...factsOf(forms), isUtc: true }
  const hasUnit = hasWord(draft, modifiers, /^(?:unixepoch|auto|julianday)$/i)
  const facts = examine(time.facts)
  if (hasOnly(facts, 'milliseconds')) {
    if (hasUnit)
      draft.refuse(time, 'the columns time and expires count milliseconds; leave out the modifier, or divide by 1000')
    // SQLite takes a number for a Julian day, and rounds it to a millisecond.
    else draft.wrap(time, 'conversion', (text) => `(${text}) / 864e5 + 2440587.5`)
  } else if (facts.forms.has('milliseconds') && !hasUnit) draft.convert(time, 'argumentOfMilliseconds')
  else if (!suitsDateFunctions(facts)) draft.convert(time, 'argument')
  checkTime(draft, time, hasUnit)
  for (const each of modifiers) checkModifier(draft, each)
  const isUtc = hasWord(draft, modifiers, /^utc$/i) || !(lacksZone(facts) || hasWord(draft, modifiers, /^localtime$/i))
  return { ...factsOf(forms, facts.timeParameter), isUtc }
}

/**
 * SQLite answers null, and no error, for a time that it does not know. The query's own is refused. A stored one only warns,
 * because one writer's record must not stop a query.
 */
function checkTime(draft: Draft, time: Operand, hasUnit: boolean): void {
  // Empty text, like null, usually means that a filter is not in use.
  const isTime = (value: SqlValue): boolean =>
    value === null ||
    value === '' ||
    isSpelling(formOf(value) ?? '') ||
    draft.givesTime(value, hasUnit ? 'auto' : '+0 days')
  const { forms } = examine(time.facts)
  const isSuspect = (forms.has('number') && !hasUnit && !forms.has('milliseconds')) || forms.has('otherDate')
  const verdict = askGiven(draft, time, isTime)
  if (verdict === false || (verdict === undefined && isSuspect && isOfConstants(time)))
    draft.refuse(time, unreadableTime, (value) => !isTime(value))
  else if (verdict === undefined && isSuspect) draft.warnings.add('time-not-read')
}

function checkModifier(draft: Draft, modifier: Operand): void {
  const isModifier = (value: SqlValue): boolean => value === null || draft.givesTime(julianDayOf2000, value)
  const end =
    modifier.node.kind === 'call' && modifier.node.name === 'concat' ? modifier.parts?.at(-1)?.node : undefined
  // The unit of a computed modifier, as in `n || ' weeks'`.
  const unit = end?.kind === 'literal' && /^ [a-z]+$/i.test(String(end.value)) ? end.value : ' days'
  // A modifier such as `printf('+%d day', ?)` is known only once the query runs.
  if (!(askGiven(draft, modifier, isModifier) ?? (!isOfConstants(modifier) && isModifier(`1${unit}`))))
    draft.refuse(modifier, unreadableModifier, (value) => !isModifier(value))
}

const unreadableTime =
  "a date function of the query cannot read its time; pass a Date or text in ISO 8601, or give a number in seconds the modifier 'unixepoch'"
const unreadableModifier =
  "a date function of the query cannot read a modifier; use those of SQLite, such as '-7 days' for a week"

/** Whether the values that the query itself gives the operand pass a test. Undefined if that is not known. */
function askGiven(draft: Draft, operand: Operand, test: (value: SqlValue) => boolean): boolean | undefined {
  const { parameters, lookups, forms } = operand.facts
  // In `coalesce(due, ?)`, the parameter may be a stand-in that is meant to give null.
  const isStored = lookups.size > 0 || forms.has('date') || forms.has('milliseconds')
  const hasWrongParameter = () => !isStored && [...parameters].some((index) => !draft.ask(index, test))
  return draft.askJoined(operand, test) ?? (hasWrongParameter() ? false : undefined)
}

const isOfConstants = ({ node, parts }: Operand): boolean =>
  node.kind === 'literal' || node.kind === 'parameter' || (parts?.every(isOfConstants) ?? false)

/** Every modifier applies to this number, also those that name a unit. */
const julianDayOf2000 = 2_451_545

export const dateRules: Readonly<Record<string, Rule>> = {
  // A day has no zone, even if it is that of a time in UTC.
  date: (draft, operands) => ({ ...readTime(draft, operands, dayForm), isUtc: false }),
  datetime: (draft, operands) => {
    const fine = `${datetimeForm}.000` as const
    if (hasWord(draft, operands, /^subsec/i)) return readTime(draft, operands, fine)
    // A stored modifier could be `subsec` too, which one like `n || ' days'` cannot.
    const isOpen = operands
      .slice(1)
      .some(
        ({ node, facts }) =>
          node.kind === 'column' ||
          node.kind === 'query' ||
          facts.forms.has('field') ||
          (node.kind === 'call' && /subsec/i.test(draft.rewrite.written(node))),
      )
    return readTime(draft, operands, isOpen ? [datetimeForm, fine] : datetimeForm)
  },
  strftime: (draft, [format, ...operands]) => {
    const form = (format && draft.askConstant(format, formOfFormat)) ?? 'unseen'
    const forms: Form[] = form === 'other' ? ['unknown'] : form === isoForm ? [form, midnightForm] : [form]
    const facts = readTime(draft, operands, forms)
    return form === 'epoch' ? factsOf(form) : form === dayForm ? { ...facts, isUtc: false } : facts
  },
  time: (draft, operands) => {
    readTime(draft, operands)
    return factsOf('text')
  },
  timediff: (draft, operands) => {
    for (const each of operands) readTime(draft, [each])
    return factsOf('text')
  },
  'unixepoch julianday': (draft, operands) => {
    readTime(draft, operands)
    return factsOf('epoch')
  },
}
