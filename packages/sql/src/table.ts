/**
 * The rows of one namespace. Queries read a table with its name. A second table has what the log's commands know of each row,
 * such as its stored key, and a deletion there deletes the row. A record that does not fit the columns has a problem there,
 * so the problem ends when the record is replaced, erased or expired.
 *
 * Invariants: names and values are always bound, and never become SQL text. Rows are inserted and deleted but never updated, so
 * two triggers of an application see every change.
 */
import type { StatementSync } from 'node:sqlite'
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import { partitionedNameBytes } from '@cipherlog/format'
import type { Attribution, RecordWriter } from '@cipherlog/value/attribution'
import type { Tags, UnreadableValue, Value } from '@cipherlog/value/content'
import { isBytes } from '@cipherlog/value/realm'
import { columnTypes } from './column-types.ts'
import { builtInOf, cellsOf, requireFreeNames, type Column } from './columns.ts'
import { isFaultOfSql } from './connection.ts'
import type { Database } from './database.ts'
import { quoted, type Partitions } from './query.ts'
import type { Change, SqlValue } from './types.ts'
import { textIndexOf } from './text-search.ts'

export interface TableLayout {
  readonly namespace: string
  readonly isLog: boolean
  readonly columns: readonly Column[]
  /** The caller's choice for a record that does not fit. Unless it is skipped, its row has null in the cells concerned. */
  readonly misfits?: 'kept' | 'skipped' | undefined
}

export interface Row {
  /** The stored key under the current name key, or the position of an append. */
  readonly key: Uint8Array | string
  /** The stored key of the value, if that is under an earlier name key; the partition id of an append. */
  readonly otherKey?: Uint8Array | undefined
  readonly record: RowRecord
  readonly time: number
  readonly expires: number | undefined
}

interface RowRecord extends Attribution {
  readonly name: string | undefined
  readonly partition?: string
  readonly tags?: Tags
  readonly value: Value | undefined
  readonly position: string
  readonly client: Uint8Array
  readonly subjectId?: string
  readonly writer?: RecordWriter
}

/** An {@link UnreadableValue} as JSON. */
interface Problem extends Pick<CipherlogError, 'code' | 'message' | 'details'> {
  /** In hex. */
  readonly client: string
  readonly position: string
  /** The columns that lack their field. Empty if the whole record is affected. */
  readonly unfit: readonly string[]
  readonly partition: string | null
}

/** The cells of one record in both tables. */
interface Cells {
  readonly ofKey: SqlValue[]
  /** Empty if the record gets no row. */
  readonly ofRow: SqlValue[]
  readonly problem: Problem | undefined
}

export const howToSkip = 'skip such records with `onProblem` (`--skip-unreadable` for the command)'
const howToKeep = 'keep their rows with `onMisfit` (`--keep-misfits`)'

/** Running a statement costs more than storing one small row. */
const rowsPerInsertMax = 64
/** SQLite's limit for one statement. */
const parametersMax = 32_766
const keyWidth = 7

const [unfitOf, partitionOf] = ["problem ->> 'unfit'", "problem ->> 'partition'"]

const repeated = (text: string, count: number): string => new Array<string>(count).fill(text).join()

/** `flat` takes longer than SQLite needs to store the cells. */
const joined = (lists: readonly SqlValue[][]): SqlValue[] => new Array<SqlValue>().concat(...lists)

/** No namespace has a space in its name. */
const namesOf = (namespace: string) => ({
  rows: quoted(namespace),
  keys: quoted(`_keys ${namespace}`),
  gone: quoted(`_gone ${namespace}`),
})

export class Table {
  /** The declared columns whose field no record has had since the load began. */
  readonly unseen: Set<string>
  readonly #statements
  readonly #layout: TableLayout
  readonly #database: Database
  readonly #rowsPerInsert: number
  #lastId: number

  /** @throws RangeError if a declared column has the name of a built-in one. */
  static create(database: Database, { namespace, isLog, columns }: TableLayout): void {
    const { rows, keys, gone } = namesOf(namespace)
    const named = (kind: string): string => quoted(`_${kind} ${namespace}`)
    const builtIn = builtInOf(isLog)
    requireFreeNames(namespace, isLog, columns)
    const definitions = [
      ...Object.entries(builtIn).map((each) => each.join(' ')),
      ...columns.map(({ name, type }) => `${quoted(name)} ${columnTypes[type].affinity}`),
    ]
    // A file keeps traces of deleted rows until it is rewritten, so it notes their subjects.
    const noteSubject =
      database.file === undefined ? '' : `insert or ignore into ${gone} select old.subject where old.subject not null;`
    database.exec(`
      create table ${rows} (${definitions.join()});
      create table ${keys} (key primary key, id integer, earlier, subject, origin, expires integer, problem) without rowid;
      create table ${gone} (subject primary key) without rowid;
      create trigger ${named('delete')} after delete on ${keys}
        begin delete from ${rows} where id = old.id; ${noteSubject} end;
      create index ${named('unfit')} on ${keys} (${unfitOf}, ${partitionOf}) where problem not null;
      ${textIndexOf(namespace, columns)}`)
    for (const column of ['earlier', 'subject', 'expires', 'problem'])
      database.exec(`create index ${named(column)} on ${keys} (${column}) where ${column} not null`)
  }

  /** Blinded names arrive in no order, so an index is built much faster from all of them than row by row. */
  static indexNames(database: Database, { namespace, isLog }: TableLayout): void {
    if (!isLog)
      database.exec(`create index if not exists ${quoted(`_name ${namespace}`)} on ${quoted(namespace)} (name)`)
  }

  /** @param onRemove - is called for each partition that loses a row, unless a put replaces that row. */
  constructor(
    database: Database,
    layout: TableLayout,
    onRemove: (change: Change) => void,
    unseen: readonly string[] = layout.columns.map(({ name }) => name),
  ) {
    const { rows, keys, gone } = namesOf(layout.namespace)
    const columns = [...Object.keys(builtInOf(layout.isLog)), ...layout.columns.map(({ name }) => quoted(name))]
    const adding = (table: string, width: number, count: number): StatementSync =>
      database.prepare(`insert into ${table} values ${repeated(`(${repeated('?', width)})`, count)}`)
    const removing = (condition: string) => {
      const partitions = database.prepare(
        `select distinct partition from ${rows} where id in (select id from ${keys} where ${condition})`,
      )
      const deletion = database.prepare(`delete from ${keys} where ${condition}`)
      return (...parameters: SqlValue[]): void => {
        for (const { partition } of partitions.all(...parameters))
          onRemove({ namespace: layout.namespace, partition: (partition as string | null) ?? undefined })
        deletion.run(...parameters)
      }
    }
    this.#rowsPerInsert = Math.min(rowsPerInsertMax, Math.floor(parametersMax / columns.length))
    this.#statements = {
      addKey: adding(keys, keyWidth, 1),
      addKeys: adding(keys, keyWidth, this.#rowsPerInsert),
      addRow: adding(`${rows} (${columns.join()})`, columns.length, 1),
      addRows: adding(`${rows} (${columns.join()})`, columns.length, this.#rowsPerInsert),
      removeReplaced: database.prepare(`delete from ${keys} where key = ?`),
      remove: removing('key = ?'),
      removeEarlier: removing('earlier = ?'),
      removeRange: removing('key between ? and ? and length(key) = ?'),
      // Without `temp`, a namespace with the name of a function would hide it.
      removeSubject: removing('subject = ? and origin in (select value from temp.json_each(?))'),
      forgetSubject: database.prepare(`delete from ${gone} where subject = ?`),
      forgetSubjects: database.prepare(`delete from ${gone}`),
      nextExpiry: database.prepare(`select cast(min(expires) as real) time from ${keys} where expires not null`),
      lastDue: database.prepare(`select max(expires) time from ${keys} where expires <= ?`),
      expire: removing('expires <= ?'),
      lacksPartitions: database.prepare(
        `select exists (select 1 from ${rows}) and not exists (select 1 from ${rows} where partition >= '') lacks`,
      ),
      problems: database.prepare(`select problem from ${keys} where problem not null limit ?`),
      nextUnfit: database.prepare(
        `select ${unfitOf} unfit, problem from ${keys} where problem not null and ${unfitOf} > ? order by 1 limit 1`,
      ),
      unfitInPartition: database.prepare(
        `select problem from ${keys} where problem not null and ${unfitOf} = ? and ${partitionOf} in (?, ?) limit 1`,
      ),
    }
    this.unseen = new Set(unseen)
    this.#layout = layout
    this.#database = database
    this.#lastId = Number(database.prepare(`select max(id) id from ${rows}`).get()!['id'])
  }

  get hasHadRecords(): boolean {
    return this.#lastId > 0
  }

  /** @returns the problem of a record that does not fit. */
  put(row: Row): UnreadableValue | undefined {
    const { addKey, addRow, removeReplaced } = this.#statements
    const { ofKey, ofRow, problem } = this.#cellsOf(row)
    try {
      removeReplaced.run(row.key)
      addKey.run(...ofKey)
      if (ofRow.length > 0) addRow.run(...ofRow)
    } catch (cause) {
      if (!isFaultOfSql(cause)) throw cause
      const message = `${this.#describe(row)} breaks the schema: ${cause.message}. Correct the record or the schema.`
      throw new CipherlogError('ERR_SQL', message, { cause, details: { position: row.record.position } })
    }
    return problem && unreadableOf(problem)
  }

  /** As {@link Table.put}, for rows whose keys are all new. */
  addAll(rows: readonly Row[]): void {
    for (let at = 0; at < rows.length; at += this.#rowsPerInsert) {
      const some = rows.slice(at, at + this.#rowsPerInsert)
      if (some.length < this.#rowsPerInsert || !this.#addTogether(some)) for (const row of some) this.put(row)
    }
  }

  /** The records that do not fit. @param limit - default: all. */
  problems(limit = -1): UnreadableValue[] {
    const found = this.#statements.problems.all(limit)
    return found.map(({ problem }) => unreadableOf(JSON.parse(problem as string) as Problem))
  }

  /** A record that a query of these columns would misread. It costs one lookup for each set of columns that some record misfits. */
  findMisfit(columns: readonly string[], partitions?: Partitions): UnreadableValue | undefined {
    const { nextUnfit, unfitInPartition } = this.#statements
    for (let row = nextUnfit.get(''); row !== undefined; row = nextUnfit.get(row['unfit']!)) {
      const unfit = JSON.parse(row['unfit'] as string) as string[]
      if (unfit.length > 0 && !unfit.some((name) => columns.includes(name))) continue
      const found = partitions === undefined ? row : unfitInPartition.get(row['unfit']!, ...partitions)
      if (found !== undefined) return unreadableOf(JSON.parse(found['problem'] as string) as Problem)
    }
    return undefined
  }

  /** Whether the table has rows, and none of them has a partition. */
  lacksPartitions(): boolean {
    return this.#statements.lacksPartitions.get()!['lacks'] === 1
  }

  remove(key: Row['key']): void {
    this.#statements.remove(key)
    this.#statements.removeEarlier(key)
  }

  removePartition(id: Uint8Array): void {
    const last = new Uint8Array(partitionedNameBytes).fill(0xff)
    last.set(id)
    this.#statements.removeRange(id, last, last.length)
    this.#statements.removeEarlier(id)
  }

  /**
   * Removes the rows of a subject that were written in one of these logs.
   * @returns whether the file may have traces of the subject.
   */
  removeSubject(subjectId: string, origins: readonly string[]): boolean {
    this.#statements.removeSubject(subjectId, JSON.stringify(origins))
    return this.#statements.forgetSubject.run(subjectId).changes > 0
  }

  /** Call it when the file has no traces of deleted rows. */
  forgetSubjects(): void {
    this.#statements.forgetSubjects.run()
  }

  /** The earliest expiry time; Infinity if no row has one. */
  nextExpiry(): number {
    return (this.#statements.nextExpiry.get()!['time'] as number | null) ?? Infinity
  }

  /** The latest expiry time that has passed; -Infinity if no row has one. */
  lastDue(now: number): number {
    return (this.#statements.lastDue.get(now)!['time'] as number | null) ?? -Infinity
  }

  expire(now: number): void {
    this.#statements.expire(now)
  }

  /** @returns false if a record is at fault. Adding the rows singly then names it. */
  #addTogether(rows: readonly Row[]): boolean {
    const cells = rows.map((row) => this.#cellsOf(row))
    if (cells.some(({ ofRow }) => ofRow.length === 0)) return false
    this.#statements.addKeys.run(...joined(cells.map(({ ofKey }) => ofKey)))
    try {
      this.#statements.addRows.run(...joined(cells.map(({ ofRow }) => ofRow)))
      return true
    } catch (error) {
      // A trigger can roll the whole transaction back.
      if (isFaultOfSql(error) && this.#database.isInTransaction) return false
      throw error
    }
  }

  #cellsOf(row: Row): Cells {
    const { key, otherKey = null, record, time, expires = null } = row
    const { name, tags = {}, partition = null, value, position, subjectId = null } = record
    const { namespace, isLog, columns, misfits: choice } = this.#layout
    const id = ++this.#lastId
    const json = isJson(value) ? JSON.stringify(value) : JSON.stringify(value, asJson)
    const facts = columns.some(({ of }) => of !== undefined)
      ? { by: record.by, reason: record.reason, writer: record.writer?.label ?? toHex(record.client) }
      : undefined
    const { cells, misfits } = cellsOf(columns, value, (column) => this.unseen.delete(column.name), facts)
    let ofRow: SqlValue[] = [
      id,
      isLog ? JSON.stringify(tags) : name!,
      partition,
      json,
      position,
      time,
      expires,
      ...cells,
    ]
    const advise = (remedy: string): string =>
      choice === 'kept' ? 'Its row has null there.' : `${remedy}, ${howToSkip}, or ${howToKeep}.`
    let error: CipherlogError | undefined
    let unfit = misfits.map((column) => column.name)
    if (misfits.length > 0) {
      const which = misfits.map((column) => `the column ${column.name}, which takes ${columnTypes[column.type].takes}`)
      const message = `${this.#describe(row)} does not fit ${which.join(', nor ')}. ${advise('Correct the type, replace or erase the record')}`
      error = new CipherlogError('ERR_SQL', message, {
        details: { position, namespace, column: unfit[0], columns: unfit },
      })
    }
    if (this.#database.cutsText && hasNul(JSON.stringify([name, partition, tags, facts]) + json)) {
      const message = `${this.#describe(row)} has the character U+0000, at which this runtime cuts the text of a result. ${advise('Use Node.js')}`
      error = new CipherlogError('ERR_UNSUPPORTED_RUNTIME', message, {
        details: { ...error?.details, position, namespace },
      })
      unfit = []
      ofRow = ofRow.map((cell) => (typeof cell === 'string' && (cell.includes('\0') || hasNul(cell)) ? null : cell))
    }
    const hasRow = error === undefined || choice !== 'skipped'
    const problem = error && {
      code: error.code,
      message: error.message,
      details: error.details,
      client: toHex(record.client),
      position,
      unfit,
      partition,
    }
    const origin = subjectId && position.slice(0, position.lastIndexOf('#'))
    const ofKey = [
      key,
      hasRow ? id : null,
      otherKey,
      subjectId,
      origin,
      expires,
      problem ? JSON.stringify(problem) : null,
    ]
    return { ofKey, ofRow: hasRow ? ofRow : [], problem }
  }

  #describe({ record: { name, partition, position } }: Row): string {
    const { namespace, isLog } = this.#layout
    const record = isLog ? 'The record' : `The record ${JSON.stringify(name)}`
    const where = partition === undefined ? namespace : `${namespace}, partition ${JSON.stringify(partition)},`
    return `${record} of ${where} at ${position}`
  }
}

function unreadableOf({ code, message, details, client, position }: Problem): UnreadableValue {
  return { position, client: fromHex(client), error: new CipherlogError(code, message, { details }) }
}

const hasNul = (json: string): boolean => json.replaceAll('\\\\', '').includes('\\u0000')

/** Whether a value needs no replacer, which makes `JSON.stringify` several times slower. */
function isJson(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  if (typeof value !== 'object' || value === null) return typeof value !== 'bigint'
  return !isBytes(value) && Object.values(value).every(isJson)
}

/** TypeScript does not know this function of ECMAScript 2026 yet. */
const rawJson = (text: string): unknown => (JSON as unknown as { rawJSON(text: string): unknown }).rawJSON(text)

/**
 * Bytes appear as the agent shows them, and the infinities and NaN as SQLite writes them. `value` has passed `toJSON`, which a date
 * and a Buffer have.
 */
function asJson(this: Readonly<Record<string, Value>>, name: string, value: unknown): unknown {
  if (typeof value === 'object') return isBytes(this[name]) ? toHex(this[name]) : value
  if (typeof value === 'bigint') return rawJson(String(value))
  return value === Infinity || value === -Infinity ? rawJson(value > 0 ? '9e999' : '-9e999') : value
}
