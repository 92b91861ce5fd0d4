/**
 * Follows the values of a query through its aliases, subqueries, common tables and views, with SQLite's rules for names
 * (docs/internals/sql-parameters.md).
 *
 * Invariant: every construct in which SQLite compares values is reported to {@link Comparisons}.
 */
import { isBytes } from '../../model/realm.ts'
import type { Catalog } from '../catalog.ts'
import { columnTypes } from '../column-types.ts'
import type { CheckedQuery } from '../query.ts'
import type { SqlValue } from '../sql-view.ts'
import { Comparisons, type Operand, type Origin } from './comparisons.ts'
import { refusal } from './conversions.ts'
import { factsOf, factsOfParameter, formOf, unite, type Facts } from './forms.ts'
import { resultOf } from './functions.ts'
import { parse } from './parser.ts'
import {
  NotUnderstood,
  type Call,
  type CommonTable,
  type Expression,
  type Join,
  type Query,
  type Select,
} from './syntax.ts'
import type { Trial } from './trial.ts'

export interface PlannedQuery {
  readonly text: string
  readonly values: readonly SqlValue[]
  readonly trial: Trial
  /** The tables that the query reads, in lower case. Undefined if they are not known. */
  readonly tables: ReadonlySet<string> | undefined
}

interface Column {
  readonly name: string
  facts: Facts
  origins: readonly Origin[]
  table?: string | undefined
  /** No `*` includes it. */
  readonly isHidden?: boolean
  /** `using` has joined it to an earlier column, which stands for both. */
  isJoined?: boolean
}

interface Output extends Column {
  readonly isAlias?: boolean
  /** Set if nothing else in its select can refer to the result. */
  readonly node?: Expression | undefined
}

interface Scope {
  readonly commonTables: ReadonlyMap<string, () => readonly Column[]>
  readonly columns: readonly Column[]
  readonly aliases: readonly Column[]
  readonly outer?: Scope
}

/** The parts of a `from` that can name any of its columns, and so wait until all are known. */
interface Pending {
  readonly steps: ((scope: Scope) => void)[]
  readonly conditions: Expression[]
}

const outermost: Scope = { commonTables: new Map(), columns: [], aliases: [] }

/** Call it only for a statement that SQLite has compiled. @throws TypeError if a parameter cannot be compared rightly. */
export function planQuery(query: CheckedQuery, catalog: Catalog): PlannedQuery {
  const flow = new Flow(query, catalog)
  try {
    flow.query(parse(query.text), outermost)
  } catch (error) {
    if (!(error instanceof NotUnderstood)) throw error
    const parameter = query.values.findIndex((value) => mayNeedConversion(value, query))
    if (parameter === -1) return { ...flow.comparisons.apply(), tables: undefined }
    throw refusal(
      parameter,
      `may need a conversion, and the view cannot tell what it is compared with; reword the query near ${error.message}`,
    )
  }
  return { ...flow.comparisons.apply(), tables: flow.tables }
}

function mayNeedConversion(value: SqlValue, { text, columns }: CheckedQuery): boolean {
  if (typeof value !== 'string') return isBytes(value) && /->>|_extract/i.test(text)
  if (factsOfParameter(value, 0).timeParameter !== undefined) return true
  return [...columns.values()]
    .flat()
    .some(({ type }) => (type === 'bytes' || type === 'boolean') && columnTypes[type].cellOf(value) !== undefined)
}

class Flow {
  readonly comparisons: Comparisons
  readonly tables = new Set<string>()
  readonly #query: CheckedQuery
  readonly #catalog: Catalog

  constructor(query: CheckedQuery, catalog: Catalog) {
    this.comparisons = new Comparisons(query)
    this.#query = query
    this.#catalog = catalog
  }

  /** @param onFirst - receives the results of the first select, which the others may read in a recursive table. */
  query(query: Query, outer: Scope, onFirst?: (columns: readonly Column[]) => void): Column[] {
    const { selects, comparesRows = false, order = [], limits = [] } = query
    const scope = this.#withCommonTables(query.commonTables ?? [], outer)
    const first = this.#select(selects[0]!, scope, selects.length === 1 ? order : [])
    onFirst?.(first)
    const all = [first, ...selects.slice(1).map((select) => this.#select(select, scope, []))]
    if (all.some(({ length }) => length !== first.length)) throw new NotUnderstood('*')
    const columns = first.map(({ name }, i): Column => {
      const operands = all.map((outputs) => ({ ...outputs[i]!.facts, node: outputs[i]!.node }))
      const column = {
        name,
        facts: this.comparisons.choose(operands),
        origins: all.flatMap((outputs) => outputs[i]!.origins),
      }
      if (comparesRows) this.comparisons.sortUnchanged(column, false)
      return column
    })
    for (const key of selects.length === 1 ? [] : order) {
      const named = outputOf(key, columns, columns)
      for (const each of named === undefined ? columns : [named]) this.comparisons.sortUnchanged(each, true)
    }
    for (const each of limits) this.#row(each, scope)
    return columns
  }

  #withCommonTables(tables: readonly CommonTable[], outer: Scope): Scope {
    if (tables.length === 0) return outer
    const commonTables = new Map(outer.commonTables)
    const scope = { ...outer, commonTables }
    for (const table of tables) commonTables.set(table.name, this.#commonTable(table, scope))
    return scope
  }

  /** As in SQLite, a table that nothing reads is not examined. A recursive one is visited until no column gains a fact. */
  #commonTable({ name, columns: names, query }: CommonTable, scope: Scope): () => readonly Column[] {
    let known: readonly Column[] | undefined
    let reads = 0
    const add = (columns: readonly Column[]): void => {
      known = columns.map((each, i) => ({
        name: names?.[i] ?? each.name,
        facts: unite([each.facts, known?.[i]?.facts ?? factsOf()]),
        origins: each.origins,
      }))
    }
    const count = () =>
      known?.map(({ facts }) => [facts.forms.size, facts.parameters.size, facts.timeParameter === undefined]).join()
    return () => {
      if (reads++ === 0) {
        const once = this.query(query, scope, add)
        // The compound may have converted a parameter of its first select.
        known = undefined
        add(once)
        for (let before = reads > 1 ? '' : count(); before !== count(); add(this.query(query, scope))) before = count()
      }
      if (known === undefined) throw new NotUnderstood(name)
      return known
    }
  }

  #select(select: Select, outer: Scope, order: readonly Expression[]): Output[] {
    const { results, from = [], conditions = [], groups = [], windowKeys = [] } = select
    const pending: Pending = { steps: [], conditions: [...conditions] }
    const columns = this.#joins(from, outer, pending)
    const inner: Scope = { commonTables: outer.commonTables, columns, aliases: [], outer }
    for (const step of pending.steps) step(inner)
    const outputs = results.flatMap((result): Output[] => {
      if ('allOf' in result)
        return columns.filter(
          ({ table, isHidden, isJoined }) =>
            !isHidden && (result.allOf === undefined ? !isJoined : table === result.allOf),
        )
      const { expression, name, isAlias } = result
      const { forms, parameters, timeParameter } = this.#scalar(expression, inner)
      const isShared = isAlias && pending.conditions.length + groups.length > 0
      return [
        {
          name,
          isAlias,
          facts: { forms, parameters, timeParameter },
          origins: [result],
          node: isShared ? undefined : expression,
        },
      ]
    })
    const scope = { ...inner, aliases: outputs.filter(({ isAlias }) => isAlias) }
    for (const each of pending.conditions) this.#row(each, scope)
    const sort = (key: Expression, names: readonly Column[], isOrdered: boolean): void => {
      const output = outputOf(key, outputs, names)
      if (output === undefined) this.comparisons.sort(this.#scalar(key, scope))
      else this.comparisons.sortUnchanged(output, isOrdered)
    }
    for (const key of [...groups, ...windowKeys]) sort(key, [], false)
    // Only here does an alias hide a column.
    const hiding = scope.aliases.filter(({ name }) => columns.some((each) => each.name === name))
    for (const key of order) sort(key, hiding, true)
    if (select.isDistinct === true) for (const each of outputs) this.comparisons.sortUnchanged(each, false)
    return outputs
  }

  #joins(joins: readonly Join[], outer: Scope, pending: Pending): Column[] {
    const columns: Column[] = []
    for (const { relation, alias, on, using = [] } of joins) {
      const added = this.#relation(relation, outer, pending)
      for (const right of added) {
        right.table = alias ?? right.table
        const isNatural = using === 'natural'
        if (isNatural ? right.isHidden : !using.includes(right.name)) continue
        const left = columns.find(({ name, isHidden }) => name === right.name && !(isNatural && isHidden))
        if (left === undefined) continue
        right.isJoined = true
        pending.steps.push(() => {
          left.origins = [...left.origins, ...right.origins]
          left.facts = this.comparisons.chooseByComparing([left.facts, right.facts], undefined, left.origins)
        })
      }
      columns.push(...added)
      if (on !== undefined) pending.conditions.push(on)
    }
    return columns
  }

  #relation(relation: Join['relation'], outer: Scope, pending: Pending): Column[] {
    if (relation.kind === 'joins') return this.#joins(relation.joins, outer, pending)
    if (relation.kind === 'query') return this.query(relation.query, outer)
    const { name: table, hasSchema, operands } = relation
    const common = hasSchema ? undefined : outer.commonTables.get(table)
    const columns = (common?.() ?? this.#stored(table)).map((each) => ({ ...each, table }))
    pending.steps.push((scope) => {
      const given = operands.map((each) => this.#scalar(each, scope))
      this.comparisons.useAsText(unite(given))
      if (common !== undefined || !/^jsonb?_(?:each|tree)$/.test(table)) return
      for (const each of columns)
        if (['value', 'atom'].includes(each.name)) each.facts = factsOf('field', given[0]?.timeParameter)
    })
    return columns
  }

  #stored(table: string): readonly Column[] {
    const { columns, viewSql } = this.#catalog.describe(table, this.#query.columns)
    if (viewSql === undefined) {
      this.tables.add(table)
      // Hidden columns take the arguments of a function such as `json_each`, which has no rows without them.
      const isFunction = columns.some(({ isHidden }) => isHidden)
      return columns.map((each) => ({ ...each, origins: [isFunction ? undefined : { table, name: each.name }] }))
    }
    // A view has no parameters, so nothing in its text gets converted.
    const results = this.query(parse(viewSql), outermost)
    if (results.length !== columns.length) throw new NotUnderstood(table)
    return columns.map(({ name }, i) => ({ name, facts: results[i]!.facts, origins: [{ table, name }] }))
  }

  #scalar(node: Expression, scope: Scope): Operand {
    return this.#row(node, scope)[0]!
  }

  /** One operand, unless the node is a row or a subquery with several columns. */
  #row(node: Expression, scope: Scope): Operand[] {
    switch (node.kind) {
      case 'parameter':
        return [{ ...factsOfParameter(this.#query.values[node.index]!, node.index), node }]
      case 'literal':
        return [{ ...factsOf(formOf(node.value)), node }]
      case 'column':
        return [{ ...resolve(node.table, node.name, scope), node }]
      case 'call':
        return [{ ...this.#call(node, scope), node }]
      case 'row':
        return node.items.map((item) => this.#scalar(item, scope))
      case 'query':
        return this.query(node.query, scope).map(({ facts }, index, { length: count }) => ({
          ...facts,
          node,
          column: { index, count },
        }))
    }
  }

  #call(call: Call & Expression, scope: Scope): Facts {
    const { name, operands, conditions = [], keys = [], isDistinct } = call
    for (const each of conditions) this.#row(each, scope)
    for (const each of keys) this.comparisons.sort(this.#scalar(each, scope))
    const rows = operands.map((each) => this.#row(each, scope))
    if (isDistinct === true)
      for (const [i, expression] of operands.entries())
        this.comparisons.sortUnchanged({ facts: rows[i]![0]!, origins: [{ expression }] }, false)
    if (name !== '=' && name !== '<') return resultOf(call, rows.flat(), this.comparisons)
    if (rows.some(({ length }) => length !== rows[0]!.length)) throw new NotUnderstood('*')
    for (const i of rows[0]!.keys())
      this.comparisons.compare(
        rows.map((row) => row[i]!),
        name === '<',
      )
    return factsOf('number')
  }
}

function resolve(table: string | undefined, name: string, innermost: Scope): Facts {
  for (let scope: Scope | undefined = innermost; scope !== undefined; scope = scope.outer) {
    const matches = (each: Column): boolean => each.name === name && (table === undefined || each.table === table)
    const found = scope.columns.find(matches) ?? scope.aliases.find(matches)
    if (found !== undefined) return found.facts
  }
  if (['rowid', 'oid', '_rowid_', 'docid'].includes(name)) return factsOf('number')
  if (['true', 'false'].includes(name)) return factsOf()
  // SQLite numbers the repeated names of a subquery, as in `id:1`, and sees the tables inside a join that has an alias.
  const candidates = innermost.columns.filter((each) => each.name === name.replace(/:\d+$/, ''))
  if (candidates.length > 0) return unite(candidates.map(({ facts }) => facts))
  throw new NotUnderstood(name)
}

/** The result that a key means by its number, or by one of these names. */
function outputOf(key: Expression, outputs: readonly Column[], named: readonly Column[]): Column | undefined {
  if (key.kind === 'call' && key.name === 'collate') return outputOf(key.operands[0]!, outputs, named)
  if (key.kind === 'literal' && typeof key.value === 'number') return outputs[key.value - 1]
  return key.kind === 'column' && key.table === undefined ? named.find(({ name }) => name === key.name) : undefined
}
