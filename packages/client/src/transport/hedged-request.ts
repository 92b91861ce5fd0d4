/**
 * Answers of replicas that were asked the same. The first one counts, so that a replica that is frozen or cut off costs
 * a reader little: it asks another one after the time in which answers usually come.
 */
import { type TimedClock } from '@cipherlog/core'

export type Answer<T> =
  | { readonly address: string; readonly value: T }
  | { readonly address: string; readonly error: unknown }

export class Answers<T> {
  readonly #clock: TimedClock
  /** By address. They never reject. */
  readonly #awaited = new Map<string, Promise<Answer<T>>>()
  /** By address, by the monotonic clock. */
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

  add(address: string, answer: Promise<T>): void {
    this.#askedAt.set(address, this.#clock.monotonic())
    this.#awaited.set(
      address,
      answer.then(
        (value) => ({ address, value }),
        (error: unknown) => ({ address, error }),
      ),
    )
  }

  /** The next answer; undefined after `ms`. */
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
 * Tells a busy replica from one that is frozen or cut off. If readers took many questions at once to the next replica too,
 * all of them would have more to do, and answer later still.
 */
export class SignsOfLife {
  /** By address: when an answer came last, and the latest time at which an answered question was asked. */
  readonly #latest = new Map<string, { readonly at: number; readonly askedAt: number }>()

  /** Notes an answer that came now. */
  record(address: string, askedAt: number, now: number): void {
    const latestAskedAt = Math.max(askedAt, this.#latest.get(address)?.askedAt ?? 0)
    this.#latest.set(address, { at: now, askedAt: latestAskedAt })
  }

  /** Whether other answers come from there, and none to questions that were asked clearly later. */
  isBusy(address: string, askedAt: number, now: number, hedgeMs: number): boolean {
    const latest = this.#latest.get(address)
    return latest !== undefined && latest.at > now - hedgeMs && latest.askedAt < askedAt + hedgeMs
  }
}

const hedgeMsMin = 100
const hedgeMsMax = 1_000
/** Before the first answer. Connecting takes a few round trips. */
const hedgeMsFirst = 500

/** The time after which an answer is late: the usual one and four times its deviation, as TCP computes it (RFC 6298). */
export class HedgeDelay {
  #usualMs: number | undefined
  #deviationMs = 0

  get ms(): number {
    if (this.#usualMs === undefined) return hedgeMsFirst
    return Math.min(hedgeMsMax, Math.max(hedgeMsMin, this.#usualMs + 4 * this.#deviationMs))
  }

  /** Notes how long an answer took. */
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
