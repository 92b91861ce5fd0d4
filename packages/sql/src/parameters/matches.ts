/** Passes each FTS5 query for an index of the option `search` through the SQL function `_both_forms` (both-forms.ts). */
import { quoted } from '../query.ts'
import type { Draft, Operand } from './draft.ts'

/** @param column - the number of the only column to search. */
export function searchBothForms(draft: Draft, query: Operand, column = 'null'): void {
  draft.wrap(query, 'choice', (text) => ` _both_forms(${column}, cast(${text} as text)) `)
}

/** Examines `match` or `=`. `c0 match` becomes a match of the whole index with a column filter, which can name `f0` too. */
export function matchBothForms(
  draft: Draft,
  operator: string,
  [{ node, uses, parts }, query]: readonly [Operand, Operand],
): void {
  const [use] = uses
  // The operand can be the alias of a result.
  const column = parts?.[0]?.node ?? node
  if (node.kind !== 'column' || column.kind !== 'column' || use?.searchIndex === undefined) return
  const { name, searchIndex } = use
  if (column.name === searchIndex) return searchBothForms(draft, query)
  if (operator !== 'match' || !/^c\d+$/.test(column.name)) return
  draft.rewrite.edit(node, 'name', () => ` ${quoted(name)}.${quoted(searchIndex)} `)
  searchBothForms(draft, query, column.name.slice(1))
}
