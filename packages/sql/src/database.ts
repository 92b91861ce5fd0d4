/**
 * The SQLite database of a view: its file and lock, read-only queries, and the removal of deleted bytes.
 *
 * Invariants: a file that no view has made is never changed. The database is read-only whenever a query runs. No query
 * sees the deleted words or coordinates that an index keeps in its own tables.
 */
import { chmodSync, closeSync, openSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { CipherlogError, emitWarning, type Warning } from '@cipherlog/core'
import { composed, nameBytesMax } from '@cipherlog/value/unicode-forms'
import { inBothForms } from './both-forms.ts'
import { Catalog } from './catalog.ts'
import { codesOfFile, resultCodeOf } from './connection.ts'
import { areEqual, convert, rememberingConvert, type Conversion } from './parameters/conversions.ts'
import { warnings, type WarningCode } from './parameters/draft.ts'
import { Planner, valuesFor, type Plan, type Reads } from './parameters/planner.ts'
import { cacheOfQueries, quoted, sqlError, weightOf, type CheckedQuery, type Partitions } from './query.ts'
import type { SqlValue } from './types.ts'
import { furtherForm, phrasePairsOf, wordsFor, writtenForm } from './words.ts'

/** "CLSV" in the header of the file. */
const applicationId = 0x434c_5356
const busy = 5

/** The tables in which FTS5, FTS3 and FTS4 keep their words, and an R-tree its coordinates. */
const segmentTable = /_(?:data|idx|segments|segdir|node)$/

/** A longer text composes to no name, and a writer can make its normalization take minutes. */
const nfc = (text: string): string => (text.length > 4 * nameBytesMax ? text : composed(text))

export type RowVisitor = (row: readonly SqlValue[], columns: readonly string[]) => void

/** `all` is faster, and `iterate` holds only one row at a time. */
export type Reading = 'all' | 'iterate'

interface SchemaObject {
  readonly type: string
  readonly name: string
  readonly tbl_name: string
  readonly sql: string
}

/** A statement while it runs. */
interface Run {
  readonly plan: Plan
  readonly partitions: Partitions | undefined
  readonly convert: typeof convert
  readonly warnings: Set<WarningCode>
  /** The written form of each folded phrase that `words` has returned. */
  readonly writtenPhrases: Map<string, string>
}

interface IndexName {
  readonly schema: string
  readonly name: string
}

export class Database {
  readonly file: string | undefined
  /** Deno ends each text of a result at its first U+0000. */
  readonly cutsText: boolean
  readonly #db: DatabaseSync
  /** The index of each segment table, by schema and root page. Undefined after a change that can move them. */
  #segments: ReadonlyMap<string, IndexName> | undefined
  /** By the text of a query, the indexes whose segment tables it opens. */
  #opened = cacheOfQueries<ReadonlySet<IndexName>>()
  #planner: Planner | undefined
  #running: Run | undefined
  readonly #warned = cacheOfQueries<true>()
  readonly #onWarning: (warning: Warning) => void
  #isReadOnly = false

  /** @throws CipherlogError `ERR_FILE`, `ERR_LOCKED`, `ERR_UNSUPPORTED_RUNTIME` */
  constructor(file: string | undefined, onWarning: (warning: Warning) => void = emitWarning) {
    this.#onWarning = onWarning
    // With an import, a runtime without the module would not start.
    const sqlite = process.getBuiltinModule('node:sqlite') as { DatabaseSync: typeof DatabaseSync } | undefined
    if (sqlite === undefined)
      throw new CipherlogError('ERR_UNSUPPORTED_RUNTIME', 'A SQL view needs node:sqlite; run the program with Node.js.')
    this.file = file === undefined ? undefined : resolve(file)
    let db: DatabaseSync | undefined
    try {
      if (this.file !== undefined) createIfAbsent(this.file)
      db = new sqlite.DatabaseSync(this.file ?? ':memory:', { enableForeignKeyConstraints: false })
      db.exec('pragma locking_mode = exclusive; pragma secure_delete = on; pragma temp_store = memory')
      if (this.file !== undefined) claim(db, this.file)
    } catch (cause) {
      db?.close()
      if (resultCodeOf(cause) !== busy) throw this.#fileError(cause)
      throw new CipherlogError('ERR_LOCKED', `${this.file} is in use; give each view a file of its own.`, { cause })
    }
    // This function of SQLite reveals and accepts addresses of native code.
    db.function('fts3_tokenizer', (_name) => null)
    db.function('fts3_tokenizer', (_name, _address) => null)
    const options = { deterministic: true, useBigIntArguments: true }
    db.function('_converted', options, (value, conversion) =>
      (this.#running?.convert ?? convert)(value, conversion as Conversion),
    )
    db.function('_partition', options, (index) => this.#running?.partitions?.[Number(index)] ?? null)
    db.function('_nullif', options, (a, b, key) => (areEqual(a, b, key as Conversion) ? null : a))
    // SQLite could call a deterministic function before it reaches the branch.
    db.function('_checked', { useBigIntArguments: true }, (value, index) => {
      const refusal = this.#running?.plan.refusals[Number(index)]?.find(
        ({ applies }) => value !== null && applies(value),
      )
      if (refusal?.message !== undefined) throw new TypeError(refusal.message)
      if (refusal !== undefined) this.#running!.warnings.add('time-not-compared')
      return value
    })
    db.function('_written', (table, removed, added) => {
      // The keys become SQL text, so no query may report one.
      if (!this.#isReadOnly)
        this.#planner?.spellings.noteWrite(table as string, removed as string | null, added as string | null)
      return null
    })
    db.function('_both_forms', { deterministic: true }, (column, query) =>
      query === null
        ? null
        : inBothForms(
            (column as number | null) ?? undefined,
            String(query),
            this.#running?.writtenPhrases ?? new Map(),
          ),
    )
    const words = (text: string): string => {
      const { plan, writtenPhrases } = this.#running ?? {}
      const query = wordsFor(text, plan?.textIndexes, plan?.wordForm ?? 'either')
      if (plan?.wordForm === 'folded') for (const pair of phrasePairsOf(text)) writtenPhrases!.set(...pair)
      return query
    }
    for (const [name, change] of Object.entries({ nfc, words, _searchable: writtenForm, _folded: furtherForm })) {
      db.function(name, options, (text) => (text === null ? null : change(String(text))))
    }
    this.cutsText = db.prepare('select char(97, 0, 98) text').get()!['text'] === 'a'
    this.#db = db
  }

  get isInTransaction(): boolean {
    return this.#db.isTransaction
  }

  prepare(text: string): StatementSync {
    return this.#db.prepare(text)
  }

  exec(text: string): void {
    this.#db.exec(text)
  }

  alter(text: string): void {
    try {
      this.use('write', () => this.exec(text))
    } finally {
      this.use('read', () => undefined)
    }
  }

  transaction(work: () => void): void {
    this.use('write', () => {
      this.exec('begin')
      try {
        work()
        this.exec('commit')
      } finally {
        if (this.#db.isTransaction) this.exec('rollback')
      }
    })
  }

  /**
   * @param onReads - gets what the query reads, and may throw to prevent the run.
   * @param onWarning - gets each warning of this run. Without it, the database reports a warning once for each query.
   * @returns the names of the columns.
   */
  select(
    query: CheckedQuery,
    visit: RowVisitor,
    onReads?: (reads: Reads) => void,
    reading: Reading = 'iterate',
    onWarning?: (warning: Warning) => void,
  ): string[] {
    const opened = query.partitions === undefined ? this.use('read', () => this.#indexesOpenedBy(query)) : []
    for (const { schema, name } of opened) {
      const index = schema === 'main' ? rebuildableIn(this.#objects()).find((each) => each.name === name) : undefined
      if (index === undefined) throw sqlError(`The tables of ${name} can have erased words; query that index itself.`)
      this.#rebuild(index)
    }
    return this.use('read', () => {
      const [outer, plan] = [this.#running, this.#plan(query)]
      onReads?.(plan.reads)
      const columns = [...plan.columns]
      const codes = new Set(plan.warnings)
      this.#running = {
        plan,
        partitions: query.partitions,
        warnings: codes,
        convert: plan.hasJoins ? rememberingConvert() : convert,
        writtenPhrases: new Map(),
      }
      try {
        for (const row of rowsOf(plan, query, reading)) {
          for (let i = 0; i < row.length; i++)
            if (typeof row[i] === 'bigint' && Number.isSafeInteger(Number(row[i]))) row[i] = Number(row[i])
          visit(row, columns)
        }
      } catch (error) {
        this.#planner?.forget(query)
        throw error
      } finally {
        this.#running = outer
      }
      for (const code of codes) {
        const warning: Warning = { code, severity: 'warning', message: warnings[code] }
        if (onWarning !== undefined) onWarning(warning)
        else if (!this.#warned.get(code + query.text)) {
          this.#warned.set(code + query.text, true, weightOf(query.text))
          this.#onWarning(warning)
        }
      }
      return columns
    })
  }

  #plan(query: CheckedQuery): Plan {
    const planner = (this.#planner ??= new Planner(this, new Catalog(this.#db)))
    // A visitor may repeat the running query, and a kept `explain` would not show a new index.
    return this.#running || query.isExplain ? planner.plan(query) : planner.reuse(query)
  }

  /** Not every runtime has an authorizer, so the compiled program must show which tables a query opens, also through views. */
  #indexesOpenedBy({ text, isExplain }: CheckedQuery): ReadonlySet<IndexName> {
    const segments = (this.#segments ??= this.#findSegments())
    if (segments.size === 0 || isExplain) return new Set()
    const known = this.#opened.get(text)
    if (known !== undefined) return known
    const opening = this.prepare(`explain ${text}`)
      .all()
      .filter(({ opcode }) => opcode === 'OpenRead' || opcode === 'ReopenIdx')
    const indexes = new Set(opening.flatMap(({ p2: page, p3: schema }) => segments.get([schema, page].join()) ?? []))
    this.#opened.set(text, indexes, weightOf(text))
    return indexes
  }

  /** Builds an index again from its present rows. */
  #rebuild({ name, sql, isTree }: Rebuildable): void {
    const [index, copy] = [quoted(name), 'temp."_rows of a tree"']
    this.#segments = undefined
    this.transaction(() => {
      if (!isTree) return this.exec(`insert into ${index} (${index}) values ('rebuild')`)
      const columns = this.prepare('select name from temp.pragma_table_info(?)').all(name)
      this.exec(`create table ${copy} as select rowid, * from ${index}; drop table ${index}; ${sql};
        insert into ${index} (rowid, ${columns.map((each) => quoted(each['name'] as string)).join()}) select * from ${copy};
        drop table ${copy}`)
    })
  }

  #findSegments(): ReadonlyMap<string, IndexName> {
    const segments = new Map<string, IndexName>()
    const shadows =
      "select seq, schema, t.name from temp.pragma_table_list t join temp.pragma_database_list d on d.name = schema where type = 'shadow'"
    for (const { seq, schema, name } of this.prepare(shadows).all() as {
      seq: number
      schema: string
      name: string
    }[]) {
      if (!segmentTable.test(name)) continue
      const pages = this.prepare(`select rootpage from ${quoted(schema)}.sqlite_schema where tbl_name = ?`).all(name)
      const index = { schema, name: name.replace(segmentTable, '') }
      for (const { rootpage } of pages) segments.set([seq, rootpage].join(), index)
    }
    return segments
  }

  /** Gives the errors of SQLite their codes. */
  use<T>(mode: 'read' | 'write', work: () => T): T {
    try {
      // Each change of the pragma makes SQLite compile all statements again.
      if (this.#isReadOnly !== (mode === 'read')) this.exec(`pragma query_only = ${mode === 'read'}`)
      this.#isReadOnly = mode === 'read'
      return work()
    } catch (error) {
      const code = resultCodeOf(error)
      if (code === undefined) throw error
      if (this.file !== undefined && codesOfFile.has(code)) throw this.#fileError(error)
      const what = mode === 'read' ? 'query' : 'schema of the view'
      throw sqlError(`SQLite reports: ${(error as Error).message}. Correct the ${what}.`, error)
    }
  }

  dropAll(): void {
    this.#segments = this.#planner = undefined
    this.#opened = cacheOfQueries()
    for (const schema of ['temp', 'main']) {
      const objects = this.#objects(schema)
      // A virtual table drops its own tables, so it goes first.
      for (const { type, name } of [...objects.filter(isVirtual), ...objects])
        this.exec(`drop ${type} if exists ${schema}.${quoted(name)}`)
    }
  }

  /** Runs an application's statements, and refuses the usual ways in which they would keep erased values. */
  addSchema(schema: string): void {
    const builtIn = new Set(this.#objects().map(({ name }) => name))
    this.exec(schema)
    const objects = this.#objects().filter(({ name }) => !builtIn.has(name))
    const triggersOn = (event: string) =>
      objects.filter(({ type, sql }) => type === 'trigger' && new RegExp(`\\b${event}\\s+on\\b`, 'i').test(sql))
    for (const { tbl_name: table } of triggersOn('insert')) {
      if (!triggersOn('delete').some((each) => each.tbl_name.toLowerCase() === table.toLowerCase()))
        throw sqlError(`The trigger on ${table} would keep erased values; add a trigger \`after delete\`.`)
    }
    if (this.file === undefined) return
    const tables = this.prepare(
      "select name from temp.pragma_table_list where schema = 'main' and type = 'table'",
    ).all()
    // A vacuum renumbers the rows of a table that has neither an index nor an integer primary key, and triggers use those numbers.
    for (const { name } of objects.filter((each) => tables.some((table) => table['name'] === each.name)))
      this.exec(`create index ${quoted(`_rowids ${name}`)} on ${quoted(name)} (0) where false`)
    for (const name of textIndexesIn(objects)) {
      if (!objects.some((each) => each.name === `${name}_content`))
        throw sqlError(`Erased words would stay in the file; create ${name} without the option content.`)
    }
  }

  /**
   * Writes the file anew from the rows that exist. `secure_delete` is not enough: a page keeps copies of the rows that SQLite has
   * moved to another page, and an index keeps deleted words or coordinates.
   */
  rewrite(): void {
    this.use('write', () => {
      this.#segments = undefined
      for (const index of rebuildableIn(this.#objects())) this.#rebuild(index)
      this.exec('vacuum; pragma wal_checkpoint(truncate)')
    })
  }

  close(): void {
    this.#db.close()
  }

  #objects(schema = 'main'): SchemaObject[] {
    return this.prepare(
      `select * from ${schema}.sqlite_schema where name not glob 'sqlite_*'`,
    ).all() as unknown as SchemaObject[]
  }

  #fileError(cause: unknown): CipherlogError {
    const message = `A view cannot use ${this.file}: ${(cause as Error).message}. Check the path and the disk, or name a new file.`
    return new CipherlogError('ERR_FILE', message, { cause })
  }
}

/** An error or a warning that a row of another partition has caused could quote that row, or show that it exists. */
function rowsOf(plan: Plan, query: CheckedQuery, reading: Reading): Iterable<SqlValue[]> {
  const run = (statement: StatementSync) =>
    statement[reading](...valuesFor(plan, query)) as unknown as Iterable<SqlValue[]>
  const { statement, fenced, refusals } = plan
  if (fenced === undefined) return run(statement)
  const [composedForm, given] = query.partitions!
  // Rows that were visited cannot be taken back, and only the fenced statement looks for both spellings.
  if (reading === 'iterate' || refusals.length > 0 || composedForm !== given) return run(fenced())
  try {
    return run(statement)
  } catch {
    // If the fault lies in the partition's own rows, this run fails too.
    return run(fenced())
  }
}

const isVirtual = ({ sql }: SchemaObject): boolean => sql.startsWith('CREATE VIRTUAL')

function textIndexesIn(objects: readonly SchemaObject[]): string[] {
  const has = (name: string): boolean => objects.some((each) => each.name === name)
  const names = objects.filter(isVirtual).map(({ name }) => name)
  return names.filter((name) => has(`${name}_segdir`) || (has(`${name}_idx`) && has(`${name}_config`)))
}

type Rebuildable = SchemaObject & { readonly isTree: boolean }

/** The indexes that have their own copy of the rows. */
function rebuildableIn(objects: readonly SchemaObject[]): Rebuildable[] {
  const has = (name: string): boolean => objects.some((each) => each.name === name)
  const texts = textIndexesIn(objects)
  return objects.filter(isVirtual).flatMap((each) => {
    const [isText, isTree] = [texts.includes(each.name), has(`${each.name}_node`) && has(`${each.name}_parent`)]
    return (isText ? has(`${each.name}_content`) : isTree) ? [{ ...each, isTree: !isText }] : []
  })
}

/** An existing file is not opened: closing it would release the POSIX lock of another view of this process. */
function createIfAbsent(file: string): void {
  try {
    closeSync(openSync(file, 'wx', 0o600))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
  }
}

/** Locks a file that is empty or a view's. */
function claim(db: DatabaseSync, file: string): void {
  const isOwn = db.prepare('pragma application_id').get()!['application_id'] === applicationId
  const stats = statSync(file)
  if (!isOwn && (stats.size > 0 || !stats.isFile())) throw new Error('it belongs to another program')
  chmodSync(file, 0o600)
  db.exec(`pragma application_id = ${applicationId}; pragma journal_mode = wal; pragma synchronous = normal`)
  // After a crash, the second file can have rows of a transaction that never ended. No table notes those for an erasure.
  db.exec('pragma wal_checkpoint(truncate)')
}
