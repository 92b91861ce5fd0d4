/** A program that puts, gets, runs transactions and watches, each in a loop of its own, and remembers its longest waits. */
import { setTimeout as sleep } from 'node:timers/promises'

export const kinds = ['put', 'get', 'transaction', 'watch'] as const

/** Milliseconds for each kind, and the number of calls that failed. */
export type Pauses = Record<(typeof kinds)[number] | 'errors', number>

export interface Store {
  put(number: number): Promise<unknown>
  /** The number of the newest put. */
  get(): Promise<number>
  /** Reads a value, and replaces it unless it has changed. */
  transaction(): Promise<unknown>
  /** The numbers of the puts after `after`. */
  watch(after: number, signal: AbortSignal): AsyncIterable<number>
}

const thinkMs = 20
const warmUpMs = 2_000
/** The calls continue for this long after an event, because its effects can outlast it. */
const afterMs = 2_000
/** A longer wait counts as a fault. */
const stallMsMax = 60_000

/** @throws if a get is stale, the watch skips or repeats a put, or the service does not return. */
export async function pausesDuring(store: Store, event: () => Promise<unknown>): Promise<Pauses> {
  const application = new Application(store)
  await store.put(0)
  const running = application.run()
  try {
    await Promise.race([running, sleep(warmUpMs)])
    application.pauses = none()
    await Promise.race([running, event().then(() => sleep(afterMs))])
  } finally {
    application.isOver = true
  }
  await running
  return application.pauses
}

const none = (): Pauses => ({ put: 0, get: 0, transaction: 0, watch: 0, errors: 0 })

class Application {
  pauses = none()
  isOver = false
  readonly #store: Store
  /** When each put was acknowledged, by its number. */
  readonly #acknowledgedAt = [0]
  #watched = 0

  constructor(store: Store) {
    this.#store = store
  }

  async run(): Promise<void> {
    const stop = new AbortController()
    try {
      await Promise.race([this.#watch(stop.signal), this.#call()])
    } finally {
      this.isOver = true
      stop.abort()
    }
  }

  async #call(): Promise<void> {
    const [store, acknowledgedAt] = [this.#store, this.#acknowledgedAt]
    await Promise.all([
      this.#loop(async () => {
        await this.#timed('put', () => store.put(acknowledgedAt.length))
        acknowledgedAt.push(performance.now())
      }),
      this.#loop(async () => {
        const newest = acknowledgedAt.length - 1
        if ((await this.#timed('get', () => store.get())) < newest) throw new Error('a get was stale')
      }),
      this.#loop(() => this.#timed('transaction', () => store.transaction())),
    ])
    for (const end = performance.now() + stallMsMax; this.#watched < acknowledgedAt.length - 1; await sleep(thinkMs))
      if (performance.now() > end) throw new Error('the watch has stopped')
  }

  async #loop(step: () => Promise<unknown>): Promise<void> {
    for (; !this.isOver; await sleep(thinkMs)) await step()
  }

  /** Repeats a call until it succeeds. */
  async #timed<T>(kind: keyof Pauses, call: () => Promise<T>): Promise<T> {
    for (const start = performance.now(); ; await sleep(thinkMs)) {
      try {
        const result = await call()
        this.#record(kind, start)
        return result
      } catch (error) {
        this.pauses.errors++
        if (performance.now() > start + stallMsMax) throw error
      }
    }
  }

  async #watch(signal: AbortSignal): Promise<void> {
    for await (const number of this.#store.watch(0, signal)) {
      // A put that failed and was repeated may have been applied twice.
      const isRepeated = number === this.#watched && this.pauses.errors > 0
      if (isRepeated) continue
      if (number !== ++this.#watched) throw new Error(`the watch got put ${number} instead of ${this.#watched}`)
      this.#record('watch', this.#acknowledgedAt[number] ?? performance.now())
    }
    if (!signal.aborted) throw new Error('the watch has ended')
  }

  #record(kind: keyof Pauses, since: number): void {
    this.pauses[kind] = Math.max(this.pauses[kind], performance.now() - since)
  }
}
