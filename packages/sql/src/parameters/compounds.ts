/**
 * `distinct`, `union`, `intersect` and `except` compare the values that they return, and a compound is sorted only by its results.
 * Where those are times in several spellings, an enclosing select groups and sorts them by their keys instead.
 */
import { quoted } from '../query.ts'
import { sortKeyOf, warnIfMixed } from './comparisons.ts'
import { convertedSql } from './conversions.ts'
import type { Draft } from './draft.ts'
import type { Facts } from './forms.ts'
import { numberedNames, renamed } from './rewrite.ts'
import { withoutCollation, type Query } from './syntax.ts'

/** Which groups of equal rows an operator keeps. With one `min`, SQLite takes the other results from the row of that minimum. */
const conditions = { union: 'min(side) >= 0', intersect: 'min(side) = 0 and sum(side) > 0', except: 'sum(side) = 0' }

/**
 * @param sorted - for each key of `order by`, the index of the result that it means, or -1.
 * @param how.isRecursive - SQLite allows no select around the recursive part of a common table.
 * @param how.isEndless - only a limit may end the rows, so no select can group them.
 * @returns whether it has rewritten the query, including its `order by`.
 */
export function compareRows(
  draft: Draft,
  { arms, order = [] }: Query,
  columns: readonly { readonly name: string; readonly facts: Facts }[],
  sorted: readonly number[],
  { isRecursive, isEndless }: { readonly isRecursive: boolean; readonly isEndless: boolean },
): boolean {
  const { rewrite } = draft
  const isGrouped = arms.some(({ operator, selects }) => operator !== 'union all' || selects[0]!.distinct)
  const isSorted = (i: number): boolean => arms.length > 1 && (sorted.includes(i) || sorted.includes(-1))
  if (isRecursive || isEndless || sorted.includes(-1)) {
    for (const [i, { facts }] of columns.entries())
      if (isSorted(i) || (isGrouped && !isRecursive)) warnIfMixed(draft, facts)
    return false
  }
  const names = numberedNames(columns.length)
  const keyOf = (i: number, isOrdered: boolean): string => {
    const { facts } = columns[i]!
    return convertedSql(names[i]!, sortKeyOf(draft, facts, isOrdered), facts.collation)
  }
  const keys = names.map((name, i) => (isGrouped ? keyOf(i, false) : name)).join()
  const hasKeys = keys !== names.join()
  if (!hasKeys && names.every((name, i) => !isSorted(i) || keyOf(i, true) === name)) return false

  const groups = (rows: string, rest: string): string => `select ${names.join()} from ${rows} group by ${keys} ${rest}`
  const armWithKeys = (text: string, isDistinct = false): string =>
    isDistinct
      ? `select * from (${groups(renamed(text, names, '*, row_number() over () n'), 'order by min(n)')})`
      : text
  const withKeys = (): string =>
    arms
      .map((arm) => armWithKeys(rewrite.render(arm, 'compound'), arm.selects[0]!.distinct !== undefined))
      .reduce((left, right, i) => {
        const { operator } = arms[i]!
        // The last of several unions removes all repetitions.
        if (operator === 'union all' || (operator === 'union' && arms[i + 1]?.operator === 'union'))
          return `${left} union all ${right}`
        const sides = `select 0, * from (${left}) union all select 1, * from (${right})`
        return groups(renamed(sides, ['side', ...names]), `having ${conditions[operator]}`)
      })
  const results = columns.map(({ name }, i) => `${names[i]} as ${quoted(name)}`).join()
  rewrite.edit(
    { start: arms[0]!.start, end: arms.at(-1)!.end },
    'compound',
    (text) => ` select ${results} from ${renamed(hasKeys ? withKeys() : text, names)} `,
  )
  for (const [i, key] of order.entries()) {
    const text = ` ${keyOf(sorted[i]!, true)} `
    rewrite.edit(withoutCollation(key), 'key', () => text)
  }
  return true
}
