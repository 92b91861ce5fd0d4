/**
 * Hedged requests. If a replica does not answer within the usual time, the reader asks another one too, and takes the
 * first answer. So a frozen or partitioned replica costs a reader little.
 */
import type { TimedClock } from '@cipherlog/core'
import type { Connection } from './connection.ts'

export type Answer<T> =
  | { readonly address: string; readonly value: T }
  | { readonly address: string; readonly error: unknown }

export class Answers<T> {
  readonly #clock: TimedClock
  /** Pending answers by address. They never reject. */
  readonly #awaited = new Map<string, Promise<Answer<T>>>()
  /** The monotonic time of each request, by address. */
  readonly #askedAt = new Map<string, number>()

  constructor(clock: TimedClock) {
    this.#clock = clock
  }

  /** Addresses that have not answered yet. */
  get awaited(): readonly string[] {
    return [...this.#awaited.keys()]
  }

  /** When an awaited address was asked, by the monotonic clock. */
  askedAt(address: string): number {
    return this.#askedAt.get(address)!
  }

  add(address: string, answer: Promise<T>, askedAt = this.#clock.monotonic()): void {
    this.#askedAt.set(address, askedAt)
    this.#awaited.set(
      address,
      answer.then(
        (value) => ({ address, value }),
        (error: unknown) => ({ address, error }),
      ),
    )
  }

  /** Stops waiting for an address. */
  drop(address: string): void {
    this.#awaited.delete(address)
  }

  /** The next answer, or undefined if none arrives within `ms`. */
  async next(ms: number): Promise<Answer<T> | undefined> {
    let cancel = (): void => undefined
    const late = new Promise<undefined>((resolve) => {
      if (ms < Infinity) cancel = this.#clock.after(ms, () => resolve(undefined))
    })
    const answer = await Promise.race([...this.#awaited.values(), late])
    cancel()
    if (answer !== undefined) this.#awaited.delete(answer.address)
    return answer
  }
}

/**
 * Distinguishes a busy replica from a frozen or partitioned one. Hedging the requests to a busy replica would add load
 * to all replicas and make them slower still.
 */
export class SignsOfLife {
  /** For each address: when its last answer arrived, and when the most recent answered request was sent. */
  readonly #latest = new Map<string, { readonly at: number; readonly askedAt: number }>()

  /** Records an answer that has just arrived. */
  record(address: string, askedAt: number, now: number): void {
    const latestAskedAt = Math.max(askedAt, this.#latest.get(address)?.askedAt ?? 0)
    this.#latest.set(address, { at: now, askedAt: latestAskedAt })
  }

  /** Whether the replica is answering other requests, but none that was sent clearly later than this one. */
  isBusy(address: string, askedAt: number, now: number, hedgeMs: number): boolean {
    const latest = this.#latest.get(address)
    return latest !== undefined && latest.at > now - hedgeMs && latest.askedAt < askedAt + hedgeMs
  }
}

/**
 * Cancels the requests that have lost against another replica. Reads share their requests, so this happens once no read waits
 * for the replica any more.
 */
export class LostRequests {
  readonly #cancel: (address: string) => void
  /** The number of reads that wait, by address. */
  readonly #waiting = new Map<string, number>()
  readonly #withLost = new Set<string>()

  constructor(cancel: (address: string) => void) {
    this.#cancel = cancel
  }

  /**
   * Makes each call of a connection count as a wait, so that no request is cancelled while somebody needs it.
   * @returns the same connection for hedged reads, which count their waits themselves.
   */
  countCalls(address: string, connection: Connection): Connection {
    const [wait, endWait] = [() => this.wait(address), () => this.endWait(address)]
    const methods = connection as unknown as Record<string, unknown>
    for (const [name, method] of Object.entries(methods)) {
      if (typeof method !== 'function' || name === 'propose') continue
      methods[name] = function (this: unknown, ...args: unknown[]): unknown {
        const answer: unknown = method(...args)
        if (this === connection && answer instanceof Promise) {
          wait()
          answer.then(endWait, endWait)
        }
        return answer
      }
    }
    return Object.create(connection) as Connection
  }

  wait(address: string): void {
    this.#waiting.set(address, (this.#waiting.get(address) ?? 0) + 1)
  }

  /** @param isLost - the request is still under way. */
  endWait(address: string, isLost = false): void {
    const waiting = this.#waiting.get(address)! - 1
    this.#waiting.set(address, waiting)
    if (isLost) this.#withLost.add(address)
    if (waiting === 0 && this.#withLost.delete(address)) this.#cancel(address)
  }
}

const hedgeMsMin = 100
const hedgeMsMax = 1_000
/** The delay before any answer has been measured. Connecting takes a few round trips. */
const hedgeMsFirst = 500

/**
 * The time after which an answer is late: the mean latency plus four times its deviation, as in TCP (RFC 6298). It is at least three
 * times the mean, because the first piece of a large answer takes longer than a small answer.
 */
export class HedgeDelay {
  #usualMs: number | undefined
  #deviationMs = 0

  get ms(): number {
    if (this.#usualMs === undefined) return hedgeMsFirst
    return Math.min(hedgeMsMax, Math.max(hedgeMsMin, 3 * this.#usualMs, this.#usualMs + 4 * this.#deviationMs))
  }

  /** Records the latency of an answer. */
  record(ms: number): void {
    if (this.#usualMs === undefined) {
      this.#usualMs = ms
      this.#deviationMs = ms / 2
      return
    }
    this.#deviationMs += (Math.abs(this.#usualMs - ms) - this.#deviationMs) / 4
    this.#usualMs += (ms - this.#usualMs) / 8
  }
}
