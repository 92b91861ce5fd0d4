/**
 * Knows how the times and numbers of a stored expression, such as `value->>'at'`, are spelled. It reads the table once, and then
 * only the rows that temporary triggers have reported.
 *
 * Invariant: the forms are those of the present rows, so a deleted record changes neither an answer nor its cost. Only an expression
 * that has failed on a row stays `unseen` until the table is read again.
 */
import { isOtherDate, timeLengthMax } from '@cipherlog/value/fields/times'
import { isFaultOfSql, type Connection } from '../connection.ts'
import { quoted, quotedText, type Partitions } from '../query.ts'
import type { SqlValue } from '../types.ts'
import { numberSpelledBy } from './conversions.ts'
import { formOf, isOffset, isSpelling, shapeOf, type Form, type Source } from './forms.ts'

/** A row is known by its primary key, as a list of SQL literals. */
type RowKey = string

/** Present rows that have one form. When the last is deleted, only a scan can show whether others remain. */
interface Examples {
  readonly rows: Set<RowKey>
  /** No other row has the form, so that scan is not needed. */
  areAll: boolean
}

interface Seen {
  readonly table: string
  /** Only these rows count, so that no other tenant's record decides the answer to a query. */
  readonly partitions: Partitions | undefined
  /** A change replaces the set, so that a plan can tell. */
  forms: ReadonlySet<Form>
  readonly examples: Map<Form, Examples>
  /** Undefined if all rows must be read. */
  unread: RowKey[] | undefined
  unreadMax: number
}

/** The expression that was used least recently is forgotten. */
const expressionsMax = 1024
/** A writer can invent any number of zones. */
const formsMax = 64
/** After this many writes without a query, and a tenth of the table, reading it again costs little more than the writes did. */
const unreadMin = 10_000
/** Each partition that is queried notes the writes of all the others too. */
const unreadOfPartitionMin = 100
/** So many rows of one form must be deleted to cause a scan. */
const examplesMax = 32

const unseen: ReadonlySet<Form> = new Set(['unseen'])

/** Most other texts are left out by SQLite, which is faster. */
const mayBeDate = `x glob '[0-9][0-9][0-9][0-9]-*' or substr(x, 1, 10) glob '[0-9]*[./-]*[0-9][./-]*'
  or substr(x, 1, 30) glob '*[A-Za-z]* [12][0-9][0-9][0-9]*'`
const mayBeNumber = `x not glob '*[^0-9eE+.-]*' or x like '-inf%'`

const formOfStored = (value: SqlValue): Form | undefined =>
  (value === 0 ? 'zero' : formOf(value)) ??
  (numberSpelledBy(value) !== undefined ? 'numeral' : isOtherDate(value as string) ? 'otherDate' : undefined)

function note(examples: Seen['examples'], row: RowKey, value: SqlValue): void {
  const known = examples.get(typeof value === 'string' ? shapeOf(value) : formOfStored(value)!)
  if (known?.rows.size === examplesMax && !known.areAll) return
  let form = formOfStored(value)
  if (form === undefined) return
  if (!examples.has(form) && isSpelling(form) && examples.size >= formsMax) {
    // Offsets decide how a time without a zone is compared, so one of them always has room.
    if (!isOffset(form) || [...examples.keys()].some(isOffset)) form = 'mixed'
  }
  const found = examples.get(form) ?? { rows: new Set(), areAll: true }
  examples.set(form, found)
  if (found.rows.size < examplesMax) found.rows.add(row)
  else if (!found.rows.has(row)) found.areAll = false
}

export class Spellings {
  readonly #connection: Connection
  readonly #seen = new Map<string, Seen>()
  /** The primary key of each table that has the triggers. */
  readonly #keys = new Map<string, readonly string[]>()

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** The triggers call this through the SQL function `_written`. */
  noteWrite(table: string, removed: RowKey | null, added: RowKey | null): void {
    for (const each of this.#seen.values()) {
      if (each.table !== table) continue
      if (removed !== null) for (const { rows } of each.examples.values()) rows.delete(removed)
      if (added !== null && (each.unread?.push(added) ?? 0) > each.unreadMax) each.unread = undefined
    }
  }

  /** @param sourceKey - equal for equal sources. */
  of(sourceKey: string, source: Source, partitions?: Partitions): ReadonlySet<Form> {
    const key = partitions === undefined ? sourceKey : JSON.stringify(partitions) + sourceKey
    const seen = this.#seen.get(key) ?? {
      table: source.table,
      partitions,
      forms: new Set(),
      examples: new Map(),
      unread: undefined,
      unreadMax: 0,
    }
    this.#seen.delete(key)
    this.#seen.set(key, seen)
    if (this.#seen.size > expressionsMax) this.#seen.delete(this.#seen.keys().next().value!)
    try {
      if (seen.forms !== unseen || seen.unread === undefined) this.#update(seen, source)
    } catch (error) {
      // The expression may fail on a row that the query leaves out, for example with malformed JSON.
      if (!isFaultOfSql(error)) throw error
      seen.forms = unseen
    }
    seen.unread = []
    return seen.forms
  }

  #update(seen: Seen, source: Source): void {
    const { examples, forms, unread, partitions } = seen
    if (unread === undefined) {
      const counting = `select count(*) rows from ${quoted(seen.table)} ${partitions ? 'where partition in (?, ?)' : ''}`
      const { rows } = this.#connection.prepare(counting).get(...(partitions ?? []))!
      seen.unreadMax = (partitions ? unreadOfPartitionMin : unreadMin) + Number(rows) / 10
      examples.clear()
    }
    if (unread?.length !== 0)
      for (const [row, value] of this.#values(source, partitions, unread)) note(examples, row, value)
    const doubtful: Form[] = []
    // The rows of `mixed` can have any spelling.
    const hasMixed = examples.has('mixed')
    for (const [form, { rows, areAll }] of examples) {
      if (rows.size > 0) continue
      examples.delete(form)
      if (!areAll || hasMixed) doubtful.push(form)
    }
    for (const [row, value] of doubtful.length > 0 ? this.#values(source, partitions) : []) {
      note(examples, row, value)
      if (doubtful.every((form) => examples.get(form)?.rows.size === examplesMax && !examples.get(form)!.areAll)) break
    }
    if (examples.size !== forms.size || ![...forms].every((form) => examples.has(form)))
      seen.forms = new Set(examples.keys())
  }

  /** The texts that may be a date or a number, and for each number whether it is not 0. The newest row comes first. */
  *#values(
    { table, through, sql }: Source,
    partitions?: Partitions,
    only?: readonly RowKey[],
  ): Generator<[RowKey, SqlValue]> {
    const key = this.#watch(table)
    const conditions = [
      ...(only ? [`(${key.join()}) in (select * from (values (${only.join('),(')})))`] : []),
      // With the plus, SQLite looks up the few new rows, and does not read the whole partition.
      ...(partitions ? [`${only ? '+' : ''}partition in (?, ?)`] : []),
    ]
    const where = conditions.length > 0 ? `where ${conditions.join(' and ')}` : ''
    let [row, from] = [literalsOf(key), `${quoted(table)} ${where} order by ${key[0]} desc`]
    // The limit keeps SQLite from evaluating `through` on the rows of other partitions.
    if (partitions && through.length > 0) from += ' limit -1 offset 0'
    for (const { name, operands } of through) {
      const names = operands.map((_, i) => `operand${i}`)
      const results = operands.map((text, i) => `${text} as ${names[i]}`)
      from = `(select ${row} as row, ${results.join()} from ${from}), temp.${name}(${names.join()})`
      row = 'row'
    }
    // The offset keeps SQLite from computing the expression for each mention of x.
    const statement = this.#connection
      .prepare(`select row, iif(typeof(x) = 'text', substr(x, 1, ${timeLengthMax + 1}), x <> 0)
      from (select ${row} as row, ${sql} as x from ${from} limit -1 offset 0)
      where case typeof(x) when 'text' then ${mayBeDate} or ${mayBeNumber} when 'blob' then false else x not null end`)
    statement.setReturnArrays(true)
    yield* statement.iterate(...(partitions ?? [])) as unknown as Iterable<[RowKey, SqlValue]>
  }

  /** @returns the columns of the table's primary key. */
  #watch(table: string): readonly string[] {
    const known = this.#keys.get(table)
    if (known !== undefined) return known
    const columns = this.#connection
      .prepare('select lower(name) name, pk from temp.pragma_table_xinfo(?) order by pk')
      .all(table)
    const hasRowid = this.#connection.prepare('select wr from temp.pragma_table_list(?)').all(table).at(-1)!['wr'] === 0
    const key = hasRowid
      ? [['rowid', 'oid'].find((each) => columns.every(({ name }) => name !== each)) ?? '_rowid_']
      : columns.filter(({ pk }) => pk !== 0).map(({ name }) => quoted(name as string))
    const [removed, added] = [literalsOf(key, 'old.'), literalsOf(key, 'new.')]
    const events = { insert: `null, ${added}`, update: `${removed}, ${added}`, delete: `${removed}, null` }
    for (const [event, rows] of Object.entries(events))
      this.#connection.alter(`create temp trigger if not exists ${quoted(`_note_${event} ${table}`)}
        after ${event} on ${quoted(table)} begin select _written(${quotedText(table)}, ${rows}); end`)
    this.#keys.set(table, key)
    return key
  }
}

/** `quote` would end a text at U+0000. */
const literalsOf = (columns: readonly string[], prefix = ''): string =>
  columns
    .map((name) => prefix + name)
    .map((x) => `iif(typeof(${x}) = 'text', 'cast(x''' || hex(${x}) || ''' as text)', quote(${x}))`)
    .join(" || ',' || ")
