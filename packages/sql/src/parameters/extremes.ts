/**
 * SQLite finds a lone `min` or `max` in an index, and takes the other columns from the row that has it. So the extreme of mixed
 * spellings can come from the twin of an index, and still keep its spelling.
 */
import { sortKeyOf } from './comparisons.ts'
import type { Draft, Operand } from './draft.ts'
import type { From } from './join-keys.ts'
import type { Output } from './scope.ts'
import type { Call } from './syntax.ts'

const withParts = (operand: Operand): Operand[] => [operand, ...(operand.parts ?? []).flatMap(withParts)]

/** @param outputs - those of a select without groups, which has no aggregates elsewhere. */
export function keepIndexOfExtreme(draft: Draft, outputs: readonly Output[], from: From): void {
  const all = outputs.flatMap(({ operand }) => (operand ? withParts(operand) : []))
  // A subquery can hold an aggregate of this select.
  if (all.some(({ node }) => node.kind === 'query' || (node.kind === 'call' && node.isWindow))) return
  const [extreme, other] = all.filter(
    ({ node }) => node.kind === 'call' && ['min', 'max'].includes(node.name) && node.operands.length === 1,
  )
  if (extreme === undefined || other !== undefined || extreme.parts!.length > 1) return
  // With `distinct`, SQLite also takes the other columns from a row whose value it skips.
  if ((extreme.node as Call).isDistinct) return
  const value = extreme.parts![0]!
  const { facts, node } = value
  // The aggregate of an outer column belongs to the outer select.
  if (value.uses[0]?.from !== from) return
  if (!facts.source || !draft.indexes.has(facts.source) || sortKeyOf(draft, facts, true) !== 'instant') return
  draft.convert(value, 'instant')
  const { rewrite } = draft
  rewrite.edit(extreme.node, 'call', (text) => ` iif(${text} is null, null, ${rewrite.render(node, 'conversion')}) `)
}
