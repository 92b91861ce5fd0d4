/**
 * `db.live`: runs a query again when its reader asks for the next result and a row that it can read has changed.
 *
 * Invariant: no result waits in a queue, so a slow reader gets only the newest one, and costs nothing meanwhile.
 */
import { equalBytes, errorCode, type TimedClock } from '@cipherlog/core'
import { objectsOf } from '@cipherlog/sql/query'
import type { Change, SqlTable, SqlValue } from '@cipherlog/sql/types'
import { isBytes } from '@cipherlog/value/realm'
import { interruptible } from '../model/deadline.ts'
import { isTransient } from '../transport/read-retries.ts'

/** The pause after a run that has failed in an outage. */
const retryMs = 1000

export interface LiveSource {
  readonly clock: TimedClock
  /** The queries that have begun and not ended. The view tells them of changes, and ends them when it closes. */
  readonly running: Set<LiveQuery>
  /** The spellings of the query's partition. */
  readonly partitions: readonly string[] | undefined
  /** The namespaces that it sees whole. */
  readonly shared: readonly string[]
  readonly signal: AbortSignal | undefined
  /** @param onRun - is called at the moment of the statement, with the namespaces that decide its rows. */
  run(isFirst: boolean, signal: AbortSignal, onRun: (namespaces: readonly string[]) => void): Promise<SqlTable>
}

type Rows = Record<string, SqlValue>[]

export class LiveQuery {
  readonly #source: LiveSource
  readonly #ended = new AbortController()
  #namespaces: readonly string[] = []
  #isStale = false
  #wake = (): void => undefined

  constructor(source: LiveSource) {
    this.#source = source
  }

  results(): AsyncGenerator<Rows, void> {
    return interruptible((interrupted) => {
      interrupted.addEventListener('abort', this.end)
      return this.#results()
    })
  }

  /** @param change - default: any row may have changed. */
  notice(change?: Change): void {
    const { partitions, shared } = this.#source
    if (change !== undefined && !this.#namespaces.includes(change.namespace)) return
    const isOfOthers = change?.partition !== undefined && partitions?.includes(change.partition) === false
    if (isOfOthers && !shared.includes(change.namespace)) return
    this.#isStale = true
    this.#wake()
  }

  readonly end = (): void => {
    this.#source.running.delete(this)
    this.#source.signal?.removeEventListener('abort', this.end)
    this.#ended.abort()
    this.#wake()
  }

  async *#results(): AsyncGenerator<Rows, void> {
    const { running, signal } = this.#source
    const ended = this.#ended.signal
    if (signal?.aborted === true || ended.aborted) return
    running.add(this)
    signal?.addEventListener('abort', this.end)
    try {
      for (let last: SqlTable | undefined; !ended.aborted;) {
        const table = await this.#run(last === undefined)
        if (ended.aborted) return
        if (last === undefined || !areEqual(last, table)) yield objectsOf((last = table))
        while (!this.#isStale && !ended.aborted) await new Promise<void>((resolve) => (this.#wake = resolve))
      }
    } catch (error) {
      // The view may have closed before the first result was asked for.
      if (!ended.aborted && errorCode(error) !== 'ERR_CLOSED') throw error
    } finally {
      this.end()
    }
  }

  async #run(isFirst: boolean): Promise<SqlTable> {
    const { signal } = this.#ended
    for (;;) {
      try {
        return await this.#source.run(isFirst, signal, (namespaces) => {
          this.#namespaces = namespaces
          this.#isStale = false
        })
      } catch (error) {
        const isOutage = isTransient(error) || ['ERR_TIMEOUT', 'ERR_BUSY'].includes(errorCode(error) ?? '')
        if (isFirst || signal.aborted || !isOutage) throw error
      }
      const { promise, resolve } = Promise.withResolvers<void>()
      const cancel = this.#source.clock.after(retryMs, resolve)
      this.#wake = () => void (signal.aborted && resolve())
      await promise.finally(cancel)
    }
  }
}

const areEqual = ({ rows: a }: SqlTable, { rows: b }: SqlTable): boolean =>
  a.length === b.length && a.every((row, i) => row.every((cell, j) => isSame(cell, b[i]![j]!)))

const isSame = (a: SqlValue, b: SqlValue): boolean => a === b || (isBytes(a) && isBytes(b) && equalBytes(a, b))
