/**
 * Decides which values are converted where a query compares or sorts them (docs/reference/sql.md#times).
 *
 * Invariant: wherever times meet, all sides have one form that sorts by time, or one side is a column of text, or the query warns
 * or is refused. The stored side stays bare where it can, so that its index serves.
 */
import { isBytes } from '@cipherlog/value/realm'
import { beginsAsTime, isBound, type Conversion } from './conversions.ts'
import type { Draft, Operand } from './draft.ts'
import {
  examine,
  factsOf,
  hasOnly,
  hasTimes,
  hasStoredOffsets,
  isSpelledAsCell,
  lacksZone,
  mayBeFine,
  mayHaveTimes,
  sortsByTime,
  spellingOf,
  unite,
  type Facts,
} from './forms.ts'
import { convertNumerals } from './numerals.ts'
import {
  checkLookalikes,
  checkNumbers,
  checkParameters,
  hasZone,
  refuseNumbersAmongTimes,
  useAsText,
} from './refusals.ts'

export const factsOfAll = (operands: readonly Pick<Operand, 'facts'>[]): Facts =>
  unite(operands.map(({ facts }) => facts))

/** The first operand is compared with each other one. None is a result, so each can be converted. */
export function compare(draft: Draft, written: readonly Operand[], isOrdered: boolean): void {
  const all = factsOfAll(written)
  checkParameters(draft, written, isOrdered)
  convertOthers(draft, written, all)
  const meetsColumn = all.forms.has('milliseconds') || (all.forms.has('date') && all.timeParameter !== undefined)
  if (!meetsColumn && written.some(({ facts }) => hasOnly(facts, 'text'))) return useAsText(draft, all)
  if (isOrdered) convertNumerals(draft, written)
  if (isOrdered) refuseNumbersAmongTimes(draft, written)
  checkLookalikes(draft, written, isOrdered)
  // Text that only begins as a time does is a bound or the cursor of a page, and must meet the keys that `order by` uses.
  const isAmongTimes = (each: Operand): boolean | undefined =>
    each.node.kind === 'call'
      ? all.forms.has('milliseconds') && hasOnly(each.facts, 'unknown') && each.facts.lookups.size === 0
      : draft.askConstant(each, each.node.kind === 'parameter' ? beginsAsTime : isBound)
  const given = written.map((each) => (isOrdered && isAmongTimes(each) ? { ...each, facts: factsOf('built') } : each))
  if (!hasTimes(all) && given.filter(({ facts }) => mayBeAboutTimes(facts)).length < 2) return
  const times = given
    .map((each) => ({ ...each, facts: examine(each.facts), hasOffsets: hasStoredOffsets(each.facts) }))
    .filter(({ facts }) => mayHaveTimes(facts))
  const found = examine(all)
  if (found.forms.has('otherDate') && (hasTimes(found) || found.forms.has('milliseconds')))
    draft.warnings.add('time-not-compared')
  const conversionOf = all.forms.has('milliseconds')
    ? () => 'milliseconds' as const
    : times[0]?.node === written[0]!.node
      ? commonForm(draft, times)
      : undefined
  if (conversionOf !== undefined) for (const each of times) convertKey(draft, each, conversionOf(each.facts))
  checkNumbers(draft, written, isOrdered)
}

/** The key by which the values of one expression are sorted or grouped. Undefined if they are their own key. */
export function sortKeyOf(draft: Draft, written: Facts, isOrdered: boolean): Conversion | undefined {
  // Two names stay two, even if they spell the same time.
  if (isOrdered ? hasOnly(written, 'text') : hasText(written)) return undefined
  if (isOrdered) for (const key of written.lookups.keys()) draft.sorted.add(key)
  const facts = examine(written)
  if (facts.forms.has('milliseconds')) return mayHaveTimes(facts) ? 'milliseconds' : undefined
  if (isOrdered && hasTimes(facts) && (facts.forms.has('number') || facts.forms.has('otherDate')))
    draft.warnings.add('time-not-compared')
  if (!needsKey(facts)) return undefined
  return facts.forms.has('date') && mayBeFine(facts) ? 'date' : 'instant'
}

/** The values of one expression are only compared with each other, as in `order by`. */
export function sort(draft: Draft, operand: Operand, isOrdered: boolean): void {
  draft.convert(operand, sortKeyOf(draft, operand.facts, isOrdered))
}

/** SQLite compares these values where nothing can convert them. */
export function warnIfMixed(draft: Draft, facts: Facts): void {
  if (sortKeyOf(draft, facts, false) !== undefined && hasTimes(examine(facts))) draft.warnings.add('time-not-compared')
}

/** One of the operands becomes the result, so only a parameter itself is converted, to the form of a column beside it. */
export function choose(draft: Draft, operands: readonly (Operand | Pick<Operand, 'facts'>)[]): Facts {
  const { forms } = factsOfAll(operands)
  const form = (['milliseconds', 'date'] as const).find((each) => forms.has(each))
  const converted = operands.map((each): Facts => {
    if (form === undefined || !('node' in each) || each.node.kind !== 'parameter') return each.facts
    if (!draft.ask(each.node.index, hasZone)) return each.facts
    draft.convert(each, form, 'choice')
    return factsOf(form, each.node.index)
  })
  return unite(converted)
}

export const hasText = ({ forms }: Facts): boolean =>
  forms.has('text') && !forms.has('date') && !forms.has('milliseconds')

const needsKey = (facts: Facts): boolean => (hasTimes(facts) || facts.forms.has('unseen')) && !sortsByTime(facts)

const mayBeAboutTimes = (facts: Facts): boolean =>
  mayHaveTimes(facts) || facts.lookups.size > 0 || facts.forms.has('milliseconds') || facts.forms.has('epoch')

/** @returns the conversion of each side, or undefined if none needs one. */
function commonForm(
  draft: Draft,
  times: readonly (Operand & { readonly hasOffsets: boolean })[],
): ((side: Facts) => Conversion | undefined) | undefined {
  const all = factsOfAll(times)
  if (times.length < 2 || !needsKey(all)) return undefined
  const others = times.filter(({ hasOffsets }) => !hasOffsets)
  if (others.length < times.length && others.some(({ facts }) => lacksZone(facts))) {
    draft.warnings.add('time-without-zone')
    // As text, a day is the local day of each value, and programs rely on that.
    if (all.timeParameter === undefined && others.every(({ facts }) => lacksZone(facts))) return undefined
  }
  const isCut = all.forms.has('date') && mayBeFine(all)
  const spelling = spellingOf(times.reduce((a, b) => (staysBareBefore(b, a) ? b : a)).facts)
  if (spelling !== undefined && !isCut) return (side) => (spellingOf(side) === spelling ? undefined : spelling)
  return (side) => (isSpelledAsCell(side) ? undefined : isCut && mayBeFine(side) ? 'date' : 'instant')

  /** SQLite looks rows up where an index is, and otherwise usually in the relation that the query names later. */
  function staysBareBefore(a: Operand, b: Operand): boolean {
    const rankOf = ({ facts: { sources, source = sources?.[0] }, node }: Operand): number =>
      source === undefined ? Number(!isConstant(node)) : 2 + Number(draft.indexes.has(source))
    return (rankOf(a) - rankOf(b) || (a.uses[0]?.rank ?? 0) - (b.uses[0]?.rank ?? 0)) > 0
  }
}

const isConstant = ({ kind }: Operand['node']): boolean => kind === 'literal' || kind === 'parameter'

/** In `max(a.starts, b.starts)`, each relation can convert its own values before the join. */
function convertKey(draft: Draft, operand: Operand, conversion: Conversion | undefined): void {
  const { choices, uses, node } = operand
  if (conversion === undefined) return
  if (uses.length < 2 || choices === undefined || choices.some((each) => each.node.kind === 'query'))
    return draft.convert(operand, conversion)
  draft.rewrite.clear(node)
  for (const each of choices) convertKey(draft, each, conversion)
}

/** The affinity of a column already converts the parameters of the remaining types. */
function convertOthers(draft: Draft, operands: readonly Operand[], { forms }: Facts): void {
  const type = (['bytes', 'boolean'] as const).find((each) => forms.has(each))
  if (type === undefined && !forms.has('field')) return
  const applies = type === undefined ? isBytes : (value: unknown) => typeof value === 'string'
  for (const each of operands)
    if ([...each.facts.parameters].some((index) => draft.ask(index, applies))) draft.convert(each, type ?? 'hex')
}
