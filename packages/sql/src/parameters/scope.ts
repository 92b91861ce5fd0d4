/** SQLite's rules for the names in a query (sqlite.org/lang_select.html). */
import { quoted } from '../query.ts'
import type { Operand } from './draft.ts'
import { factsOf, unite, type Facts } from './forms.ts'
import type { Use } from './join-keys.ts'
import { NotUnderstood, withoutCollation, type Expression } from './syntax.ts'

export interface Column {
  readonly name: string
  facts: Facts
  table?: string | undefined
  readonly use?: Use | undefined
  /** No `*` includes it. */
  readonly isHidden?: boolean
  /** Its subquery converts values to compute it. */
  readonly isConverted?: boolean | undefined
  /** `using` has joined it to an earlier column, which stands for both. */
  isJoined?: boolean
  /** In that earlier column: what the name means without a table. */
  shared?: Column
  /** The expression of a shared column in a full join. */
  readonly sql?: string
}

export interface Output extends Column {
  readonly isAlias?: boolean
  /** Undefined for the columns of a `*`. */
  readonly operand?: Operand
  /** Another clause of its select can refer to the result. */
  readonly isShared?: boolean
}

export interface Scope {
  readonly commonTables: ReadonlyMap<string, (reader: Scope) => readonly Column[]>
  readonly columns: readonly Column[]
  readonly aliases: readonly Output[]
  readonly outer?: Scope
}

export const outermost: Scope = { commonTables: new Map(), columns: [], aliases: [] }

export const sqlOf = ({ sql, use, name }: Column): string => sql ?? `${quoted(use!.name)}.${quoted(name)}`

/** @throws NotUnderstood */
export function resolve(table: string | undefined, name: string, innermost: Scope): Output {
  // SQLite also sees the tables inside a join that has an alias.
  const isOfTable = (each: Column): boolean => table === undefined || each.table === table || each.use?.name === table
  const matches = (each: Column): boolean => each.name === name && isOfTable(each)
  const isRowid = ['rowid', 'oid', '_rowid_', 'docid'].includes(name)
  for (let scope: Scope | undefined = innermost; scope !== undefined; scope = scope.outer) {
    const found = scope.columns.find(matches) ?? scope.aliases.find(matches)
    if (found !== undefined) return found
    const uses = isRowid ? [...new Set(scope.columns.filter(isOfTable).map(({ use }) => use!))] : []
    if (table !== undefined && uses.length === 1) return { name, facts: factsOf('number'), use: uses[0] }
    for (const use of uses) use.isPinned = true
  }
  if (isRowid) return { name, facts: factsOf('number') }
  if (['true', 'false'].includes(name)) return { name, facts: factsOf() }
  // The repeated names of a join in parentheses are numbered too.
  const candidates = innermost.columns.filter((each) => each.name === name.replace(/:\d+$/, ''))
  for (const each of candidates) each.use?.read.add(each.name)
  if (candidates.length > 0) return { name, facts: unite(candidates.map(({ facts }) => facts)) }
  throw new NotUnderstood(name)
}

/** The column `id`, if the name means the `rowid` of one of these tables. */
export function idOfRowid(
  table: string | undefined,
  name: string,
  innermost: Scope,
  tables: ReadonlySet<Use>,
): Column | undefined {
  if (!['rowid', 'oid', '_rowid_'].includes(name)) return undefined
  for (let scope: Scope | undefined = innermost; scope !== undefined; scope = scope.outer) {
    const columns = scope.columns.filter((each) => table === undefined || each.table === table)
    if (columns.some((each) => each.name === name)) return undefined
    if (columns.length > 0) return columns.find((each) => each.name === 'id' && tables.has(each.use!))
  }
  return undefined
}

/** SQLite numbers the repeated names of a subquery, as in `id:1`. */
export function distinctNames(columns: readonly Column[]): Column[] {
  const taken = new Set<string>()
  return columns.map((each) => {
    let { name } = each
    for (let count = 1; taken.has(name); count++) name = `${name.replace(/:\d+$/, '')}:${count}`
    taken.add(name)
    return { ...each, name }
  })
}

/**
 * The index of the result that a key of `order by` means by its number or name, or -1.
 * @param textOf - with it, a key also means a result whose expression it repeats.
 */
export function indexOfKey(
  written: Expression,
  outputs: readonly Output[],
  textOf?: (node: Expression) => string,
): number {
  const key = withoutCollation(written)
  if (key.kind === 'literal' && Number.isInteger(key.value)) return (key.value as number) - 1
  const named = outputs.findIndex(
    ({ name, isAlias = true }) => isAlias && key.kind === 'column' && key.table === undefined && key.name === name,
  )
  if (named !== -1 || textOf === undefined) return named
  const areSame = (a: Expression, b: Expression): boolean => {
    if (a.kind === 'column' && b.kind === 'column')
      return a.name === b.name && (a.table ?? b.table) === (b.table ?? a.table)
    if (a.kind !== 'call' || b.kind !== 'call' || !['json_extract', 'json'].includes(a.name))
      return textOf(a) === textOf(b) && !textOf(a).includes('?')
    return (
      a.name === b.name &&
      a.operands.length === b.operands.length &&
      a.operands.every((each, i) => areSame(each, b.operands[i]!))
    )
  }
  return outputs.findIndex(({ operand, name, table }) =>
    operand
      ? areSame(key, withoutCollation(operand.node))
      : key.kind === 'column' && key.name === name && key.table === table,
  )
}
