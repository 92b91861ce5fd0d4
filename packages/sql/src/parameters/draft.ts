/**
 * A plan while it is being made: the edits of the statement, its warnings and refusals, and the assumptions on which they rest.
 *
 * Invariant: the planner learns of parameters and stored values only through this class, which records each answer. So a plan is
 * right for every later call that gives the same answers.
 */
import { quotedText, type CheckedQuery } from '../query.ts'
import type { SqlValue } from '../types.ts'
import { convert, convertedSql, type Conversion } from './conversions.ts'
import {
  factsOf,
  formOf,
  isJsonWithTimes,
  isSpelling,
  sourcesOf,
  withLookup,
  type Facts,
  type Source,
} from './forms.ts'
import type { Indexes } from './indexes.ts'
import type { Use } from './join-keys.ts'
import { convertedParameter, numberedNames, renamed, Rewrite, type Layer } from './rewrite.ts'
import type { Spellings } from './spellings.ts'
import type { Expression } from './syntax.ts'

export interface Operand {
  readonly facts: Facts
  readonly node: Expression
  /** The relations whose columns it names outside of subqueries. */
  readonly uses: readonly Use[]
  /** The operands and conditions of a call, or the expression for which an alias stands. */
  readonly parts?: readonly Operand[]
  /** The value is one of these, and converting each of them converts the value. */
  readonly choices?: readonly Operand[] | undefined
  /** It is a column for which a subquery converts values. */
  readonly isConverted?: boolean | undefined
  /** If the node is a subquery: which of its columns this is, and the expressions that replace all of them. */
  readonly column?: { readonly index: number; readonly results: string[] }
}

/** The query is refused if it meets a value for which `applies` holds. */
export interface Refusal {
  /** Undefined if the query is only warned with `time-not-compared`. */
  readonly message: string | undefined
  readonly applies: (value: NonNullable<SqlValue>) => boolean
}

export const warnings = {
  'time-without-zone':
    'A query compares a time without a zone with times that have one. A parameter then counts as UTC, and a time in the text of the query is compared as text. Add the zone, or declare a text column for local times.',
  'time-not-compared':
    'A query compares a time with a number, with other text, or with spellings that the view cannot convert there. Check the parameters, or declare a column of the type date.',
  'time-not-read':
    "A date function of a query gives null for some stored values, because SQLite cannot read them as times. Store times in ISO 8601, and give a number its unit with 'unixepoch'.",
}
export type WarningCode = keyof typeof warnings

export const aboutParameter = (index: number, reason: string): string => `parameter ${index + 1} of the query ${reason}`

/** The knowledge of the database that all plans share. */
export interface Surroundings {
  readonly spellings: Spellings
  readonly indexes: Indexes
  /** Whether SQLite's date functions can read a time with this modifier. */
  readonly givesTime: (time: SqlValue, modifier: SqlValue) => boolean
}

export class Draft {
  readonly rewrite: Rewrite
  readonly indexes: Indexes
  readonly givesTime: Surroundings['givesTime']
  /** The query sees only one partition. */
  readonly isFiltered: boolean
  readonly warnings = new Set<WarningCode>()
  /** For each operand that has any. */
  readonly refusals: Refusal[][] = []
  readonly assumptions: ((query: CheckedQuery) => boolean)[] = []
  /** The keys of the lookups of fields: those by which rows are sorted, and those that a parameter may divide into pages. */
  readonly sorted = new Set<string>()
  readonly paged = new Set<string>()
  readonly #refused = new Map<Operand, Refusal[]>()
  readonly #query: CheckedQuery
  readonly #spellings: Spellings

  constructor(query: CheckedQuery, { spellings, indexes, givesTime }: Surroundings) {
    this.rewrite = new Rewrite(query.text)
    this.indexes = indexes
    this.givesTime = givesTime
    this.isFiltered = query.partitions !== undefined
    this.#query = query
    this.#spellings = spellings
  }

  ask<T>(parameter: number, question: (value: SqlValue) => T): T {
    return this.#assume(({ values }) => question(values[parameter]!))
  }

  /** Undefined unless the operand is a literal or a parameter. */
  askConstant<T>({ node }: Operand, question: (value: SqlValue) => T): T | undefined {
    if (node.kind === 'parameter') return this.ask(node.index, question)
    return node.kind === 'literal' ? question(node.value) : undefined
  }

  /** As {@link Draft.askConstant}, but the operand may also join constants with `||`. */
  askJoined<T>(operand: Operand, question: (value: SqlValue) => T): T | undefined {
    const nodes = joinedConstantsOf(operand)
    if (nodes === undefined || nodes.length === 1) return this.askConstant(operand, question)
    return this.#assume(({ values }) => {
      const parts = nodes.map((node) => (node.kind === 'literal' ? node.value : values[node.index]!))
      return question(parts.includes(null) ? null : parts.join(''))
    })
  }

  isDate(parameter: number | undefined): boolean {
    return parameter !== undefined && this.#assume(({ dates }) => dates.has(parameter))
  }

  parameter(index: number): Facts {
    const form = this.ask(index, formOf)
    const hasTime = form === undefined ? this.ask(index, isJsonWithTimes) : isSpelling(form)
    return { ...factsOf(form, hasTime ? index : undefined), parameters: new Set([index]), isUtc: this.isDate(index) }
  }

  /** The facts of values whose forms the stored rows show. */
  stored(kind: 'text' | 'field' | 'unknown', source: Source): Facts {
    const key = JSON.stringify([source.table, source.through, source.sql])
    // Tenants whose times are spelled alike share a plan.
    const formsFor = ({ partitions, shared }: CheckedQuery) =>
      this.#spellings.of(key, source, shared?.includes(source.table) ? undefined : partitions)
    const lookUp = () => this.#assume(formsFor, haveSameMembers)
    return { ...withLookup(factsOf(kind), key, lookUp), source }
  }

  convert(operand: Operand, conversion: Conversion | undefined, layer: Layer = 'conversion'): void {
    const { node, facts } = operand
    // `x is true` would become another operator.
    if (conversion === undefined || (node.kind === 'column' && ['true', 'false'].includes(node.name))) return
    if (node.kind === 'parameter') return this.rewrite.edit(node, layer, (text) => convertedParameter(text, conversion))
    if (node.kind === 'literal' && node.value !== null) {
      const value = convert(node.value, conversion)
      const text = typeof value === 'string' ? quotedText(value) : String(value)
      if (typeof node.value === 'string' || value === node.value)
        return this.rewrite.edit(node, layer, value === node.value ? undefined : () => ` ${text} `)
    }
    this.wrap(operand, layer, (text) => this.convertedSql(text, facts, conversion))
  }

  /** The indexes of the converted expression get their twins. */
  convertedSql(sql: string, facts: Facts, conversion: Conversion | undefined): string {
    if (conversion === 'instant')
      for (const source of sourcesOf([facts]) ?? []) this.indexes.addTwins(source, conversion)
    return convertedSql(sql, conversion, facts.collation)
  }

  /** The refusal waits until the query reaches the operand, because a branch that is never taken does no harm. */
  refuse(operand: Operand, message: Refusal['message'], applies: Refusal['applies'] = () => true): void {
    const refusals = this.#refused.get(operand) ?? []
    if (refusals.push({ message, applies }) > 1) return
    this.#refused.set(operand, refusals)
    const index = this.refusals.push(refusals) - 1
    this.wrap(operand, 'check', (text) => ` _checked(${text}, ${index}) `)
  }

  wrap({ node, column }: Operand, layer: Layer, change: (text: string) => string): void {
    if (node.kind !== 'query') return this.rewrite.edit(node, layer, change)
    const { index, results } = column!
    results[index] = change(results[index]!)
    this.rewrite.edit(node, 'conversion', (text) =>
      renamed(
        node.isTable ? `select * from ${text}` : text.slice(1, -1),
        numberedNames(results.length),
        results.join(),
      ),
    )
  }

  #assume<T>(question: (query: CheckedQuery) => T, areSame = (a: T, b: T): boolean => a === b): T {
    const answer = question(this.#query)
    this.assumptions.push((query) => areSame(question(query), answer))
    return answer
  }
}

function joinedConstantsOf({ node, parts }: Operand): (Expression & { kind: 'literal' | 'parameter' })[] | undefined {
  if (node.kind === 'literal' || node.kind === 'parameter') return [node]
  const all = node.kind === 'call' && node.word === '||' ? parts!.flatMap(joinedConstantsOf) : [undefined]
  return all.every((each) => each !== undefined) ? all : undefined
}

const haveSameMembers = <T>(a: ReadonlySet<T>, b: ReadonlySet<T>): boolean =>
  a === b || (a.size === b.size && [...a].every((each) => b.has(each)))
