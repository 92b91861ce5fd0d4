/**
 * Moves conversions out of joins. SQLite would run one for each pair of rows, so a relation becomes a subquery with a further
 * column for each converted expression. That subquery has no indexes, so a relation stays as it is where an index limits the pairs.
 * The query then remembers the results of its conversions instead.
 */
import { quoted } from '../query.ts'
import type { Draft, Operand } from './draft.ts'
import { examine } from './forms.ts'
import { isPure, isStrict } from './functions.ts'
import type { Span } from './syntax.ts'

/** One table, view or subquery in a `from`. */
export interface Use {
  /** A subquery without an alias gets a name. */
  readonly name: string
  /** The relation with its alias. */
  readonly span: Span
  /** Higher for the relations that SQLite meets later. */
  readonly rank: number
  /** The columns that the query reads. */
  readonly read: Set<string>
  readonly from: From
  /** The name of the table, if it is an index of the option `search`. */
  readonly searchIndex?: string | undefined
  /** No subquery can replace it, for example because the query names its rowid. */
  isPinned: boolean
}

export interface From {
  readonly uses: Use[]
  where?: Operand | undefined
  /** The rewritten select names the relation of each column, and lists the columns of each `*`. */
  isSpelledOut: boolean
}

interface Comparison {
  readonly operands: readonly Operand[]
  readonly isLookup: boolean
}

export const usesOf = (operands: readonly Operand[]): Use[] => [...new Set(operands.flatMap(({ uses }) => uses))]

export const hasConversion = (sql: string): boolean => / _(?:converted|nullif)\(/.test(sql)

export class JoinKeys {
  /** The relations that stay as they are only because SQLite should look their rows up in the twin of an index. */
  readonly leftToTwins = new Set<Use>()
  readonly #draft: Draft
  readonly #reliesOnTwins: boolean
  /** By their first operand, so that the last visit of a recursive table decides. */
  readonly #comparisons = new Map<object, Comparison>()

  constructor(draft: Draft, reliesOnTwins: boolean) {
    this.#reliesOnTwins = reliesOnTwins
    this.#draft = draft
  }

  note(operands: readonly Operand[], isLookup: boolean): void {
    this.#comparisons.set(operands[0]!.node, { operands, isLookup })
  }

  /** Whether SQLite may still ask for the conversion of one value many times. */
  get hasJoins(): boolean {
    return [...this.#comparisons.values()].some(({ operands }) => {
      const uses = usesOf(operands)
      return uses.length > 1 || uses.some(({ from }) => from.uses.length > 1)
    })
  }

  /** Call it when all conversions are known. */
  move(): void {
    const { rewrite } = this.#draft
    const comparisons = [...this.#comparisons.values()]
    const joins = comparisons.filter(({ operands }) => usesOf(operands).length > 1)
    const found = comparisons.flatMap(({ operands }) => {
      const uses = usesOf(operands)
      if (joins.length === 0 && uses.every(({ from }) => from.uses.length === 1)) return []
      return operands.flatMap((each) => this.#convertedIn(each)).map((key) => ({ key, use: key.uses[0], uses }))
    })
    const widened = new Set<Use>()
    const singles = usesOf(
      comparisons.flatMap(({ operands, isLookup }) =>
        isLookup && usesOf(operands).length === 1 ? operands.filter(isUnique) : [],
      ),
    )
    for (const { key, use, uses } of found) {
      if (use === undefined) continue
      const own = joins.filter(({ operands }) => usesOf(operands).includes(use))
      const isBesideSingle = uses.length === 2 && uses.some((each) => singles.includes(each))
      if (isBesideSingle || singles.includes(use) || !this.#isRepeated(use, uses, own)) continue
      const isLast = uses.every(({ rank }) => rank <= use.rank)
      if (this.#reliesOnTwins && isLast && this.#isFoundInTwin(key, own)) this.leftToTwins.add(use)
      else widened.add(use)
    }
    const textOf = (operand: Operand): string => {
      this.#replaceAliases(operand)
      return rewrite.render(operand.node, 'key')
    }
    for (const use of widened) {
      const keys = found.filter((each) => each.use === use).map(({ key }) => [key, textOf(key)] as const)
      const filters = filtersOf(use, use.from.where).map(textOf)
      this.#widen(
        use,
        keys,
        filters.filter((text) => !hasRefusal(text)),
      )
      this.leftToTwins.delete(use)
    }
    // In the condition of an outer join, SQLite computes even a constant for each pair, unless it is a subquery.
    for (const { key, use } of found) if (use === undefined) rewrite.edit(key.node, 'key', (text) => `(select ${text})`)
  }

  /** The largest parts of an operand that have a conversion, and that one relation could compute. */
  #convertedIn(operand: Operand): Operand[] {
    const { node, uses, parts = [] } = operand
    const text = this.#draft.rewrite.render(node, 'key')
    if (!hasConversion(text) && !somePart(operand, (each) => each.isConverted === true)) return []
    if (uses.length <= 1 && !hasRefusal(text) && !somePart(operand, isFixed)) return [operand]
    return parts.flatMap((each) => this.#convertedIn(each))
  }

  /**
   * Whether SQLite may compute a key many times for one row, and a subquery in place of the relation would lose no lookup.
   * @param uses - the relations of the key's comparison.
   * @param own - the comparisons that join the relation to others.
   */
  #isRepeated(use: Use, uses: readonly Use[], own: readonly Comparison[]): boolean {
    const partners = uses.filter((each) => each !== use)
    const isIndexed = (operand: Operand): boolean =>
      operand.facts.source !== undefined && this.#draft.indexes.has(operand.facts.source)
    const isBare = (operand: Operand): boolean =>
      operand.facts.source?.sql === '"id"' || (isIndexed(operand) && this.#convertedIn(operand).length === 0)
    // SQLite gives a subquery an index of its own only for the equality of a column.
    const others = own.filter(({ operands, isLookup }) =>
      operands.every(({ node, uses }) => !isLookup || operands.length > 2 || node.kind !== 'column' || uses[0] !== use),
    )
    if (narrows(use, others, isBare)) return false
    const ties = own.filter(({ isLookup }) => isLookup).map(({ operands }) => operands)
    const limits = ties.filter((tie) => tie.some((each) => isUnique(each) || isBare(each)))
    const isLimited = (other: Use): boolean =>
      limits.some((tie) => usesOf(tie).includes(other)) || (other.rank > use.rank && narrows(other, own, isBare))
    if (partners.length > 0) return !partners.every(isLimited)
    return (
      !ties.flat().some((each) => isUnique(each) || isIndexed(each)) && (own.length > 0 || use.from.uses.length > 1)
    )
  }

  /** Whether a twin has the key, or narrows the key's relation from both sides. */
  #isFoundInTwin(key: Operand, own: readonly Comparison[]): boolean {
    const hasTwin = ({ facts: { source } }: Operand): boolean =>
      source !== undefined && this.#draft.indexes.hasTwin(source)
    return hasTwin(key) || narrows(key.uses[0]!, own, hasTwin)
  }

  #replaceAliases({ node, parts = [] }: Operand): void {
    const { rewrite } = this.#draft
    if (node.kind === 'column' && parts[0])
      rewrite.edit(node, 'name', () => `(${rewrite.render(parts[0]!.node, 'key')})`)
    for (const each of parts) this.#replaceAliases(each)
  }

  #widen(use: Use, keys: readonly (readonly [Operand, string])[], filters: readonly string[]): void {
    const { rewrite } = this.#draft
    const name = quoted(use.name)
    const added = [...new Set(['1', ...keys.map(([, text]) => text)])]
    const columnOf = (text: string): string => `"_key ${use.rank} ${added.indexOf(text)}"`
    for (const [key, text] of keys) {
      const column = ` ${name}.${columnOf(text)} `
      rewrite.edit(key.node, 'key', () =>
        hasDefault(key) ? ` iif(${name}.${columnOf('1')}, ${column}, ${text}) ` : column,
      )
    }
    use.from.isSpelledOut = true
    const results = [...[...use.read].map(quoted), ...added.map((text) => `${text} as ${columnOf(text)}`)]
    // SQLite may merge any other subquery into the join, or run it again for each outer row.
    rewrite.edit(use.span, 'relation', (relation) => {
      const rows = `select ${results.join()} from ${relation} where ${['1', ...filters].join(' and ')}`
      return ` (with "_keyed rows" as materialized (${rows}) select * from "_keyed rows") ${name} `
    })
  }
}

const isUnique = ({ facts }: Operand): boolean => ['"id"', '"name"'].includes(facts.source?.sql ?? '')

/** Whether comparisons bound an indexed expression of a relation from both sides. With one bound, half of the pairs remain. */
function narrows(use: Use, comparisons: readonly Comparison[], isIndexed: (operand: Operand) => boolean): boolean {
  const bounded = comparisons.flatMap(({ operands, isLookup }) =>
    operands
      .filter((each) => each.uses[0] === use && isIndexed(each))
      .flatMap(({ facts: { source } }) => (isLookup || operands.length > 2 ? [source!.sql, source!.sql] : source!.sql)),
  )
  return new Set(bounded).size < bounded.length
}

const hasRefusal = (sql: string): boolean => sql.includes(' _checked(')

/** Where an outer join has no row, an expression such as `coalesce` still has a value. */
const hasDefault = (operand: Operand): boolean =>
  somePart(operand, ({ node }) => node.kind === 'call' && !isStrict(node))

/**
 * The parts of `where` that a relation can apply before the join, with its indexes. Each is false for a missing row, so that also
 * holds in an outer join.
 */
function filtersOf(use: Use, condition: Operand | undefined): Operand[] {
  if (condition?.node.kind !== 'call') return []
  const { node, uses, parts = [] } = condition
  if (node.word === 'and') return parts.flatMap((each) => filtersOf(use, each))
  const isOwn = uses.length === 1 && uses[0] === use && !somePart(condition, isFixed)
  return isOwn && /^[<=>]+$/.test(node.word ?? '') && !parts.some(hasDefault) ? [condition] : []
}

const somePart = (operand: Operand, holds: (part: Operand) => boolean): boolean =>
  holds(operand) || (operand.parts ?? []).some((each) => somePart(each, holds))

/** Whether a part must be computed where it stands. */
function isFixed({ node, uses, parts, facts }: Operand): boolean {
  if (node.kind === 'column') return parts === undefined && (uses.length === 0 || uses[0]!.isPinned)
  if (node.kind !== 'call') return node.kind === 'query'
  // An expression that fails on some rows must not run on those that the query leaves out.
  return (
    !isPure(node) ||
    (node.name === 'json_extract' && facts.source?.isStrict === true && examine(facts).forms.has('unseen'))
  )
}
