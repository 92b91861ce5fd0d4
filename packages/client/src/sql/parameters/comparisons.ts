/**
 * Decides what happens where a parameter meets other values, and writes the statement with those conversions.
 *
 * Invariant: wherever a time from a parameter is compared, all sides have one form that sorts by time, or one side is a column
 * of text, or a [trial](./trial.ts) examines the values, or the query is refused. Declared columns stay bare where they can, so that their indexes serve.
 */
import { isBytes } from '../../model/realm.ts'
import { columnTypes } from '../column-types.ts'
import { quoted, type CheckedQuery } from '../query.ts'
import type { SqlValue } from '../sql-view.ts'
import { convert, refusal, type Conversion } from './conversions.ts'
import { factsOf, hasOnly, hasTimes, isNumeric, isSpelledAsCell, sortsByTime, unite, type Facts } from './forms.ts'
import type { Expression, Span } from './syntax.ts'
import { mixedSpellings, Sample, type Trial } from './trial.ts'

/** Where a trial finds values: in an expression of the statement, or in a stored column. Undefined if it cannot find them. */
export type Origin =
  | { readonly expression: Expression; readonly name?: string; readonly aliasAt?: number }
  | { readonly table: string; readonly name: string }
  | undefined

interface Insertion {
  readonly at: number
  readonly rank: number
  readonly text: string
}

export interface Operand extends Facts {
  /** Undefined if the statement has no expression that could be converted, as for `*`. */
  readonly node?: Expression | undefined
  /** If the node is a subquery: which of its columns this is. */
  readonly column?: { readonly index: number; readonly count: number }
}

interface Change {
  readonly conversion: Conversion
  readonly parameter: number
}

export class Comparisons {
  readonly #query: CheckedQuery
  /** For each column of a node. A recursive table is visited several times, and the last visit decides. */
  readonly #changes = new Map<Expression, (Change | undefined)[]>()
  /** The calls of `min`, `max` and `nullif` that must compare converted values. */
  readonly #choosers = new Map<Span, Change>()
  readonly #sampled: { readonly sample: Sample; readonly origins: readonly NonNullable<Origin>[] }[] = []

  constructor(query: CheckedQuery) {
    this.#query = query
  }

  /** The operands are only compared, so each of them can be converted. */
  compare(operands: readonly Operand[], isOrdered: boolean): void {
    const all = unite(operands)
    if (all.parameters.size > 0) this.#requireTimes(operands, all)
    if (all.forms.has('epoch') && (all.forms.has('date') || all.forms.has('milliseconds')))
      throw new TypeError(
        'the query compares a column of times with the seconds or days of a parameter; compare it with the parameter itself',
      )
    const conversionOf =
      all.timeParameter === undefined ? this.#forOthers(all) : this.#forTimes(operands, all, isOrdered)
    for (const each of operands) this.#change(each, conversionOf(each), each.timeParameter ?? all.timeParameter ?? 0)
  }

  /** One of the operands becomes the result, so only a parameter itself is converted, to the form of a column beside it. */
  choose(operands: readonly Operand[]): Facts {
    const { forms } = unite(operands)
    const form = (['milliseconds', 'date'] as const).find((each) => forms.has(each))
    const converted = operands.map((each): Facts => {
      const { node, parameters, timeParameter } = each
      if (form === undefined || node?.kind !== 'parameter' || !this.#isTime(node.index))
        return { forms: each.forms, parameters, timeParameter }
      this.#change(each, form, node.index)
      return factsOf(form, node.index)
    })
    return unite(converted)
  }

  /** One of the operands becomes the result after SQLite has compared them, as in `max`, or without a call in `using`. */
  chooseByComparing(
    operands: readonly Operand[],
    call?: Span,
    origins: readonly Origin[] = operands.map(({ node }) => node && { expression: node }),
  ): Facts {
    this.#requireTimes(operands, unite(operands))
    const chosen = this.choose(operands)
    // An aggregate has one operand, and cannot be replaced.
    const isReplaceable =
      call !== undefined && operands.length > 1 && /^\w+\s*\(/.test(this.#query.text.slice(call.start, call.end))
    const change = isReplaceable ? this.#forSorting(chosen) : undefined
    if (change !== undefined) this.#choosers.set(call!, change)
    if (!isReplaceable) this.sortUnchanged({ facts: chosen, origins }, call !== undefined)
    return chosen
  }

  /** The values of one expression are only compared with each other, as in `order by`. */
  sort(operand: Operand): void {
    const change = this.#forSorting(operand)
    if (change !== undefined) this.useAs(change.conversion, operand)
  }

  /** Values are compared with each other and are also results, as in `distinct`. */
  sortUnchanged(
    { facts, origins }: { readonly facts: Facts; readonly origins: readonly Origin[] },
    isOrdered: boolean,
  ): void {
    const parameter = this.#forSorting(facts)?.parameter
    if (parameter === undefined) return
    if (!origins.every((each) => each !== undefined)) throw mixedSpellings(parameter)
    this.#sampled.push({
      sample: new Sample(parameter, facts.forms.has('date') ? 'date' : 'instant', isOrdered),
      origins,
    })
  }

  #forSorting(facts: Facts): Change | undefined {
    const { timeParameter, forms } = facts
    const isMixed = forms.has('milliseconds') ? !isNumeric(facts) : hasTimes(facts) && !sortsByTime(facts)
    if (timeParameter === undefined || !isMixed) return undefined
    if (forms.has('text') && !forms.has('date') && !forms.has('milliseconds')) {
      this.useAsText(facts)
      return undefined
    }
    return { conversion: forms.has('milliseconds') ? 'milliseconds' : 'orderedInstant', parameter: timeParameter }
  }

  useAs(conversion: Conversion, operand: Operand): void {
    if (operand.timeParameter !== undefined) this.#change(operand, conversion, operand.timeParameter)
  }

  /** A `Date` has no spelling of its own. */
  useAsText({ parameters }: Facts): void {
    for (const index of parameters)
      if (this.#query.dates.has(index))
        throw refusal(index, 'is a Date, but is used as text; declare the column with the type date, or pass text')
  }

  /** The statement and its values, with all conversions. */
  apply(): { readonly text: string; readonly values: readonly SqlValue[]; readonly trial: Trial } {
    const values = [...this.#query.values]
    const insertions: Insertion[] = []
    for (const [node, changes] of this.#changes) {
      const change = changes.find((each) => each !== undefined)
      if (change === undefined) continue
      if (node.kind === 'parameter') {
        values[node.index] = convert(values[node.index]!, change.conversion, node.index)
        continue
      }
      const [before, after] = node.kind === 'query' ? aroundQuery(changes, node.isTable) : around(change)
      insertions.push(...this.#enclosing(node, before, after))
    }
    for (const [{ start }, { conversion, parameter }] of this.#choosers) {
      insertions.push({ at: start, rank: Infinity, text: '_converted_' })
      insertions.push({
        at: this.#query.text.indexOf('(', start) + 1,
        rank: 0,
        text: `'${conversion}', ${parameter}, `,
      })
    }
    return { text: this.#textWith(insertions), values, trial: this.#trial(insertions, values) }
  }

  #trial(conversions: readonly Insertion[], values: readonly SqlValue[]): Trial {
    const statements: Trial['statements'][number][] = []
    const calls: Insertion[] = []
    const aliases = new Map<number, Insertion>()
    for (const [i, { origins }] of this.#sampled.entries()) {
      for (const origin of origins) {
        if ('table' in origin) {
          statements.push({
            text: `select _collected(${quoted(origin.name)}, ${i}) from ${quoted(origin.table)}`,
            values: [],
          })
          continue
        }
        const { expression, name, aliasAt: at } = origin
        calls.push(...this.#enclosing(expression, ' _collected(', `, ${i})`))
        // An outer query may use the name of the result.
        if (at !== undefined) aliases.set(at, { at, rank: 0, text: ` as ${quoted(name!)} ` })
      }
    }
    if (calls.length > 0)
      statements.push({ text: this.#textWith([...conversions, ...calls, ...aliases.values()]), values })
    return { statements, samples: this.#sampled.map(({ sample }) => sample) }
  }

  /** At one offset, inner expressions close first, and then outer ones open first. */
  #enclosing({ start, end }: Span, before: string, after: string): Insertion[] {
    return [
      { at: end, rank: -start, text: after },
      { at: start, rank: 1 + this.#query.text.length - end, text: before },
    ]
  }

  #textWith(unsorted: readonly Insertion[]): string {
    const insertions = unsorted.toSorted((a, b) => a.at - b.at || a.rank - b.rank)
    const pieces = insertions.map(({ at, text }, i) => this.#query.text.slice(insertions[i - 1]?.at, at) + text)
    return pieces.join('') + this.#query.text.slice(insertions.at(-1)?.at)
  }

  #forTimes(operands: readonly Operand[], all: Facts, isOrdered: boolean): (each: Operand) => Conversion | undefined {
    if (all.forms.has('milliseconds')) return (each) => (isNumeric(each) ? undefined : 'milliseconds')
    if (operands.some(isNumeric)) return (each) => (each.timeParameter === undefined ? undefined : 'number')
    if (sortsByTime(all)) return () => undefined
    if (all.forms.has('date')) return (each) => (isSpelledAsCell(each) ? undefined : 'date')
    if (!operands.some((each) => hasOnly(each, 'text')))
      return isOrdered && hasTimes(all) ? () => 'orderedInstant' : () => 'instant'
    this.useAsText(all)
    return () => undefined
  }

  /** The affinity of a column already converts the parameters of the remaining types. */
  #forOthers({ forms }: Facts): (each: Operand) => Conversion | undefined {
    const type = (['bytes', 'boolean'] as const).find((each) => forms.has(each))
    return ({ parameters }) => {
      const values = [...parameters].map((index) => this.#query.values[index])
      if (type !== undefined) return values.some((value) => typeof value === 'string') ? type : undefined
      return forms.has('field') && values.some(isBytes) ? 'hex' : undefined
    }
  }

  /** Refuses the parameters that meet times, and whose zone, unit or order of day and month would be a guess. */
  #requireTimes(operands: readonly Operand[], { forms, parameters }: Facts): void {
    const meetsTimes = forms.has('date') || operands.some((each) => each.parameters.size === 0 && hasTimes(each))
    if (!meetsTimes && !forms.has('milliseconds')) return
    const isColumn = operands.some((each) => each.node?.kind === 'column' && hasOnly(each, 'date'))
    const direct = new Set(operands.map(({ node }) => (node?.kind === 'parameter' ? node.index : undefined)))
    const fits = (value: NonNullable<SqlValue>, index: number): boolean => {
      if (forms.has('milliseconds')) return !Number.isNaN(Number(value))
      if (isColumn && direct.has(index)) return false
      if (typeof value !== 'string') return Number(value) === 0
      // A year or a month sorts rightly, and a word can stand in for null. The results of SQLite's functions have no zone.
      return /^(?:\d{4}(?:-\d\d)?|\D*)$/.test(value) || (!forms.has('date') && /^\d{4}-\d\d-/.test(value))
    }
    for (const index of parameters) {
      const value = this.#query.values[index] ?? null
      if (value === null || this.#isTime(index) || fits(value, index)) continue
      const other = meetsTimes ? 'a column of dates, so it must be' : 'a log time, so it must be milliseconds,'
      throw refusal(index, `is compared with ${other} ${columnTypes.date.takes}`)
    }
  }

  #isTime(index: number): boolean {
    return columnTypes.date.cellOf(this.#query.values[index] ?? '') !== undefined
  }

  #change(
    { node, column = { index: 0, count: 1 } }: Operand,
    conversion: Conversion | undefined,
    parameter: number,
  ): void {
    // `x is true` would become another operator.
    if (node?.kind === 'column' && ['true', 'false'].includes(node.name)) return
    if (conversion === undefined && !this.#changes.has(node!)) return
    const changes = this.#changes.get(node!) ?? Array.from({ length: column.count }, () => undefined)
    changes[column.index] = conversion && { conversion, parameter }
    this.#changes.set(node!, changes)
  }
}

const around = (change: Change | undefined): [string, string] =>
  change === undefined ? ['', ''] : [' _converted(', `, '${change.conversion}', ${change.parameter})`]

function aroundQuery(changes: readonly (Change | undefined)[], isTable = false): [string, string] {
  const names = changes.map((_, i) => `c${i}`)
  const results = names.map((name, i) => around(changes[i]).join(name))
  return [
    `(with "_compared rows"(${names.join()}) as ${isTable ? '(select * from ' : ''}`,
    `${isTable ? ')' : ''} select ${results.join()} from "_compared rows")`,
  ]
}
