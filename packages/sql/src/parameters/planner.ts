/**
 * Turns queries into statements that compare times as instants (docs/internals/design.md "SQL views"). A planner holds
 * for one schema. Planning costs more than a lookup in an index, so a plan is kept, and serves again while its
 * assumptions hold.
 */
import type { StatementSync } from 'node:sqlite'
import { isBytes } from '@cipherlog/value/realm'
import type { Catalog } from '../catalog.ts'
import { columnTypes } from '../column-types.ts'
import { foldCase, type Column } from '../columns.ts'
import { isFaultOfSql, type Connection } from '../connection.ts'
import { cannotFilter, isNamespace, PartitionFilter } from '../partition-filter.ts'
import { cacheOfQueries, weightOf, type CheckedQuery } from '../query.ts'
import type { SqlValue } from '../types.ts'
import { tokensOf, unquoted } from '../tokens.ts'
import { wordFormIn, type TextIndexes, type WordForm } from '../words.ts'
import { convert } from './conversions.ts'
import { aboutParameter, Draft, type Surroundings } from './draft.ts'
import { Flow } from './flow.ts'
import { formOf, isJsonWithTimes } from './forms.ts'
import { Indexes } from './indexes.ts'
import { JoinKeys } from './join-keys.ts'
import { parse } from './parser.ts'
import type { Binding } from './rewrite.ts'
import { Spellings } from './spellings.ts'
import { NotUnderstood } from './syntax.ts'

/** The namespaces whose records can decide the rows, each with the declared columns that can. */
export type Reads = ReadonlyMap<string, readonly string[]>

export interface Plan extends Pick<Draft, 'warnings' | 'refusals' | 'assumptions'> {
  readonly statement: StatementSync
  /** With a partition: a slower statement that evaluates nothing on the rows of other partitions. */
  readonly fenced: (() => StatementSync) | undefined
  readonly bindings: readonly Binding[]
  /** The names of the results in the query as it was written. */
  readonly columns: readonly string[]
  readonly reads: Reads
  readonly textIndexes: TextIndexes
  readonly wordForm: WordForm
  /** SQLite may ask for the conversion of one value many times. */
  readonly hasJoins: boolean
}

/** The parameters of one query can come in several spellings. */
const plansPerQueryMax = 4

/** No query has the character U+0000. */
const keyOf = ({ text, partitions, shared = [] }: CheckedQuery): string =>
  partitions === undefined ? text : `${shared.join(' ')}\0${text}`

export const valuesFor = ({ bindings }: Plan, { values }: CheckedQuery): SqlValue[] =>
  bindings.map(({ index, conversions }) =>
    conversions.reduce((value, each) => convert(value, each), values[index] as SqlValue),
  )

export class Planner {
  readonly catalog: Catalog
  readonly spellings: Spellings
  readonly #surroundings: Surroundings
  readonly #connection: Connection
  readonly #filter: PartitionFilter
  readonly #plans = cacheOfQueries<readonly Plan[]>()

  constructor(connection: Connection, catalog: Catalog) {
    this.#connection = connection
    this.catalog = catalog
    this.#filter = new PartitionFilter(connection, catalog)
    this.spellings = new Spellings(connection)
    const julianDay = connection.prepare('select julianday(?, ?) day')
    this.#surroundings = {
      spellings: this.spellings,
      indexes: new Indexes(connection),
      givesTime: (time, modifier) => julianDay.get(time, modifier)!['day'] !== null,
    }
  }

  /** As {@link Planner.plan}, but it may return the plan of an earlier call. */
  reuse(query: CheckedQuery): Plan {
    const earlier = this.#plans.get(keyOf(query)) ?? []
    const kept = earlier.find(({ assumptions }) => assumptions.every((holds) => holds(query)))
    if (kept !== undefined) return kept
    const plan = this.plan(query)
    this.#plans.set(keyOf(query), [plan, ...earlier].slice(0, plansPerQueryMax), weightOf(query.text))
    return plan
  }

  /** A statement whose step has failed would report that error again at its next use. */
  forget(query: CheckedQuery): void {
    this.#plans.delete(keyOf(query))
  }

  /** @throws TypeError if a parameter cannot be compared rightly; the errors of SQLite for a mistake in the query. */
  plan(query: CheckedQuery, reliesOnTwins = true): Plan {
    const original = this.#connection.prepare(query.text)
    const columns = original.columns().map(({ name }) => name)
    const isFiltered = query.partitions !== undefined
    for (const name of isFiltered ? new Set(tokensOf(query.text).map(({ text }) => foldCase(unquoted(text)))) : [])
      if (isNamespace(name, query.columns) && !query.shared?.includes(name)) this.#filter.addIndex(name, query.columns)
    const finish = ({ rewrite, warnings, refusals, assumptions }: Draft, flow?: Flow, hasJoins = false): Plan => {
      const { text, bindings } = rewrite.finish()
      const prepare = (isFenced: boolean): StatementSync => {
        const sql = isFiltered ? this.#filter.apply(text, query.columns, isFenced, query.shared) : text
        const prepared = sql === query.text ? original : this.#connection.prepare(sql)
        prepared.setReadBigInts(true)
        prepared.setReturnArrays(true)
        return prepared
      }
      const statement = prepare(false)
      let slow: StatementSync | undefined
      const fenced = isFiltered ? () => (slow ??= prepare(true)) : undefined
      const textIndexes = this.catalog.textIndexesAmong(flow && new Set(flow.tables.keys()))
      const wordForm = wordFormIn(rewrite.allWritten)
      return {
        statement,
        fenced,
        bindings,
        columns,
        reads: this.#readsOf(query, flow),
        textIndexes,
        wordForm,
        hasJoins,
        warnings,
        refusals,
        assumptions,
      }
    }
    try {
      const draft = new Draft(query, this.#surroundings)
      const joinKeys = new JoinKeys(draft, reliesOnTwins)
      const flow = new Flow(draft, this.catalog, query.columns, joinKeys)
      flow.statement(parse(query.text))
      const plan = finish(draft, flow, joinKeys.hasJoins)
      const { size } = joinKeys.leftToTwins
      return size === 0 || size <= this.#countLookupsInTwins(plan) ? plan : this.plan(query, false)
    } catch (cause) {
      // The conversions can take a statement past one of SQLite's limits.
      if (!(cause instanceof NotUnderstood || isFaultOfSql(cause))) throw cause
      if (isFiltered) throw cannotFilter(`what the view cannot follow (${cause.message})`)
      const parameter = query.values.findIndex((value) => mayNeedConversion(value, query))
      const reason = `may need a conversion, and the view cannot tell what it is compared with; reword the query (${cause.message})`
      if (parameter !== -1) throw new TypeError(aboutParameter(parameter, reason), { cause })
      const asWritten = new Draft(query, this.#surroundings)
      asWritten.warnings.add('time-not-compared')
      asWritten.assumptions.push(() => false)
      return finish(asWritten)
    }
  }

  /** @param flow - undefined if the view cannot follow the query, which may then read anything. */
  #readsOf({ columns }: CheckedQuery, flow: Flow | undefined): Reads {
    const reads = new Map<string, string[]>()
    for (const [namespace, declared] of columns) {
      const own = foldCase(namespace)
      const tables = flow && [...flow.tables].filter(([table]) => this.catalog.dependsOn(table, own))
      if (tables?.length === 0) continue
      // A trigger can have copied any column into a table of the application.
      const isRead = ({ name, isSearched }: Column): boolean =>
        tables?.some(([table, uses]) =>
          table === own ? uses.some(({ read }) => read.has(foldCase(name))) : isSearched || table !== `search ${own}`,
        ) ?? true
      reads.set(
        namespace,
        declared.filter(isRead).map(({ name }) => name),
      )
    }
    return reads
  }

  /** If another version of SQLite words its plans differently, joins become slower, but stay right. */
  #countLookupsInTwins({ statement: { sourceSQL } }: Plan): number {
    const { start } = tokensOf(sourceSQL).find(({ text }) => !/^(?:explain|query|plan)$/i.test(text))!
    const steps = this.#connection.prepare(`explain query plan ${sourceSQL.slice(start)}`).all()
    return steps.filter(({ detail }) => /^SEARCH .* INDEX _times .*<expr>/.test(detail as string)).length
  }
}

function mayNeedConversion(value: SqlValue, { text, columns }: CheckedQuery): boolean {
  if (typeof value !== 'string') return isBytes(value) && /->>|_extract/i.test(text)
  if (formOf(value) !== undefined || isJsonWithTimes(value)) return true
  return [...columns.values()]
    .flat()
    .some(({ type }) => (type === 'bytes' || type === 'boolean') && columnTypes[type].cellOf(value) !== undefined)
}
