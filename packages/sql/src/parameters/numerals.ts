/**
 * Compares the numeric text of an undeclared field or of a function with a number as a number
 * (docs/reference/sql.md#undeclared-fields). SQLite alone puts every text above every number, so `'80' > 1000` would hold.
 *
 * Invariant: a field without such text stays bare, so that its index serves. Equality and sorting keep SQLite's meaning.
 */
import { isNumber } from './conversions.ts'
import type { Draft, Operand } from './draft.ts'
import { examine } from './forms.ts'

/** The first operand is greater or less than each other one. */
export function convertNumerals(draft: Draft, [first, ...others]: readonly Operand[]): void {
  const hasNumbers = (each: Operand): boolean =>
    draft.askConstant(each, isNumber) ??
    (['number', 'zero', 'milliseconds', 'epoch', 'boolean'] as const).some((form) =>
      examine(each.facts).forms.has(form),
    )
  const converted = new Set<Operand>()
  const pairs = others.flatMap((each) => [[first!, each] as const, [each, first!] as const])
  // A side that is converted has numbers from then on, so the pairs are judged twice.
  for (const [field, other] of [...pairs, ...pairs]) {
    const { isComputedText = false, lookups } = field.facts
    if (!(isComputedText || field.facts.forms.has('field')) || !(converted.has(other) || hasNumbers(other))) continue
    const { forms } = examine(field.facts)
    const isKnown = lookups.size > 0 && !forms.has('unseen') && !(isComputedText && forms.has('built'))
    if (isKnown && !forms.has('numeral')) continue
    converted.add(field)
    if (forms.has('numeral') && hasNumbers(field) && other.facts.parameters.size > 0)
      for (const key of field.facts.lookups.keys()) draft.paged.add(key)
  }
  for (const each of converted) draft.convert(each, 'number', 'number')
}

/**
 * `order by` puts `'80'` after 1000, so the page that follows 1000 would lack it. Call this for a query with a `limit`.
 * @throws TypeError
 */
export function checkPages({ paged, sorted }: Draft): void {
  if (paged.isDisjointFrom(sorted)) return
  throw new TypeError(
    'the query pages by a field that has both numbers and numeric text, which sort apart; declare it as a column, or use cast(… as real)',
  )
}
