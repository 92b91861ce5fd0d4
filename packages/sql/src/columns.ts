/** Checks the options `columns` and `search` of a view, and gives the cells of a value. It needs no SQLite. */
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import type { Value } from '@cipherlog/value/content'
import { FieldFinder } from '@cipherlog/value/fields/field-finder'
import { kindOf } from '@cipherlog/value/realm'
import { cellOf, columnTypes } from './column-types.ts'
import type { ColumnType, SqlColumn, SqlValue } from './types.ts'

export interface Column {
  readonly name: string
  readonly type: ColumnType
  /** The names that lead from the value to the field. */
  readonly path: readonly string[]
  readonly isSearched: boolean
  /** The column shows this fact of the write, and no field. */
  readonly of?: keyof WriteFacts
}

type WriteFacts = Readonly<Partial<Record<'by' | 'reason' | 'writer', string | undefined>>>

/** By namespace. */
export type DeclaredColumns = ReadonlyMap<string, readonly Column[]>

/** SQLite ignores the case of ASCII letters in names. */
export const foldCase = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())

/** By namespace: the further columns, and the columns in which a search looks. */
interface ColumnOptions {
  readonly columns?: Readonly<Record<string, Readonly<Record<string, SqlColumn>>>> | undefined
  readonly search?: Readonly<Record<string, readonly string[]>> | undefined
}

/** @throws TypeError, RangeError on a wrong declaration. */
export function declaredColumns(
  namespaces: readonly string[],
  { columns = {}, search = {} }: ColumnOptions,
): DeclaredColumns {
  const [typed, searched] = [new Map(entriesOf('columns', columns)), new Map(entriesOf('search', search))]
  const stranger = [...typed.keys(), ...searched.keys()].find((name) => !namespaces.includes(name))
  if (stranger !== undefined)
    throw new RangeError(`the view has no table ${stranger}; add that namespace, or leave out its columns`)
  return new Map(namespaces.map((name) => [name, columnsOf(name, typed.get(name), searched.get(name))]))
}

function columnsOf(table: string, typed: Readonly<Record<string, SqlColumn>> = {}, searched: readonly string[] = []) {
  checkArgument(`search.${table}`, searched, 'Array')
  for (const name of searched) checkArgument(`a column of search.${table}`, name, 'string')
  const declared = new Map(entriesOf(`columns.${table}`, typed))
  for (const name of searched) if (!declared.has(name)) declared.set(name, 'text')
  const names = new Set<string>()
  return [...declared].map(([name, column]): Column => {
    const what = `the column ${name} of ${table}`
    checkArgument(what, column, 'string', 'object')
    if (typeof column === 'object')
      checkOptions('column', column, { type: ['string'], field: ['string', 'Array'], of: ['string'] })
    const { type, field = name } = typeof column === 'string' ? { type: column, field: undefined } : column
    if (!Object.hasOwn(columnTypes, type))
      throw new RangeError(`${what} needs one of the types ${Object.keys(columnTypes).join(', ')}`)
    const path = [field].flat()
    for (const step of path) checkArgument(`the field of ${what}`, step, 'string')
    if (name === '' || name.includes('\0')) throw new RangeError(`a column of ${table} needs a name without U+0000`)
    if (names.has(foldCase(name))) throw collision(table, { name, type, path }, 'another one, since SQL ignores case')
    names.add(foldCase(name))
    const isSearched = searched.includes(name)
    if (isSearched && type !== 'text') throw new RangeError(`${what} is searched, so its type must be text`)
    if (typeof column === 'string' || column.of === undefined) return { name, type, path, isSearched }
    if (!['by', 'reason', 'writer'].includes(column.of) || type !== 'text' || column.field !== undefined)
      throw new RangeError(`${what} needs of: 'by', 'reason' or 'writer', the type text, and no field`)
    return { name, type, path, isSearched, of: column.of }
  })
}

function entriesOf<T>(what: string, record: Readonly<Record<string, T>>): [string, T][] {
  // An array or a map would count as empty.
  if (kindOf(record) !== 'Object') throw new TypeError(`${what} must be a plain object`)
  return Object.entries(record)
}

export const builtInOf = (isLog: boolean) => ({
  id: 'integer primary key',
  [isLog ? 'tags' : 'name']: 'text',
  partition: 'text',
  value: 'text',
  position: 'text',
  time: 'integer',
  expires: 'integer',
})

/** @throws RangeError if a declared column has the name of a built-in one. */
export function requireFreeNames(table: string, isLog: boolean, columns: readonly Column[]): void {
  const taken = columns.find(({ name }) => ['rowid', ...Object.keys(builtInOf(isLog))].includes(foldCase(name)))
  if (taken !== undefined) throw collision(table, taken, `the built-in column ${foldCase(taken.name)}`)
}

function collision(table: string, { name, type, path }: Omit<Column, 'isSearched'>, other: string): RangeError {
  const field = JSON.stringify(path.length === 1 ? path[0] : path)
  return new RangeError(
    `the column ${name} of ${table} collides with ${other}; rename it, as in my_${name}: { type: '${type}', field: ${field} }, or for the command ${table}.my_${name}=${type}:${path.length === 1 ? path[0] : field}`,
  )
}

export interface DeclaredCells {
  /** One for each column. It is null for a misfit. */
  readonly cells: readonly SqlValue[]
  /** The columns whose field has another type. */
  readonly misfits: readonly Column[]
}

/** @param onFound - is called for each column whose field the value has, even if that is null. */
export function cellsOf(
  columns: readonly Column[],
  value: Value | undefined,
  onFound?: (column: Column) => void,
  facts: WriteFacts = {},
): DeclaredCells {
  const finder = new FieldFinder(value)
  const misfits: Column[] = []
  const cells = columns.map((column) => {
    const field = column.of === undefined ? finder.find(column.path) : { value: facts[column.of] ?? null }
    if (field !== undefined) onFound?.(column)
    const cell = cellOf(column.type, field?.value)
    if (cell === undefined) misfits.push(column)
    return cell ?? null
  })
  return { cells, misfits }
}
