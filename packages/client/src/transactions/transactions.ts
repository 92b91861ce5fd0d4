/**
 * Runs the callback of a transaction until its commit succeeds (docs/coding/transactions.md).
 *
 * Invariants: the callback runs again only if the attempt before it has had no effect, and can have none. A call returns only
 * when its appends have their positions.
 */
import { CipherlogError, errorCode, sleep } from '@cipherlog/core'
import { checkOptions } from '@cipherlog/value/arguments'
import type { Attribution } from '@cipherlog/value/attribution'
import { checkedAttribution } from '@cipherlog/value/content'
import { cancellable, withDeadline, callOptionKinds, type CallOptions, type Deadline } from '../model/deadline.ts'
import { NamedQueue } from '../model/named-queue.ts'
import type { EarlyReads } from '../trust/early/early-reads.ts'
import type { Done } from '../write/done.ts'
import { conflictPauseMs } from '../write/locked-writes.ts'
import type { Writer } from '../write/writer.ts'
import { Attempt, type Transaction } from './attempt.ts'
import { Committer } from './commit.ts'
import { appendsUnconfirmed, Conflict, type Committed } from './outcomes.ts'

/** The maximum number of runs of a callback. */
export const attemptsMax = 100

/** The result of a transaction that has committed. */
export interface TransactionDone<T = void> {
  /** The result of the callback's last run. */
  readonly value: T
  /** How often the callback has run. */
  readonly attempts: number
  /**
   * 32 hex digits, as in the `transaction` of its entries. Undefined unless the transaction has written across groups.
   * Concurrent transactions of one handle can commit together, and then have the same id.
   */
  readonly id: string | undefined
  /**
   * Returns one result for each written name, in the order of their first writes, and then one for each append.
   * Across groups, the call waits until each group has applied its part and proven that.
   */
  writes(options?: CallOptions): Promise<Done[]>
}

export type TransactionCallback<T> = (transaction: Transaction) => T | Promise<T>

const nothingWritten: Committed = { id: undefined, writes: () => Promise.resolve([]) }

export class Transactions {
  readonly #writer: Writer
  readonly #earlyReads: EarlyReads
  readonly #committer: Committer
  /** After a conflict, transactions take turns at its names. Otherwise all but one would fail in every round. */
  readonly #turns = new NamedQueue()

  constructor(writer: Writer, earlyReads: EarlyReads) {
    this.#earlyReads = earlyReads
    this.#writer = writer
    this.#committer = new Committer(writer)
  }

  /** Throws as `Cipherlog.transaction`. */
  run<T>(callback: TransactionCallback<T>, options: CallOptions & Attribution): Promise<TransactionDone<T>> {
    const { clock, random, done } = this.#writer
    const { timeoutMs = done.proposeMsMax } = options
    const attribution = checkedAttribution(options)
    const end = clock.monotonic() + timeoutMs
    let awaited = ''
    const limits = { timeoutMs: options.timeoutMs, signal: options.signal, waitsFor: () => awaited }
    return withDeadline(clock, limits, async (deadline) => {
      let contended = new Set<string>()
      for (let attempts = 1; ; attempts++) {
        const attempt = new Attempt(
          this.#writer,
          this.#earlyReads,
          {
            timeoutMs: options.timeoutMs,
            signal: deadline?.signal,
          },
          attribution,
        )
        awaited = 'other transactions that write the same names'
        const call = () => {
          deadline?.signal.throwIfAborted()
          awaited = 'the callback of the transaction'
          return this.#call(callback, attempt, options).finally(() => (awaited = 'the commit of the transaction'))
        }
        const run = () => this.#attempt(attempt, call, deadline, attempts === 1)
        const outcome = await (contended.size === 0 ? run() : this.#turns.runAtAll(contended, run))
        if (!(outcome instanceof Conflict)) {
          await awaitOrder(outcome.committed, deadline, timeoutMs)
          return this.#doneOf(outcome.value, attempts, outcome.committed)
        }
        contended = attempt.namesAt(outcome.write)
        const pauseMs = conflictPauseMs(attempts, random)
        if (attempts === attemptsMax || clock.monotonic() + pauseMs >= end) throw gaveUp(attempts, outcome)
        await sleep(clock, pauseMs)
        deadline?.signal.throwIfAborted()
      }
    })
  }

  /** Runs the callback. Without a timeout of the call, it may take as long as a write. */
  #call<T>(callback: TransactionCallback<T>, attempt: Attempt, { timeoutMs }: CallOptions): Promise<T> {
    const { done } = this.#writer
    const clock = done.replicas.limitClock('proposeMsMax')
    return new Promise<T>((resolve, reject) => {
      const result = callback(attempt.transaction)
      const cancel =
        timeoutMs === undefined ? clock.after(done.proposeMsMax, () => reject(endless(done.proposeMsMax))) : undefined
      Promise.resolve(result).finally(cancel).then(resolve, reject)
    })
  }

  async #attempt<T>(
    attempt: Attempt,
    call: () => Promise<T>,
    deadline: Deadline | undefined,
    isFirst: boolean,
  ): Promise<{ readonly value: T; readonly committed: Committed } | Conflict> {
    let value: T
    try {
      value = await call()
    } catch (error) {
      attempt.end()
      if (error instanceof CipherlogError && ofEndless.has(error)) throw error
      await attempt.readsEnded()
      // The callback may have seen values of different moments, which no serial order shows.
      return (await this.#conflictOfReads(attempt, deadline)) ?? Promise.reject(error as Error)
    }
    attempt.end()
    if (attempt.isReading) {
      throw new TypeError('the callback has ended before one of its reads; nothing was written. Await each get()')
    }
    await attempt.readsEnded()
    if (!attempt.hasWrites) {
      return (await this.#conflictOfReads(attempt, deadline)) ?? { value, committed: nothingWritten }
    }
    try {
      const committed = await this.#committer.commit(await attempt.commands(), deadline, isFirst)
      if (committed instanceof Conflict) return committed
      attempt.committed()
      return { value, committed }
    } catch (error) {
      // Under a circuit, a put is proven from the name's newest value, and may fail before anything is sent.
      if (errorCode(error) === 'ERR_REJECTED_CHANGED') return changedValue
      if (errorCode(error)?.startsWith('ERR_RULE_') !== true && errorCode(error) !== 'ERR_NOT_UNIQUE') throw error
      return (await this.#conflictOfReads(attempt, deadline)) ?? Promise.reject(error as Error)
    }
  }

  /** Undefined if the reads of an attempt show one moment. */
  async #conflictOfReads(attempt: Attempt, deadline: Deadline | undefined): Promise<Conflict | undefined> {
    deadline?.signal.throwIfAborted()
    const holds = await attempt.readsHold()
    if (holds === false) return changedValue
    const checked = holds ?? (await this.#committer.commit(await attempt.checks(), deadline))
    if (checked instanceof Conflict) return checked
    await attempt.proveReads()
    return undefined
  }

  #doneOf<T>(value: T, attempts: number, { id, writes }: Committed): TransactionDone<T> {
    return {
      value,
      attempts,
      id,
      writes: async (options = {}) => {
        checkOptions('writes', options, callOptionKinds)
        return writes(options)
      },
    }
  }
}

/** A lock keeps later writes of a name behind the transaction. Appends pass locks, so only this wait keeps them behind it. */
async function awaitOrder(committed: Committed, deadline: Deadline | undefined, timeoutMs: number): Promise<void> {
  const { awaitAppends } = committed
  if (awaitAppends === undefined) return
  try {
    await cancellable(deadline, (signal) => awaitAppends({ signal, timeoutMs }))
  } catch (error) {
    throw appendsUnconfirmed(committed, error)
  }
}

const changedValue = new Conflict('changed')

/** The errors for callbacks that have not ended. Their reads may not have ended either, so they are not checked. */
const ofEndless = new WeakSet<object>()

function endless(ms: number): CipherlogError {
  const error = new CipherlogError(
    'ERR_TIMEOUT',
    `The callback of the transaction has not ended after ${ms} ms; nothing was written. Move slow work out of it, or pass a longer timeoutMs.`,
  )
  ofEndless.add(error)
  return error
}

export function gaveUp(attempts: number, { reason, write }: Conflict, what = 'transaction'): CipherlogError {
  const where = write === undefined ? '' : ` at ${JSON.stringify(write.name)}`
  return new CipherlogError(
    'ERR_TRANSACTION_CONFLICT',
    `The ${what} met a conflict in each of its ${attempts} attempts, the last one${where} (${reason}); nothing was written. Try again, or let fewer callers write the same names.`,
    { details: { attempts, reason, ...(write && { namespace: write.namespace, name: write.name }) } },
  )
}
