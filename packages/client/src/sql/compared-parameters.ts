/**
 * Finds the parameters that a query compares directly with a declared column, or with a field of JSON. SQLite compares values of
 * different types without an error, so such a parameter must get the form in which the view stores the other side.
 */
import { foldCase, type DeclaredColumns } from './columns.ts'
import type { ColumnType } from './sql-view.ts'

/** The affinity of a column already converts the parameters of the other types. */
const convertedTypes = ['date', 'bytes', 'boolean'] as const

export type Counterpart = (typeof convertedTypes)[number] | 'field'

/** The patterns see each token as one letter. Besides these, C is a column of the wanted type, L a text, and w any other token. */
const letters = new Map([
  ...Object.entries({ between: 'b', and: 'a', in: 'i', is: 's', not: 'n', json_extract: 'J' }),
  ...Array.from('<>=!', (each) => [each, 'o'] as const),
  ...Array.from('+-*/%|&~', (each) => [each, 'm'] as const),
  ...Array.from('?(),.', (each) => [each, each] as const),
])

/** Matches the parameters beside an operand, unless arithmetic makes them part of an expression. */
function comparisonsWith(endOfOperand: string, startOfOperand: string): RegExp {
  const after = String.raw`(?:o+|sn?)\?(?!m)|n?b[?L]a(?:[?L](?!m))?|n?i\((?:[?L],?(?!m))+`
  const before = String.raw`(?<!m)\?(?=(?:o+|sn?)(?:w\.){0,2}(?:${startOfOperand}))`
  return new RegExp(`(?<=${endOfOperand})(?:${after})|${before}`, 'g')
}

const withColumn = comparisonsWith(String.raw`(?<!m(?:w\.){0,2})C`, 'C(?!m)')
/** `moo` is the operator `->>`. */
const withField = comparisonsWith(String.raw`moo[Lw?]|J\([^()]*\)`, 'wmoo|J')

/** By the index of the parameter. */
export function counterpartsIn(tokens: readonly string[], columns: DeclaredColumns): ReadonlyMap<number, Counterpart> {
  const words = tokens.map(nameOf)
  const types = typesIn(words, columns)
  const counterparts = new Map<number, Counterpart>()
  for (const counterpart of ['field', ...convertedTypes] as const) {
    const letterOf = (word: string, i: number): string =>
      types.get(word) === counterpart && words[i + 1] !== '.' && words[i + 1] !== '('
        ? 'C'
        : (letters.get(word) ?? (word.startsWith("'") ? 'L' : 'w'))
    const marked = words
      .map(letterOf)
      .join('')
      .replaceAll(counterpart === 'field' ? withField : withColumn, (found) => found.replaceAll('?', '!'))
    for (const [index, mark] of (marked.match(/[?!]/g) ?? []).entries())
      if (mark === '!') counterparts.set(index, counterpart)
  }
  return counterparts
}

/** A word or a quoted name as SQLite compares it. Other tokens keep their first character. */
const nameOf = (token: string): string =>
  foldCase(/^["`[]/.test(token) ? token.slice(1, -1).replaceAll('""', '"') : token)

/** The type of each declared name. It is undefined if the name can mean several things in this query. */
function typesIn(words: readonly string[], columns: DeclaredColumns): ReadonlyMap<string, ColumnType | undefined> {
  const typesOf = (tables: readonly string[]) => {
    const types = new Map<string, ColumnType | undefined>()
    for (const { name, type } of tables.flatMap((table) => columns.get(table)!)) {
      const key = foldCase(name)
      types.set(key, types.has(key) && types.get(key) !== type ? undefined : type)
    }
    return types
  }
  const tables = [...columns.keys()]
  // A query can also reach a table through a view of the schema.
  const types = new Map([...typesOf(tables), ...typesOf(tables.filter((table) => words.includes(foldCase(table))))])
  // In a single select, a column hides an alias. A subquery can give its name to the result of a function.
  if (words.indexOf('select') !== words.lastIndexOf('select'))
    for (const [i, word] of words.entries())
      if (word === ')') types.delete(words[words[i + 1] === 'as' ? i + 2 : i + 1] ?? '')
  return types
}
