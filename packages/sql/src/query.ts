/**
 * Checks a query before SQLite sees it, and converts its parameters and results.
 *
 * Not every runtime has an authorizer, and some pragmas take effect while they are compiled. So the first word of a query decides:
 * SQLite compiles only the first statement of a text, and `query_only` stops the writes that can follow `with`.
 */
import { BoundedCache, CipherlogError } from '@cipherlog/core'
import { checkArgument } from '@cipherlog/value/arguments'
import { checkedPartition } from '@cipherlog/value/content'
import { isBytes, isDate, kindOf } from '@cipherlog/value/realm'
import { columnTypes } from './column-types.ts'
import type { DeclaredColumns } from './columns.ts'
import type { SqlParameter, SqlTable, SqlValue } from './types.ts'
import { tokensOf } from './tokens.ts'
import { allWords } from './words.ts'

export interface CheckedQuery {
  readonly text: string
  readonly values: readonly SqlValue[]
  /** The indexes of the values that were given as a `Date`. They are spelled as a column of dates spells them. */
  readonly dates: ReadonlySet<number>
  readonly columns: DeclaredColumns
  /** The statement only shows the plan of a query. */
  readonly isExplain: boolean
  /** If the query sees only one partition: its spellings. */
  readonly partitions?: Partitions | undefined
  /** With `partitions`: the tables that it sees whole, in lower case. */
  readonly shared?: readonly string[] | undefined
}

/** A partition in NFC, and as it was given, which is how early versions stored it. */
export type Partitions = readonly [composed: string, given: string]

/** @throws RangeError on an invalid partition. */
export const spellingsOf = (partition: string): Partitions => [checkedPartition(partition), partition]

export interface CheckedText extends Pick<CheckedQuery, 'isExplain'> {
  /** The number of parameters. */
  readonly count: number
}

/** A cache by the text of a query holds at most 256 texts, and fewer long ones. */
export const cacheOfQueries = <V>(): BoundedCache<string, V> => new BoundedCache(256 * 1024)
export const weightOf = (text: string): number => Math.max(1024, 4 * text.length)

export const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`

export const quotedText = (text: string): string => `'${text.replaceAll("'", "''")}'`

/** No namespace has a space in its name. */
export const textIndexNameOf = (namespace: string): string => quoted(`search ${namespace}`)

/** The query of a search, and its parameters. @throws RangeError on too many words, or an invalid partition. */
export function searchQueryOf(
  namespace: string,
  words: string,
  { partition, limit = -1 }: { readonly partition?: string | undefined; readonly limit?: number | undefined } = {},
): [text: string, parameters: SqlParameter[]] {
  const forms = partition === undefined ? [] : spellingsOf(partition)
  const where = partition === undefined ? '' : 'where t.partition in (?, ?)'
  // A cross join keeps SQLite from searching once for each row of the partition.
  const rows = `${textIndexNameOf(namespace)}(?) s cross join ${quoted(namespace)} t on t.id = s.rowid`
  return [`select t.* from ${rows} ${where} order by s.rank, t.id limit ?`, [allWords(words), ...forms, limit]]
}

/** A parameter that is bound as a real, also if it is a whole number. */
export const realParameter = (value: number): SqlParameter => Object(value) as number

export const sqlError = (message: string, cause?: unknown): CipherlogError =>
  new CipherlogError('ERR_SQL', message, { cause })

/** Divides a text into the statements that end with a semicolon, and the rest. Both leave out what is only a comment. */
export function splitStatements(text: string): { readonly statements: string[]; readonly rest: string } {
  const statements: string[] = []
  let start = 0
  for (const { text: found, start: index } of tokensOf(text)) {
    if (found !== ';') continue
    statements.push(text.slice(start, index))
    start = index + 1
  }
  const rest = text.slice(start)
  // A comment that is still open would swallow a further word.
  const isBlank = tokensOf(rest).length === 0 && tokensOf(`${rest}\nword`).length === 1
  return { statements: statements.filter((each) => tokensOf(each).length > 0), rest: isBlank ? '' : rest }
}

/** @throws CipherlogError `ERR_SQL`; TypeError, RangeError on invalid parameters. */
export function checkQuery(
  text: string,
  parameters: readonly SqlParameter[],
  columns: DeclaredColumns = new Map(),
  known?: BoundedCache<string, CheckedText>,
): CheckedQuery {
  checkArgument('the query', text, 'string')
  checkArgument('the parameters of a query', parameters, 'Array')
  let checked = known?.get(text)
  if (checked === undefined) {
    checked = checkText(text)
    known?.set(text, checked, weightOf(text))
  }
  const { count, isExplain } = checked
  // SQLite would take null for a missing one.
  if (count !== parameters.length)
    throw sqlError(`Give one parameter for each ? of the query: ${count}, not ${parameters.length}.`)
  const values = Array.from(parameters, bindable)
  const dates = new Set(parameters.flatMap((each, i) => (isDate(each) ? i : [])))
  return { text, values, dates, columns, isExplain }
}

function checkText(text: string): CheckedText {
  // SQLite would ignore the rest.
  if (text.includes('\0'))
    throw sqlError('The query has the character U+0000; if it comes from a file, save that as UTF-8.')
  const tokens = tokensOf(text).map((each) => each.text)
  if (!/^(?:explain (?:query plan )?)?(?:select|with|values) /i.test(tokens.slice(0, 5).join(' ')))
    throw sqlError('A view is read-only; begin the query with select, with or values.')
  if (tokens.slice(0, -1).includes(';')) throw sqlError('Give one statement for each query.')
  if (tokens.some((each) => /^(?:[:@$#]|\?\d)/.test(each)))
    throw sqlError('Parameters have no names or numbers; write each one as ?.')
  return { count: tokens.filter((each) => each === '?').length, isExplain: /^explain$/i.test(tokens[0]!) }
}

function bindable(parameter: SqlParameter, index: number): SqlValue {
  if (typeof parameter === 'object' && kindOf(parameter) === 'Number') return Number(parameter)
  // Node binds every number as a real, and the text of that is 5.0.
  if (typeof parameter === 'boolean' || Number.isSafeInteger(parameter)) return BigInt(parameter as number)
  if (isDate(parameter)) {
    const cell = columnTypes.date.cellOf(parameter)
    if (cell !== undefined) return cell
    throw new TypeError(`parameter ${index + 1} of the query must be a valid Date of the years 0 to 9999`)
  }
  if (parameter === null || isBytes(parameter)) return parameter
  if (typeof parameter !== 'bigint') checkArgument(`parameter ${index + 1} of the query`, parameter, 'string', 'number')
  if (Number.isNaN(parameter) || (typeof parameter === 'bigint' && BigInt.asIntN(64, parameter) !== parameter))
    throw new RangeError(`parameter ${index + 1} of the query is ${parameter}, which SQLite cannot hold`)
  return parameter
}

/** @throws CipherlogError `ERR_SQL` if an object would lose a column. */
export function objectsOf({ columns, rows }: SqlTable): Record<string, SqlValue>[] {
  const repeated = columns.find((name, i) => columns.indexOf(name) !== i)
  if (repeated !== undefined) throw sqlError(`The result has two columns called ${repeated}; rename one with \`as\`.`)
  // A copy of one object is several times faster than `Object.fromEntries`, and also has a column `__proto__` as its own.
  const empty: Record<string, SqlValue> = Object.fromEntries(columns.map((name) => [name, null]))
  return rows.map((row) => {
    const object = { ...empty }
    for (let i = 0; i < columns.length; i++) object[columns[i]!] = row[i]!
    return object
  })
}
