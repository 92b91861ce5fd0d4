/** SQLite's date functions (sqlite.org/lang_datefunc.html): the forms of their results, and the times that they cannot read. */
import type { SqlValue } from '../sql-view.ts'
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
  if (!isReadable(draft, { ...time, facts }, modifiers, hasUnit)) draft.warnings.add('time-not-read')
  const isUtc = hasWord(draft, modifiers, /^utc$/i) || !(lacksZone(facts) || hasWord(draft, modifiers, /^localtime$/i))
  return { ...factsOf(forms, facts.timeParameter), isUtc }
}

/** SQLite answers null, and no error, for a time or a modifier that it does not know. */
function isReadable(draft: Draft, time: Operand, modifiers: readonly Operand[], hasUnit: boolean): boolean {
  // Empty text, like null, usually means that a filter is not in use.
  const isTime = (value: SqlValue): boolean =>
    value === null ||
    value === '' ||
    isSpelling(formOf(value) ?? '') ||
    draft.givesTime(value, hasUnit ? 'auto' : '+0 days')
  const isModifier = (value: SqlValue): boolean => value === null || draft.givesTime(julianDayOf2000, value)
  const isKnown = (modifier: Operand): boolean => {
    const end =
      modifier.node.kind === 'call' && modifier.node.name === 'concat' ? modifier.parts?.at(-1)?.node : undefined
    // The unit of a computed modifier, as in `n || ' weeks'`.
    if (end?.kind === 'literal' && /^ [a-z]+$/i.test(String(end.value))) return isModifier(`1${end.value}`)
    return draft.askConstant(modifier, isModifier) ?? true
  }
  const { forms } = time.facts
  const lacksUnit = forms.has('number') && !hasUnit && !forms.has('milliseconds')
  return (draft.askConstant(time, isTime) ?? !(lacksUnit || forms.has('otherDate'))) && modifiers.every(isKnown)
}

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
