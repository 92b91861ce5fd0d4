/**
 * The tables of a view, together with the state that lets a later program continue with them.
 *
 * Invariant: rows and state change in one SQLite transaction. So after a crash the cursor matches the rows, and a file that
 * still has erased bytes is marked.
 */
import type { TimedClock } from '@cipherlog/core'
import type { UnreadableValue } from '@cipherlog/value/content'
import type { Database } from './database.ts'
import type { Partitions } from './query.ts'
import type { Change } from './types.ts'
import { Table, type TableLayout } from './table.ts'

/** After a rewrite of the file, the next one waits this many times as long as that one took. */
const rewritePauseFactor = 20

export interface ViewState {
  /** The inputs of the rows, apart from the commands of the log. */
  readonly basis?: string
  /** Undefined unless a later program may continue from here. */
  cursor?: string | undefined
  /** The positions of the lost values that the tables lack. */
  losses?: readonly string[]
  /** The latest expiry time of a removed row. */
  expiredUntil?: number
  /** Bytes of erased values may be in the file. */
  hasRemains?: boolean
  /** Bytes of expired values may be in the file. */
  hasExpired?: boolean
  /** {@link Table.unseen} of each namespace. */
  unseen?: readonly (readonly [string, readonly string[]])[]
}

export class Store {
  readonly tables = new Map<string, Table>()
  readonly #database: Database
  readonly #clock: TimedClock
  readonly #onRemove: (change: Change) => void
  #state: ViewState = {}
  /** Each query asks for these, so they are kept until the tables change. */
  #known: { hasProblems?: boolean; nextExpiry?: number } = {}
  #rewriteAt = -Infinity
  #rewrittenAt = -Infinity

  /** @param onRemove - as for a {@link Table}. */
  constructor(database: Database, clock: TimedClock, onRemove: (change: Change) => void = () => undefined) {
    this.#onRemove = onRemove
    this.#database = database
    this.#clock = clock
    database.transaction(() => {
      this.#createState()
      this.#state = JSON.parse(database.prepare('select state from _view').get()!['state'] as string) as ViewState
    })
  }

  get state(): Readonly<ViewState> {
    return this.#state
  }

  /** Uses the tables that the database has. */
  resume(layouts: readonly TableLayout[]): void {
    this.#known = {}
    this.#database.use('write', () => {
      const unseen = new Map(this.#state.unseen)
      for (const layout of layouts)
        this.tables.set(
          layout.namespace,
          new Table(this.#database, layout, this.#onRemove, unseen.get(layout.namespace)),
        )
    })
  }

  /** The records that do not fit their tables. */
  problems(): UnreadableValue[] {
    return this.#database.use('read', () => [...this.tables.values()].flatMap((table) => table.problems()))
  }

  /** As {@link Table.findMisfit}. */
  findMisfit(namespace: string, columns: readonly string[], partitions?: Partitions): UnreadableValue | undefined {
    this.#known.hasProblems ??= [...this.tables.values()].some((table) => table.problems(1).length > 0)
    return this.#known.hasProblems ? this.tables.get(namespace)!.findMisfit(columns, partitions) : undefined
  }

  /** Replaces all that the database has with empty tables. */
  reset(layouts: readonly TableLayout[], schema: string, basis: string): void {
    this.tables.clear()
    const recreate = (): void => {
      this.#database.dropAll()
      this.#createState()
      for (const layout of layouts) Table.create(this.#database, layout)
      // The triggers of an application may look names up during the load.
      if (schema !== '') for (const layout of layouts) Table.indexNames(this.#database, layout)
      this.#database.addSchema(schema)
    }
    this.#commit({ basis, hasRemains: true }, recreate)
    this.removeRemains()
    this.resume(layouts)
  }

  /** Call it at the end of a load. */
  indexNames(layouts: readonly TableLayout[]): void {
    this.change(() => layouts.forEach((layout) => Table.indexNames(this.#database, layout)))
  }

  /** Runs one transaction, in which `work` may change the tables and the state. */
  change(work: (state: ViewState) => void): void {
    this.#commit({ ...this.#state }, work)
  }

  expire(now: number): void {
    const tables = [...this.tables.values()]
    this.#known.nextExpiry ??= this.#database.use('read', () => Math.min(...tables.map((table) => table.nextExpiry())))
    if (now < this.#known.nextExpiry) return
    const due = this.#database.use('read', () => Math.max(...tables.map((table) => table.lastDue(now))))
    this.change((state) => {
      for (const table of tables) table.expire(now)
      state.expiredUntil = Math.max(due, state.expiredUntil ?? 0)
      state.hasExpired = true
    })
  }

  removeRemains(): void {
    const { hasRemains = false, hasExpired = false } = this.#state
    if (!(hasRemains || hasExpired) || this.#database.file === undefined) return
    const start = this.#clock.monotonic()
    this.#database.rewrite()
    this.change((state) => {
      state.hasRemains = state.hasExpired = false
      for (const table of this.tables.values()) table.forgetSubjects()
    })
    const end = (this.#rewrittenAt = this.#clock.monotonic())
    this.#rewriteAt = end + rewritePauseFactor * (end - start)
  }

  /** Values may expire all the time, and the program must still do its work. */
  removeRemainsIfDue(expiryRewriteMs: number): void {
    const now = this.#clock.monotonic()
    const isWanted = this.#state.hasRemains === true || now >= this.#rewrittenAt + expiryRewriteMs
    if (isWanted && now >= this.#rewriteAt) this.removeRemains()
  }

  #commit(state: ViewState, work: (state: ViewState) => void): void {
    this.#known = {}
    this.#database.transaction(() => {
      work(state)
      if (this.tables.size > 0) state.unseen = [...this.tables].map(([name, { unseen }]) => [name, [...unseen]])
      this.#database.prepare('update _view set state = ?').run(JSON.stringify(state))
    })
    this.#state = state
  }

  #createState(): void {
    this.#database.exec("create table if not exists _view as select '{}' state")
  }
}
