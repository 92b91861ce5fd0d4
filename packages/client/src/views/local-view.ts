/**
 * `log.sql`: answers queries from the tables that a feed fills, and replaces a feed that has ended.
 *
 * Invariant: a query runs only on the tables of a feed that is ready and has not failed. Otherwise it waits or throws.
 */
import { CipherlogError, emitWarning, sleep } from '@cipherlog/core'
import { declaredColumns, foldCase, type Column } from '@cipherlog/sql/columns'
import { Database, type Reading, type RowVisitor } from '@cipherlog/sql/database'
import type { Reads } from '@cipherlog/sql/parameters/planner'
import {
  cacheOfQueries,
  checkQuery,
  objectsOf,
  searchQueryOf,
  spellingsOf,
  type CheckedQuery,
  type CheckedText,
} from '@cipherlog/sql/query'
import { Store } from '@cipherlog/sql/store'
import type { SqlParameter, SqlTable, SqlValue } from '@cipherlog/sql/types'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { callOptionKinds, withDeadline } from '../model/deadline.ts'
import { checkedLimit } from '../read/listing.ts'
import type { LogContext } from '../watch/log-entry.ts'
import { AcceptedLosses, lossOptionKinds } from '../watch/proven/accepted-losses.ts'
import { Feed, Interrupted, Outdated } from './feed.ts'
import { LiveQuery } from './live-query.ts'
import { misfitHandlerOf, type Source } from './source.ts'
import type { QueryOptions, SearchOptions, SqlOptions, SqlView } from './sql-view.ts'

const tickMs = 1000
/** A view that nobody queries must still follow erasures, so it replaces a failed feed at most this long after the last one. */
const restartMs = 30_000
/** A call gives up after this many loads in a row. The pause between them grows by this step. */
const [loadsMax, pauseMs] = [5, 250]

const sqlOptionKinds: OptionKinds<SqlOptions> = {
  ...callOptionKinds,
  ...lossOptionKinds,
  file: ['string'],
  expiryRewriteMs: ['number'],
  columns: ['object'],
  search: ['object'],
  schema: ['string'],
  onProblem: ['function'],
  onMisfit: ['function'],
}
const queryOptionKinds: OptionKinds<QueryOptions> = {
  ...callOptionKinds,
  linearizable: ['boolean'],
  partition: ['string'],
  allPartitions: ['boolean'],
  shared: ['Array'],
  onWarning: ['function'],
}
const searchOptionKinds: OptionKinds<SearchOptions> = { ...queryOptionKinds, limit: ['number'] }

interface RunOptions extends Omit<QueryOptions, 'partition' | 'allPartitions' | 'shared'> {
  /** Is called at the moment of the statement, with the namespaces that decide its rows. */
  readonly onRun?: (namespaces: readonly string[]) => void
}

/** The rows that a query may see. */
interface Scope {
  readonly partitions: CheckedQuery['partitions']
  readonly allPartitions: boolean
  /** The namespaces to which `partitions` does not apply. */
  readonly shared: readonly string[]
}

interface ScopedQuery extends CheckedQuery {
  readonly scope: Scope
}

const closed = () => new CipherlogError('ERR_CLOSED', 'The view or its log is closed; open a new one.')

export class LocalView implements SqlView {
  readonly #source: Source
  readonly #database: Database
  readonly #store: Store
  readonly #warnedOf = new Set<Column>()
  readonly #checked = cacheOfQueries<CheckedText>()
  readonly #live = new Set<LiveQuery>()
  #feed: Feed
  #restartAt = -Infinity
  #retryKeysAt = -Infinity
  /** The pause counts from the end of that load, which can take longer than the pause. */
  #isRetryingKeys = false
  #cancelTick: () => void
  #closing: Promise<void> | undefined
  /** A later `close` reports a failure, and the file stays marked for the next program. */
  readonly #onLogClosed = (): void => void this.close().catch(() => undefined)

  static async open(context: LogContext, namespaces: readonly string[], options: SqlOptions): Promise<SqlView> {
    checkArgument('the namespaces of sql()', namespaces, 'Array')
    for (const name of namespaces) checkArgument('a namespace', name, 'string')
    checkOptions('sql', options, sqlOptionKinds)
    const { file, schema = '', expiryRewriteMs = 0, onProblem, onMisfit, onWarning } = options
    if (namespaces.length === 0) throw new RangeError('a view needs at least one namespace')
    if (file === '' || file === ':memory:')
      throw new RangeError('file must be a path; leave it out for a view in memory')
    if (!(expiryRewriteMs >= 0) || (file === undefined && options.expiryRewriteMs !== undefined))
      throw new RangeError('expiryRewriteMs must be 0 or above, and needs the option file')
    const tables = [...new Set(namespaces)].sort()
    const columns = declaredColumns(tables, options)
    const losses = AcceptedLosses.from(context.view, options)
    if (context.replicas.closed.aborted) throw closed()
    const database = new Database(file, onWarning)
    const { cutsText } = database
    const source = {
      context: { ...context, losses },
      namespaces: tables,
      columns,
      schema,
      expiryRewriteMs,
      cutsText,
      onProblem,
      onMisfit,
      onWarning,
    }
    let view: LocalView | undefined
    try {
      const opened = (view = new LocalView(source, database))
      const waitsFor = () => 'the view to load its tables'
      return await withDeadline(context.clock, { timeoutMs: options.timeoutMs, signal: options.signal, waitsFor }, () =>
        opened.#read(false, () => opened),
      )
    } catch (error) {
      await (view ?? database).close()
      throw error
    }
  }

  private constructor(source: Omit<Source, 'onChange'>, database: Database) {
    const { clock, replicas } = source.context
    this.#source = { ...source, onChange: (change) => this.#live.forEach((each) => each.notice(change)) }
    this.#database = database
    this.#store = new Store(database, clock, this.#source.onChange)
    this.#feed = new Feed(this.#source, this.#store)
    this.#cancelTick = clock.after(tickMs, () => this.#tick())
    replicas.closed.addEventListener('abort', this.#onLogClosed)
  }

  async query<Row>(text: string, parameters?: readonly SqlParameter[], options?: QueryOptions): Promise<Row[]> {
    return objectsOf(await this.table(text, parameters, options)) as Row[]
  }

  async table(text: string, parameters: readonly SqlParameter[] = [], options: QueryOptions = {}): Promise<SqlTable> {
    return this.#table(this.#check('query', text, parameters, options), options)
  }

  live<Row>(
    text: string,
    parameters: readonly SqlParameter[] = [],
    options: QueryOptions = {},
  ): AsyncGenerator<Row[], void> {
    const query = this.#check('live', text, parameters, options)
    if (this.#closing !== undefined) throw closed()
    const { linearizable, timeoutMs, onWarning } = options
    const live = new LiveQuery({
      clock: this.#source.context.clock,
      running: this.#live,
      partitions: query.partitions,
      shared: query.scope.shared,
      signal: options.signal ?? undefined,
      run: (isFirst, signal, onRun) => {
        const waiting = isFirst ? { linearizable, timeoutMs } : { linearizable: false, timeoutMs: Infinity }
        return this.#table(query, { onWarning, signal, ...waiting, onRun })
      },
    })
    return live.results() as AsyncGenerator<Row[], void>
  }

  async search<Row>(table: string, words: string, options: SearchOptions = {}): Promise<Row[]> {
    checkArgument('the table of search()', table, 'string')
    checkArgument('the words of search()', words, 'string')
    checkOptions('search', options, searchOptionKinds)
    if (this.#source.columns.get(table)?.some(({ isSearched }) => isSearched) !== true)
      throw new RangeError(`the view searches no column of ${table}; name some in its option search`)
    const limit = Math.min(checkedLimit(options.limit), Number.MAX_SAFE_INTEGER)
    const scope = this.#scopeOf(options)
    // The filter of a partition would refuse the text index, so this query has a condition of its own.
    const partition = scope.shared.includes(table) ? undefined : scope.partitions?.[1]
    const [text, parameters] = searchQueryOf(table, words, { partition, limit })
    const query = checkQuery(text, parameters, this.#source.columns, this.#checked)
    return objectsOf(await this.#table({ ...query, scope }, options)) as Row[]
  }

  async each(
    text: string,
    parameters: readonly SqlParameter[],
    visit: RowVisitor,
    options: QueryOptions = {},
  ): Promise<readonly string[]> {
    const query = this.#check('query', text, parameters, options)
    checkArgument('the visitor of each()', visit, 'function')
    return this.#select(query, visit, options, 'iterate')
  }

  #check(call: string, text: string, parameters: readonly SqlParameter[], options: QueryOptions): ScopedQuery {
    const query = checkQuery(text, parameters, this.#source.columns, this.#checked)
    checkOptions(call, options, queryOptionKinds)
    // As in `{ partition: user?.tenant }`, which must not open the rows of all tenants.
    if ('partition' in options && options.partition === undefined && options.allPartitions !== true)
      throw new TypeError('the partition of the query is undefined; name one, or pass allPartitions: true')
    const scope = this.#scopeOf(options)
    return { ...query, scope, partitions: scope.partitions, shared: scope.shared.map(foldCase) }
  }

  /** @throws TypeError, RangeError */
  #scopeOf({ partition, allPartitions = false, shared = [] }: QueryOptions): Scope {
    if (partition !== undefined && allPartitions)
      throw new TypeError('give a query the option partition or allPartitions, not both')
    if (partition === undefined && shared.length > 0)
      throw new TypeError('the option shared needs the option partition; without that, a query sees whole tables')
    for (const name of shared) {
      checkArgument('a shared table', name, 'string')
      if (!this.#source.columns.has(name)) throw new RangeError(`the view has no table ${name}; leave it out of shared`)
      if (this.#isPartitioned(name))
        throw new RangeError(`${name} is partitioned, so it has the rows of other tenants; leave it out of shared`)
    }
    return {
      partitions: partition === undefined ? undefined : spellingsOf(partition),
      allPartitions,
      shared: [...shared],
    }
  }

  #isPartitioned(namespace: string): boolean {
    const { safeguards, view } = this.#source.context
    const declared = safeguards.declarations.get(namespace)
    return (declared ? declared.partitioned : view.current.registry.declarationOf(namespace)?.partitions) === true
  }

  async #table(query: ScopedQuery, options: RunOptions): Promise<SqlTable> {
    const rows: (readonly SqlValue[])[] = []
    return { columns: await this.#select(query, (row) => rows.push(row), options, 'all'), rows }
  }

  #select(query: ScopedQuery, visit: RowVisitor, options: RunOptions, reading: Reading): Promise<readonly string[]> {
    const { clock, replicas } = this.#source.context
    const { linearizable = true, timeoutMs = replicas.readMsMax, signal } = options
    const timer = options.timeoutMs === undefined ? replicas.limitClock('readMsMax') : clock
    const waitsFor = () => 'the view to catch up with the log'
    return withDeadline(clock, { timeoutMs, signal, timer, waitsFor }, (deadline) =>
      this.#read(linearizable, () => {
        deadline!.signal.throwIfAborted()
        const onReads = (reads: Reads): void => {
          const namespaces = [...reads.keys()]
          this.#requireKeys(namespaces)
          for (const namespace of namespaces) this.#requireScope(namespace, query.scope)
          if (misfitHandlerOf(this.#source) === undefined) this.#requireFit(reads, query.scope)
          options.onRun?.(namespaces)
        }
        return this.#database.select(query, visit, onReads, reading, options.onWarning)
      }),
    )
  }

  /** Throws if one of these tables lacks a record, because this client cannot open it. */
  #requireKeys(namespaces: readonly string[]): void {
    const lacking = namespaces.map((name) => this.#feed.lackingKeys.get(name)).find((each) => each !== undefined)
    if (lacking === undefined) return
    const now = this.#source.context.clock.monotonic()
    // Only a load shows whether the key has come, and the queries of the other tables wait for it.
    if (this.#isRetryingKeys) this.#retryKeysAt = now + restartMs
    this.#isRetryingKeys = now >= this.#retryKeysAt
    if (!this.#isRetryingKeys) throw lacking
    this.#feed.stop(new Outdated('A table lacks a key.', { cause: lacking }))
    throw this.#feed.error
  }

  /** Throws if the query would see all tenants of a table unasked, or take a table without tenants for empty. */
  #requireScope(namespace: string, { partitions, allPartitions, shared }: Scope): void {
    if (this.#isPartitioned(namespace)) {
      if (partitions !== undefined || allPartitions) return
      throw new TypeError(
        `${namespace} is partitioned; name a partition, as in { partition: 'tenant-1' }, or pass allPartitions: true (--partition, --all-partitions)`,
      )
    }
    if (partitions === undefined || shared.includes(namespace)) return
    if (!this.#store.tables.get(namespace)!.lacksPartitions()) return
    const message = `No record of ${namespace} has a partition, so a query with a partition would take the table for empty. If every tenant may see all its rows, name it in the option \`shared\` (\`--shared\` for the command). Otherwise leave it out of the query, or declare it as partitioned.`
    throw new CipherlogError('ERR_SQL', message, { details: { namespace } })
  }

  /** Throws if a row that the query may see has null in place of a field that it reads. */
  #requireFit(reads: Reads, { partitions, shared }: Scope): void {
    for (const [namespace, columns] of reads) {
      const misfit = this.#store.findMisfit(namespace, columns, shared.includes(namespace) ? undefined : partitions)
      if (misfit !== undefined) throw misfit.error
    }
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    this.#source.context.replicas.closed.removeEventListener('abort', this.#onLogClosed)
    this.#cancelTick()
    for (const live of this.#live) live.end()
    this.#feed.stop(closed())
    try {
      this.#store.removeRemains()
    } finally {
      this.#database.close()
    }
  }

  async #read<T>(linearizable: boolean, read: () => T): Promise<T> {
    for (let loads = 0; ; loads++) {
      if (this.#closing !== undefined) throw closed()
      this.#replaceFailedFeed()
      try {
        return await this.#feed.read(linearizable, () => {
          this.#warnOfUnseenFields()
          return read()
        })
      } catch (error) {
        if (this.#closing !== undefined) throw closed()
        if (!(error instanceof Interrupted)) throw error
        if (loads === loadsMax)
          throw (error.cause as Error | undefined) ?? new CipherlogError('ERR_BUSY', `${error.message} Try again.`)
        await sleep(this.#source.context.clock, loads * pauseMs)
      }
    }
  }

  #warnOfUnseenFields(): void {
    const { columns, onWarning = emitWarning } = this.#source
    for (const [namespace, { unseen, hasHadRecords }] of this.#store.tables) {
      if (!hasHadRecords || unseen.size === 0) continue
      for (const column of columns.get(namespace)!) {
        if (!unseen.has(column.name) || this.#warnedOf.has(column)) continue
        this.#warnedOf.add(column)
        onWarning({
          code: 'field-missing',
          severity: 'warning',
          message: `No record of ${namespace} has the field ${JSON.stringify(column.path.join('.'))}, so the column ${column.name} is null in every row. Check the spelling.`,
        })
      }
    }
  }

  #replaceFailedFeed(): void {
    if (this.#feed.error === undefined) return
    this.#feed = new Feed(this.#source, this.#store, this.#feed)
    this.#restartAt = this.#source.context.clock.monotonic() + restartMs
  }

  #tick(): void {
    const { clock } = this.#source.context
    this.#cancelTick = clock.after(tickMs, () => this.#tick())
    this.#feed.tick()
    if (clock.monotonic() >= this.#restartAt) this.#replaceFailedFeed()
  }
}
