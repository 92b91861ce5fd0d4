/**
 * Parses a `select` (sqlite.org/lang_select.html and lang_expr.html). SQLite has compiled the statement before, so the parser need
 * not find mistakes, and SQLite's limits bound its depth.
 */
import { foldCase } from '../columns.ts'
import { tokensOf, unquoted, type Token } from '../tokens.ts'
import {
  NotUnderstood,
  withoutCollation,
  type Arm,
  type Call,
  type CommonTable,
  type Expression,
  type IndexDefinition,
  type Join,
  type Query,
  type Relation,
  type Result,
  type Select,
  type Span,
  type Term,
} from './syntax.ts'

/** From the loosest to the tightest, each with the name that the tree gives it. */
const precedence = [
  { or: 'and' },
  { and: 'and' },
  { '= == != <> is in': '=', between: '<', 'like glob regexp match': 'like', 'not isnull notnull': 'and' },
  { '< <= > >=': '<' },
  { '& | << >>': '+' },
  { '+ -': '+' },
  { '* / %': '+' },
  { '||': 'concat', '->': 'json', '->>': 'json_extract' },
  { collate: 'collate' },
]
const operators = new Map(
  precedence.flatMap((names, level) =>
    Object.entries<string | undefined>(names).flatMap(([words, name]) =>
      words.split(' ').map((word) => [word, { level, name: name! }] as const),
    ),
  ),
)
const levelOfEquality = operators.get('=')!.level

const joinWords = ['natural', 'left', 'right', 'full', 'outer', 'inner', 'cross']
/** The words that can stand where an alias without `as` could. */
const clauseWords = new Set([
  ...joinWords,
  ...'from where group having order limit union intersect except join on using indexed not'.split(' '),
])
const queryWords = ['select', 'with', 'values']
const nameStart = /^[a-z_'"`[\x80-\uffff]/

/**
 * @param sql - a query, which may follow `explain` or `create view … as`.
 * @param offset - is added to all spans.
 * @throws NotUnderstood
 */
export const parse = (sql: string, offset = 0): Query & Span => new Parser(sql, offset).statement()

/** @param sql - a `create index`. */
export const parseIndex = (sql: string): IndexDefinition => new Parser(sql, 0).index()

const call = (name: string, ...operands: Expression[]): Call => ({ kind: 'call', name, operands })

class Parser {
  readonly #sql: string
  readonly #offset: number
  readonly #tokens: readonly Token[]
  readonly #words: readonly string[]
  #at = 0
  #parameters = 0

  constructor(sql: string, offset: number) {
    this.#offset = offset
    this.#sql = sql
    this.#tokens = tokensOf(sql)
    this.#words = this.#tokens.map(({ text }) => foldCase(text))
  }

  statement(): Query & Span {
    if (this.#take('create')) this.#at = this.#words.indexOf('as') + 1
    if (this.#take('explain')) this.#take('query', 'plan')
    const query = this.#since(this.#at, this.#query())
    this.#take(';')
    this.#expect('')
    return query
  }

  index(): IndexDefinition {
    this.#at = this.#words.indexOf('(')
    return { keys: this.#enclosed(() => this.#sortKeys()), where: this.#clause('where')[0] }
  }

  #query(): Query {
    const hasWith = this.#take('with', 'recursive') || this.#take('with')
    const commonTables = hasWith ? this.#list(() => this.#commonTable()) : []
    const arms = [this.#arm('union all')]
    while (['union', 'intersect', 'except'].includes(this.#peek()))
      arms.push(this.#arm(this.#take('union', 'all') ? 'union all' : (this.#next() as Arm['operator'])))
    const order = this.#keys('order')
    const limits = this.#clause('limit')
    if (this.#takeAny('offset', ',')) limits.push(this.#expression())
    return { commonTables, arms, order, limits }
  }

  #arm(operator: Arm['operator']): Arm {
    return this.#since(this.#at, { operator, selects: this.#selects() })
  }

  #commonTable(): CommonTable {
    const name = this.#name()
    const columns = this.#peek() === '(' ? this.#names() : undefined
    this.#expect('as')
    this.#take('not')
    this.#take('materialized')
    return { name, columns, query: this.#enclosed(() => this.#query()) }
  }

  #selects(): Select[] {
    if (this.#take('values')) {
      return this.#list(() => ({
        results: this.#operands().map((expression, i) => ({ expression, name: `column${i + 1}`, isAlias: false })),
      }))
    }
    this.#expect('select')
    const distinct = !this.#take('all') && this.#take('distinct') ? this.#since(this.#at - 1, {}) : undefined
    const results = this.#list(() => this.#result())
    const from = this.#take('from') ? this.#joins() : []
    const [[where], groups, [having]] = [this.#clause('where'), this.#keys('group'), this.#clause('having')]
    const namedWindow = (): Expression[] => {
      this.#name()
      this.#expect('as')
      return this.#window()
    }
    const windowKeys = this.#take('window') ? this.#list(namedWindow).flat() : undefined
    return [{ distinct, results, from, where, having, groups, windowKeys }]
  }

  #result(): Result {
    const first = this.#at
    if (this.#take('*')) return { allOf: undefined, span: this.#since(first, {}) }
    if (this.#peek(1) === '.' && this.#peek(2) === '*') {
      const allOf = this.#name()
      this.#take('.', '*')
      return { allOf, span: this.#since(first, {}) }
    }
    const [expression, span, alias] = [this.#expression(), this.#since(first, {}), this.#alias()]
    if (alias !== undefined) return { expression, name: alias, isAlias: true }
    const named = withoutCollation(expression)
    const text = this.#sql.slice(span.start - this.#offset, span.end - this.#offset)
    return { expression, name: named.kind === 'column' ? named.name : foldCase(text), isAlias: false, span }
  }

  #joins(): Join[] {
    const joins: Join[] = []
    let kinds: string[] = []
    let natural: Span | undefined
    do {
      const first = this.#at
      const [relation, alias] = [this.#since(first, this.#relation()), this.#alias()]
      const hint = this.#take('indexed', 'by') ? this.#since(this.#at - 2, { index: this.#name() }) : undefined
      this.#take('not', 'indexed')
      const [span, [on], clause] = [this.#since(first, {}), this.#clause('on'), this.#at]
      const using = natural ? 'natural' : this.#take('using') ? this.#names() : undefined
      const usingSpan = natural ?? (using && this.#since(clause, {}))
      joins.push({ relation, span, kinds, alias, hint, on, using, usingSpan })
      kinds = []
      natural = undefined
      while (joinWords.includes(this.#peek())) {
        kinds.push(this.#next())
        if (kinds.at(-1) === 'natural') natural = this.#since(this.#at - 1, {})
      }
    } while (this.#takeAny(',', 'join'))
    return joins
  }

  #relation(): Relation {
    if (this.#isAtSubquery) return { kind: 'query', query: this.#enclosed(() => this.#query()) }
    if (this.#peek() === '(') return { kind: 'joins', joins: this.#enclosed(() => this.#joins()) }
    const path = this.#list(() => this.#name(), '.')
    const operands = this.#peek() === '(' ? this.#operands() : []
    return { kind: 'table', name: path.at(-1)!, hasSchema: path.length > 1, operands }
  }

  #expression(levelMin = 0): Expression {
    const first = this.#at
    let left = this.#operand()
    while ((operators.get(this.#peek())?.level ?? -1) >= levelMin) left = this.#since(first, this.#operation(left))
    return left
  }

  #operation(left: Expression): Call {
    if (this.#take('not', 'null') || this.#take('notnull')) return { ...call('and', left), word: 'is not' }
    if (this.#take('isnull')) return call('and', left)
    this.#take('not')
    let word = this.#next()
    const { name, level } = operators.get(word) ?? this.#stop()
    if (word === 'in') {
      const members = this.#members()
      return {
        kind: 'call',
        name,
        operands: [left, ...members],
        word: members[0]?.kind === 'query' ? 'in select' : word,
      }
    }
    if (word === 'collate') return { ...call(name, left), word: this.#name() }
    if (word === 'between') {
      const low = this.#expression(level)
      this.#expect('and')
      return call(name, left, low, this.#expression(level + 1))
    }
    if (word === 'is') {
      if (this.#take('not') !== this.#take('distinct', 'from')) word = 'is not'
    }
    const right = this.#expression(level + 1)
    return name === 'like' && this.#take('escape')
      ? call(name, left, right, this.#expression(level + 1))
      : { ...call(name, left, right), word }
  }

  /** The right side of `in`. */
  #members(): Expression[] {
    if (this.#peek() === '(') return this.#isAtSubquery ? [this.#operand()] : this.#operands()
    const first = this.#at
    const selects = [{ results: [{ allOf: undefined }], from: [{ relation: this.#since(first, this.#relation()) }] }]
    const arms = [this.#since(first, { operator: 'union all', selects })]
    return [this.#since(first, { kind: 'query', query: { arms }, isTable: true })]
  }

  #operand(): Expression {
    const first = this.#at
    if (this.#peek() !== '(' || this.#isAtSubquery) return this.#since(first, this.#term())
    const items = this.#operands()
    return items.length === 1 ? items[0]! : this.#since(first, { kind: 'row', items })
  }

  #term(): Term {
    const word = this.#peek()
    if (this.#isAtSubquery) return { kind: 'query', query: this.#enclosed(() => this.#query()) }
    if (this.#take('?')) return { kind: 'parameter', index: this.#parameters++ }
    if (this.#take('not')) return call('and', this.#expression(levelOfEquality))
    if (this.#take('exists')) return call('and', this.#operand())
    if (this.#takeAny('+', '-', '~')) return call(word === '+' ? 'coalesce' : '+', this.#operand())
    if (this.#take('case')) return this.#case()
    if (this.#take('cast', '(')) return this.#cast()
    if (this.#takeAny('current_date', 'current_time')) return call(word.slice('current_'.length))
    if (this.#take('current_timestamp')) return call('datetime')
    if (/^\.?\d/.test(word)) return { kind: 'literal', value: Number(this.#next()) }
    if (/^(?:x?'|null$)/.test(word) && this.#peek(1) !== '.') {
      const { text } = this.#tokens[this.#at++]!
      return { kind: 'literal', value: text.startsWith("'") ? unquoted(text) : null }
    }
    if (this.#peek(1) === '(') return this.#function()
    const path = this.#list(() => this.#name(), '.')
    return { kind: 'column', table: path.at(-2), name: path.at(-1)!, hasSchema: path.length > 2 }
  }

  #case(): Call {
    const first = this.#at
    const base = this.#peek() === 'when' ? undefined : this.#expression()
    const [tests, operands] = [new Array<Expression>(), new Array<Expression>()]
    while (this.#take('when')) {
      tests.push(this.#expression())
      operands.push(...this.#clause('then'))
    }
    operands.push(...this.#clause('else'))
    this.#expect('end')
    const conditions = base === undefined ? tests : [this.#since(first, { ...call('='), operands: [base, ...tests] })]
    return { kind: 'call', name: 'coalesce', operands, conditions }
  }

  #cast(): Call {
    const operand = this.#expression()
    this.#expect('as')
    const type = this.#rest()
    return call(/char|clob|text|blob/.test(type) && !type.includes('int') ? 'concat' : 'cast', operand)
  }

  #function(): Call {
    const name = this.#name()
    this.#expect('(')
    const isDistinct = !this.#take('all') && this.#take('distinct')
    const operands =
      this.#take('*') || [')', 'order'].includes(this.#peek()) ? [] : this.#list(() => this.#expression())
    const keys = this.#keys('order')
    this.#expect(')')
    const conditions = this.#peek(1) === '(' && this.#take('filter') ? this.#enclosed(() => this.#clause('where')) : []
    const end = this.#at
    if (this.#peek(1) === '(' && this.#take('over')) keys.push(...this.#window())
    else if (this.#isAlias(1) && this.#take('over')) this.#name()
    return { kind: 'call', name, operands, keys, conditions, isDistinct, isWindow: this.#at > end }
  }

  #window(): Expression[] {
    this.#expect('(')
    if (this.#peek() !== ')' && this.#peek(2) === 'by') this.#name()
    const keys = [...this.#keys('partition'), ...this.#keys('order')]
    // SQLite takes only constant numbers as the bounds of a frame.
    this.#rest()
    return keys
  }

  /** Passes all up to the parenthesis that closes the open one, and returns those words. */
  #rest(): string {
    const first = this.#at
    for (let depth = 1; depth > 0;) {
      const word = this.#next()
      if (word === '?') this.#parameters++
      depth += Number(word === '(') - Number(word === ')')
    }
    return this.#words.slice(first, this.#at).join(' ')
  }

  #keys(word: string): Expression[] {
    return this.#take(word, 'by') ? this.#sortKeys() : []
  }

  #sortKeys(): Expression[] {
    return this.#list(() => {
      const key = this.#expression()
      this.#takeAny('asc', 'desc')
      if (this.#take('nulls')) this.#next()
      return key
    })
  }

  #clause(word: string): Expression[] {
    return this.#take(word) ? [this.#expression()] : []
  }

  #operands(): Expression[] {
    return this.#take('(', ')') ? [] : this.#enclosed(() => this.#list(() => this.#expression()))
  }

  #names(): string[] {
    return this.#enclosed(() => this.#list(() => this.#name()))
  }

  #name(): string {
    return nameStart.test(this.#peek()) ? unquoted(this.#next()) : this.#stop()
  }

  #alias(): string | undefined {
    return this.#take('as') || this.#isAlias(0) ? this.#name() : undefined
  }

  #isAlias(ahead: number): boolean {
    const word = this.#peek(ahead)
    return nameStart.test(word) && !clauseWords.has(word) && !(word === 'window' && this.#peek(ahead + 2) === 'as')
  }

  get #isAtSubquery(): boolean {
    return this.#peek() === '(' && queryWords.includes(this.#peek(1))
  }

  #list<T>(item: () => T, separator = ','): T[] {
    const items = [item()]
    while (this.#take(separator)) items.push(item())
    return items
  }

  #enclosed<T>(content: () => T): T {
    this.#expect('(')
    const result = content()
    this.#expect(')')
    return result
  }

  /** Gives a node the span from the token `first` to the last one that was read. */
  #since<const T>(first: number, node: T): T & Span {
    const last = this.#tokens[this.#at - 1]!
    return {
      ...node,
      start: this.#offset + this.#tokens[first]!.start,
      end: this.#offset + last.start + last.text.length,
    }
  }

  /** Empty at the end. */
  #peek(ahead = 0): string {
    return this.#words[this.#at + ahead] ?? ''
  }

  #next(): string {
    return this.#words[this.#at++] ?? this.#stop()
  }

  /** Passes these words if they come next. */
  #take(...words: string[]): boolean {
    const isNext = words.every((word, i) => this.#peek(i) === word)
    if (isNext) this.#at += words.length
    return isNext
  }

  #takeAny(...words: string[]): boolean {
    return words.includes(this.#peek()) && this.#take(this.#peek())
  }

  #expect(word: string): void {
    if (!this.#take(word)) this.#stop()
  }

  #stop(): never {
    throw new NotUnderstood(this.#peek())
  }
}
