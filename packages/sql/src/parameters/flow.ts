/**
 * Follows the values of a query through its aliases, subqueries, common tables and views, with SQLite's rules for names
 * (docs/internals/design.md "SQL views").
 *
 * Invariant: every construct in which SQLite compares values is reported to comparisons.ts or compounds.ts.
 */
import { isJsonTable, type Catalog } from '../catalog.ts'
import type { DeclaredColumns } from '../columns.ts'
import { cannotFilter, isNamespace } from '../partition-filter.ts'
import { quoted } from '../query.ts'
import { choose, compare, factsOfAll, sort, sortKeyOf, warnIfMixed } from './comparisons.ts'
import { compareRows } from './compounds.ts'
import type { Draft, Operand } from './draft.ts'
import { keepIndexOfExtreme } from './extremes.ts'
import { asResult, factsOf, formOf, isReadDirectly, sourcesOf, unite } from './forms.ts'
import { choicesOf, elementsOf, resultOf } from './functions.ts'
import { hasConversion, usesOf, type From, type JoinKeys, type Use } from './join-keys.ts'
import { matchBothForms, searchBothForms } from './matches.ts'
import { checkPages } from './numerals.ts'
import { useAsText } from './refusals.ts'
import { numberedNames, renamed } from './rewrite.ts'
import {
  distinctNames,
  idOfRowid,
  indexOfKey,
  outermost,
  resolve,
  sqlOf,
  type Column,
  type Output,
  type Scope,
} from './scope.ts'
import {
  NotUnderstood,
  withoutCollation,
  type Arm,
  type Call,
  type CommonTable,
  type Expression,
  type Join,
  type Query,
  type Result,
  type Select,
  type Span,
} from './syntax.ts'

/** The parts of a `from` that can name any of its columns, and so wait until all are known. */
interface Pending {
  readonly from: From
  readonly steps: ((scope: Scope) => void)[]
  readonly conditions: Expression[]
}

/** The common table whose query is being read. */
interface Definition {
  /** Receives the results of the first select, which the others may read. */
  readonly onFirst: (columns: readonly Column[]) => void
  readonly isRecursive: () => boolean
}

export class Flow {
  /** The tables that the query reads, in lower case, each with its uses. */
  readonly tables = new Map<string, Use[]>()
  readonly #draft: Draft
  readonly #catalog: Catalog
  readonly #declared: DeclaredColumns
  readonly #joinKeys: JoinKeys
  #uses = 0
  #hasLimit = false
  /** The queries that are being read, and whose `limit` can end them before their sources end. */
  #limited = 0
  /** A recursive table may never end by itself, so nothing that can read it is computed in advance. */
  #mayBeEndless = false
  /** The common tables whose own queries are being read. */
  readonly #open: string[] = []
  /** The names of all common tables so far. One of them could hide a table from the text of a view. */
  readonly #commonNames = new Set<string>()
  /** Each `indexed by`, with its table. */
  readonly #hints = new Map<NonNullable<Join['hint']>, string>()
  /** The tables that a partition's filter replaces by common tables, which have neither indexes nor a `rowid`. */
  readonly #filtered = new Set<Use>()

  constructor(draft: Draft, catalog: Catalog, declared: DeclaredColumns, joinKeys: JoinKeys) {
    this.#draft = draft
    this.#catalog = catalog
    this.#declared = declared
    this.#joinKeys = joinKeys
  }

  /** @throws NotUnderstood; TypeError if a parameter cannot be compared rightly. */
  statement(query: Query & Span): void {
    this.#query(query, outermost)
    if (this.#hasLimit) checkPages(this.#draft)
    this.#joinKeys.move()
    // SQLite refuses a query that the named index cannot serve, and it would not consider a twin.
    const { rewrite, indexes } = this.#draft
    if (this.#hints.size === 0 || !rewrite.differs(rewrite.render(query), query)) return
    for (const [hint, table] of this.#hints)
      if (!indexes.servesConversions(table, hint.index)) rewrite.edit(hint, 'name', () => ' ')
  }

  #query(query: Query, outer: Scope, definition?: Definition): Column[] {
    const { arms, order = [], limits = [] } = query
    const [head, ...others] = arms.flatMap(({ selects }) => selects) as [Select, ...Select[]]
    const scope = this.#withCommonTables(query.commonTables ?? [], outer)
    const isLimited = limits.length > 0 && order.length === 0
    this.#limited += Number(isLimited)
    this.#hasLimit ||= limits.length > 0
    const { outputs: first, scope: inner } = this.#select(head, scope, order.length > 0 && arms.length === 1)
    definition?.onFirst(first)
    const all = [first, ...others.map((select) => this.#select(select, scope, false).outputs)]
    this.#limited -= Number(isLimited)
    if (definition?.isRecursive() && limits.length === 0)
      this.#mayBeEndless ||= this.#limited > 0 || others.some(({ where }) => where === undefined)
    if (all.some(({ length }) => length !== first.length)) throw new NotUnderstood('*')
    const columns = first.map(({ name, facts }, i): Column => {
      const outputs = all.map((each) => each[i]!)
      const isConverted = outputs.some((each) => each.isConverted)
      if (all.length === 1) return { name, facts, isConverted }
      const chosen = choose(
        this.#draft,
        outputs.map((each) => (each.isShared ? each : (each.operand ?? each))),
      )
      const sources = definition?.isRecursive() ? undefined : sourcesOf(outputs.map((each) => each.facts))
      return { name, facts: { ...chosen, sources, collation: facts.collation }, isConverted }
    })
    const textOf = (node: Expression): string => this.#draft.rewrite.written(node)
    const sorted = order.map((key) => all.map((each) => indexOfKey(key, each, textOf)).find((i) => i !== -1) ?? -1)
    const isEndless =
      this.#mayBeEndless &&
      order.length === 0 &&
      (isLimited || this.#limited > 0) &&
      arms.every(({ operator }) => operator === 'union all')
    const isGrouped =
      all.length === 1 && !isEndless && !sorted.includes(-1) && this.#groupDistinct(arms[0]!, first, order.length > 0)
    const isRewritten =
      !isGrouped &&
      compareRows(this.#draft, query, columns, sorted, { isRecursive: definition?.isRecursive() ?? false, isEndless })
    if (!isRewritten && all.length === 1)
      for (const key of order) this.#sort(key, first[indexOfKey(key, first)], inner, true)
    for (const each of limits) this.#row(each, scope)
    return columns.map((each) => ({ ...each, facts: asResult(each.facts) }))
  }

  /**
   * Turns `distinct` into `group by` where the rows need not keep the order in which they come. SQLite can then take them from the
   * twin of an index, and stop at a limit.
   */
  #groupDistinct(arm: Arm, outputs: readonly Output[], isSorted: boolean): boolean {
    const [{ distinct, groups = [], having, windowKeys }] = arm.selects as [Select]
    if (distinct === undefined || having !== undefined || windowKeys !== undefined || groups.length > 0) return false
    // Only a result with a source is known to be no aggregate.
    const suits = ({ facts: { source } }: Output): boolean =>
      source !== undefined && (isSorted || (isReadDirectly(source) && this.#draft.indexes.has(source)))
    const keys = outputs.every(suits) ? outputs.map((each) => this.#keyOf(each, false)) : []
    if (keys.every((key) => key === undefined)) return false
    const { rewrite } = this.#draft
    rewrite.edit(distinct, 'name', () => ' ')
    rewrite.edit(arm, 'compound', (text) => `${text} group by ${keys.map((key, i) => key?.() ?? i + 1).join()} `)
    return true
  }

  #withCommonTables(tables: readonly CommonTable[], outer: Scope): Scope {
    if (tables.length === 0) return outer
    const commonTables = new Map(outer.commonTables)
    for (const table of tables) {
      commonTables.set(table.name, this.#commonTable(table, commonTables))
      this.#commonNames.add(table.name)
    }
    return { ...outer, commonTables }
  }

  /**
   * As in SQLite, a table that nothing reads is not examined, and a table sees the outer columns of its reader. A recursive one is
   * visited until no column gains a fact.
   */
  #commonTable(
    { name, columns: names, query }: CommonTable,
    commonTables: Scope['commonTables'],
  ): (reader: Scope) => readonly Column[] {
    let known: readonly Column[] | undefined
    let reads = 0
    const isRecursive = (): boolean => reads > 1
    const add = (columns: readonly Column[]): void => {
      known = columns.map(({ name, facts, isConverted }, i) => ({
        name: names?.[i] ?? name,
        facts: known === undefined ? facts : { ...unite([known[i]!.facts, facts]), collation: facts.collation },
        isConverted,
      }))
    }
    const count = () =>
      known
        ?.map(({ facts }) => [facts.forms.size, facts.lookups.size, facts.parameters.size, facts.timeParameter])
        .join()
    return (reader) => {
      if (reads++ === 0) {
        const visit = (onFirst: Definition['onFirst']) =>
          this.#query(query, { ...reader, commonTables }, { onFirst, isRecursive })
        this.#open.push(name)
        const once = visit(add)
        // The compound may have converted a parameter of its first select.
        known = undefined
        add(once)
        for (let before = isRecursive() ? '' : count(); before !== count(); add(visit(() => undefined)))
          before = count()
        this.#open.pop()
      }
      if (known === undefined) throw new NotUnderstood(name)
      return known
    }
  }

  #select(select: Select, outer: Scope, isSorted: boolean): { outputs: Output[]; scope: Scope } {
    const { results, where, having, groups = [], windowKeys = [] } = select
    const from: From = { uses: [], isSpelledOut: false }
    const pending: Pending = { from, steps: [], conditions: having ? [having] : [] }
    const columns = this.#joins(select.from ?? [], outer, pending)
    const inner: Scope = { commonTables: outer.commonTables, columns, aliases: [], outer }
    for (const step of pending.steps) step(inner)
    const hasClauses = where !== undefined || pending.conditions.length + groups.length > 0
    const outputs = results.flatMap((result) => this.#outputs(result, inner, from, hasClauses))
    const scope = { ...inner, aliases: outputs.filter(({ isAlias }) => isAlias) }
    from.where = where && this.#scalar(where, scope)
    for (const each of pending.conditions) this.#row(each, scope)
    // Unlike in `order by`, no alias hides a column here.
    for (const key of groups)
      this.#sort(
        key,
        withoutCollation(key).kind === 'literal' ? outputs[indexOfKey(key, outputs)] : undefined,
        scope,
        false,
      )
    for (const key of windowKeys) sort(this.#draft, this.#scalar(key, scope), true)
    // The other clauses could hold further aggregates.
    if (!isSorted && groups.length + windowKeys.length === 0 && !having) keepIndexOfExtreme(this.#draft, outputs, from)
    return { outputs, scope }
  }

  #outputs(result: Result, scope: Scope, from: From, hasClauses: boolean): Output[] {
    const { rewrite } = this.#draft
    const { span } = result
    if ('allOf' in result) {
      const { allOf } = result
      const columns = scope.columns
        .filter(({ table, isHidden, isJoined }) => !isHidden && (allOf === undefined ? !isJoined : table === allOf))
        .map((each) => (allOf === undefined ? (each.shared ?? each) : each))
      for (const { use, name } of columns) use!.read.add(name)
      const listed = () => columns.map((each) => ` ${sqlOf(each)} as ${quoted(each.name)} `).join()
      if (span) rewrite.edit(span, 'name', (text) => (from.isSpelledOut ? listed() : text))
      return columns
    }
    const { expression, name, isAlias } = result
    const operand = this.#scalar(expression, scope)
    const isConverted =
      operand.isConverted === true || (expression.kind === 'call' && hasConversion(rewrite.render(expression)))
    // An outer query may name a result by its text.
    if (span)
      rewrite.edit(span, 'alias', (text) => (rewrite.differs(text, span) ? `${text} as ${quoted(name)} ` : text))
    return [{ name, isAlias, facts: operand.facts, operand, isConverted, isShared: isAlias && hasClauses }]
  }

  /** @param output - the result for which the key stands. Within a function, a number or an alias would mean something else. */
  #sort(key: Expression, output: Output | undefined, scope: Scope, isOrdered: boolean): void {
    if (output === undefined) return sort(this.#draft, this.#scalar(key, scope), isOrdered)
    const text = this.#keyOf(output, isOrdered)
    if (text !== undefined) this.#draft.rewrite.edit(withoutCollation(key), 'conversion', text)
  }

  /** Renders the key by which a result is sorted or grouped. Undefined if the result is its own key. */
  #keyOf(output: Output, isOrdered: boolean): (() => string) | undefined {
    const { rewrite } = this.#draft
    const { facts, operand, use } = output
    const conversion = sortKeyOf(this.#draft, facts, isOrdered)
    if (conversion === undefined) return undefined
    if (use?.name.startsWith(unnamed)) use.from.isSpelledOut = true
    return () =>
      this.#draft.convertedSql(operand ? rewrite.render(operand.node, 'alias') : sqlOf(output), facts, conversion)
  }

  #joins(joins: readonly Join[], outer: Scope, pending: Pending): Column[] {
    const columns: Column[] = []
    for (const join of joins) {
      const { relation, alias, on, using = [] } = join
      const added =
        relation.kind === 'joins' ? this.#joins(relation.joins, outer, pending) : this.#use(join, outer, pending)
      const pairs: [Column, Column][] = []
      for (const right of added) {
        right.table = alias ?? right.table
        const isNatural = using === 'natural'
        if (right.isJoined || (isNatural ? right.isHidden : !using.includes(right.name))) continue
        const left = columns.find(({ name, isHidden }) => name === right.name && !(isNatural && isHidden))
        if (left === undefined) continue
        right.isJoined = true
        pairs.push([left, right])
      }
      if (pairs.length > 0) pending.steps.push((scope) => this.#using(join, pairs, scope, pending.from))
      columns.push(...added)
      if (on !== undefined) pending.conditions.push(on)
    }
    return columns
  }

  /** `using` and `natural` become `on` if their columns need a conversion. */
  #using({ span, usingSpan, kinds = [] }: Join, pairs: readonly [Column, Column][], scope: Scope, from: From): void {
    const { rewrite } = this.#draft
    const equalities = pairs.map((pair) => pair.map((each) => sqlOf(each.shared ?? each)).join(' = '))
    const { arms } = rewrite.attach(usingSpan!, `select 1 where ${equalities.join(' and ')}`)
    const condition = arms[0]!.selects[0]!.where!
    this.#row(condition, scope)
    if (rewrite.differs(rewrite.render(condition), condition)) from.isSpelledOut = true
    rewrite.edit(usingSpan!, 'using', (text) => (from.isSpelledOut ? ' ' : text))
    rewrite.edit(span!, 'using', (text) => (from.isSpelledOut ? `${text} on ${rewrite.render(condition)} ` : text))
    for (const [column, other] of pairs) {
      const [left, right] = [column.shared ?? column, other.shared ?? other]
      if (kinds.includes('full') || (kinds.includes('left') && kinds.includes('right')))
        column.shared = {
          name: left.name,
          facts: factsOfAll([left, right]),
          use: left.use,
          sql: `coalesce(${sqlOf(left)}, ${sqlOf(right)})`,
        }
      else column.shared = kinds.includes('right') ? right : left
    }
  }

  /** The columns of a table, view or subquery. */
  #use(join: Join, outer: Scope, { from, steps }: Pending): Column[] {
    const { relation, span, alias } = join
    const table = relation.kind === 'table' ? relation : undefined
    const common = table && !table.hasSchema ? outer.commonTables.get(table.name) : undefined
    const found =
      relation.kind === 'query' ? this.#query(relation.query, outer) : (common?.(outer) ?? this.#stored(table!, join))
    const name = alias ?? table?.name ?? `${unnamed}${relation.start}`
    const isJson = table !== undefined && common === undefined && table.operands.length > 0 && isJsonTable(table.name)
    const isPinned = common ? this.#open.includes(table!.name) : found.some(({ isHidden }) => isHidden) && !isJson
    const searchIndex = table && !common && this.#catalog.isSearchIndex(table.name) ? table.name : undefined
    const use: Use = { name, span: span ?? relation, rank: ++this.#uses, read: new Set(), from, isPinned, searchIndex }
    use.isPinned ||= this.#mayBeEndless && found.some(({ facts }) => facts.source?.use !== '')
    from.uses.push(use)
    if (table && !common) this.tables.get(table.name)?.push(use)
    if (this.#draft.isFiltered && table && !common && isNamespace(table.name, this.#declared)) this.#filtered.add(use)
    if (alias === undefined && table === undefined)
      this.#draft.rewrite.edit(relation, 'alias', (text) => (from.isSpelledOut ? `${text} ${quoted(name)} ` : text))
    const columns = distinctNames(found).map((each): Column => {
      const source = each.facts.source && { ...each.facts.source, use: `${use.rank} ${each.facts.source.use}` }
      return { ...each, facts: { ...each.facts, source }, table: name, use }
    })
    steps.push((scope) => {
      const given = (table?.operands ?? []).map((each) => this.#scalar(each, scope))
      useAsText(this.#draft, factsOfAll(given))
      if (searchIndex !== undefined && given[0]) searchBothForms(this.#draft, given[0])
      // A subquery in `from` cannot name the columns of its neighbours.
      use.isPinned ||= given.some(({ node }) => node.kind !== 'parameter' && node.kind !== 'literal')
      for (const each of isJson ? columns : [])
        if (['value', 'atom'].includes(each.name))
          each.facts = elementsOf(this.#draft, table!.name, given, { sql: each.name, use: `${use.rank}` })
    })
    return columns
  }

  #stored(
    { name: table, hasSchema }: { name: string; hasSchema: boolean },
    { relation, span, alias, hint }: Join,
  ): Column[] {
    const { rewrite } = this.#draft
    const { columns, viewSql, schema, isOrdinary } = this.#catalog.describe(table, this.#declared)
    if (this.#draft.isFiltered) {
      if (hasSchema) throw cannotFilter('a table with the name of a database')
      if (!isNamespace(table, this.#declared) && !(isJsonTable(table) && !schema)) throw cannotFilter(quoted(table))
      if (hint !== undefined) rewrite.edit(hint, 'name', () => ' ')
    } else if (schema && !hasSchema && this.#commonNames.has(table))
      rewrite.edit(relation, 'name', (text) => ` ${schema}.${text}`)
    if (viewSql === undefined) {
      if (!this.tables.has(table)) this.tables.set(table, [])
      if (hint !== undefined) this.#hints.set(hint, table)
      return columns.map(({ name, form, isHidden, collation }) => {
        if (!isOrdinary) return { name, isHidden, facts: factsOf(form === 'unknown' ? [form, 'unseen'] : form) }
        const source = { table, through: [], sql: quoted(name), use: '', isStrict: true }
        const facts = form === 'text' || form === 'unknown' ? this.#draft.stored(form, source) : factsOf(form)
        return { name, facts: { ...facts, source, collation } }
      })
    }
    const view = rewrite.attach(relation, viewSql)
    const results = this.#query(view, outermost)
    if (results.length !== columns.length) throw new NotUnderstood(table)
    // A view whose own text needs a conversion becomes a subquery.
    rewrite.edit(relation, 'call', (text) => {
      const rows = rewrite.render(view)
      if (!rewrite.differs(rows, view)) return text
      const names = columns.map(({ name }) => quoted(name))
      return `${renamed(rows, names)} ${span && alias === undefined ? quoted(table) : ''} `
    })
    return columns.map(({ name }, i) => ({ ...results[i]!, name }))
  }

  #scalar(node: Expression, scope: Scope): Operand {
    return this.#row(node, scope)[0]!
  }

  /** One operand, unless the node is a row or a subquery with several columns. */
  #row(node: Expression, scope: Scope): Operand[] {
    this.#draft.rewrite.clear(node)
    switch (node.kind) {
      case 'parameter':
        return [{ facts: this.#draft.parameter(node.index), node, uses: [] }]
      case 'literal':
        return [{ facts: factsOf(formOf(node.value)), node, uses: [] }]
      case 'column':
        return [this.#column(node, scope)]
      case 'call':
        return [this.#call(node, scope)]
      case 'row':
        return node.items.map((item) => this.#scalar(item, scope))
      case 'query': {
        // SQLite reads only the first row for `exists` and for a value.
        this.#limited++
        const columns = this.#query(node.query, scope)
        this.#limited--
        const results = numberedNames(columns.length)
        return columns.map(({ facts }, index) => ({
          facts: unite([facts]),
          node,
          uses: [],
          column: { index, results },
        }))
      }
    }
  }

  #column(node: Expression & { kind: 'column' }, scope: Scope): Operand {
    const id = this.#draft.isFiltered ? idOfRowid(node.table, node.name, scope, this.#filtered) : undefined
    if (id !== undefined) this.#draft.rewrite.edit(node, 'name', () => ` ${sqlOf(id)} `)
    const found: Output = id ?? resolve(node.table, node.name, scope)
    const column: Output = (node.table === undefined && id === undefined ? found.shared : undefined) ?? found
    const { facts, use, operand, isConverted, sql } = column
    if (operand && scope.aliases.includes(column))
      return { facts, node, uses: operand.uses, parts: [operand], isConverted }
    if (use === undefined) return { facts, node, uses: [] }
    use.read.add(column.name)
    // A subquery that replaces the relation is in no schema.
    if (id === undefined && (node.hasSchema || found.shared))
      this.#draft.rewrite.edit(node, 'name', (text) =>
        node.hasSchema || use.from.isSpelledOut ? ` ${sqlOf(column)} ` : text,
      )
    return { facts, node, uses: sql === undefined ? [use] : [], isConverted }
  }

  #call(node: Call & Expression, scope: Scope): Operand {
    const { name, conditions = [], keys = [], isDistinct } = node
    const tests = conditions.flatMap((each) => this.#row(each, scope))
    for (const each of keys) sort(this.#draft, this.#scalar(each, scope), true)
    const rows = node.operands.map((each) => this.#row(each, scope))
    const operands = rows.flat()
    const parts = [...operands, ...tests]
    const common = { node, parts, uses: usesOf(parts) }
    for (const each of isDistinct && name !== 'min' && name !== 'max' ? operands : []) {
      if (name === 'count') sort(this.#draft, each, false)
      else warnIfMixed(this.#draft, each.facts)
    }
    if (['match', '=', '=='].includes(node.word ?? '') && operands.length === 2)
      matchBothForms(this.#draft, node.word!, operands as [Operand, Operand])
    if (name === 'match') matchBothForms(this.#draft, name, operands.toReversed() as [Operand, Operand])
    if (name !== '=' && name !== '<')
      return { ...common, facts: resultOf(this.#draft, node, operands), choices: choicesOf(node, operands) }
    if (rows.some(({ length }) => length !== rows[0]!.length)) throw new NotUnderstood('*')
    for (const i of rows[0]!.keys()) {
      const sides = rows.map((row) => row[i]!)
      compare(this.#draft, sides, name === '<')
      this.#joinKeys.note(sides, ['=', '==', 'is', 'in'].includes(node.word ?? ''))
    }
    return { ...common, facts: factsOf('number') }
  }
}

/** Begins the name that a subquery without an alias gets. */
const unnamed = '_subquery '
