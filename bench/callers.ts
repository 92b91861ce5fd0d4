/** Callers in one client that put continuously, and how long each put took. */
import { setTimeout as sleep } from 'node:timers/promises'
import { systemRandom } from '@cipherlog/core'
import { valueBytes } from './load.ts'
import { namespace, type SealedCluster } from './sealed.ts'

const pollMs = 10

export class Callers {
  /** The start time of each caller's pending put. */
  readonly #waiting: number[]
  #done: { readonly end: number; readonly ms: number }[] = []
  #ending = false
  readonly #all: Promise<PromiseSettledResult<void>[]>
  #failure: Error | undefined

  constructor({ log }: SealedCluster, callers: number) {
    const kv = log.kv(namespace)
    const value = systemRandom.bytes(valueBytes)
    this.#waiting = Array.from({ length: callers }, () => performance.now())
    this.#all = Promise.allSettled(
      this.#waiting.map(async (_, caller) => {
        while (!this.#ending) {
          const start = (this.#waiting[caller] = performance.now())
          await kv.put(`caller-${caller}`, value).catch((cause: unknown) => {
            throw (this.#failure = new Error('a put failed', { cause }))
          })
          const end = performance.now()
          this.#done.push({ end, ms: end - start })
        }
      }),
    )
  }

  /** Waits for all puts that have begun so far, and returns the longest duration of those that ended after `from`. */
  async longestSince(from: number): Promise<number> {
    const now = performance.now()
    while (this.#waiting.some((start) => start < now)) {
      if (this.#failure !== undefined) throw this.#failure
      await sleep(pollMs)
    }
    const times = this.#done.filter(({ end }) => end >= from).map(({ ms }) => ms)
    this.#done = []
    return Math.max(...times)
  }

  /** Starts no more puts. */
  stop(): void {
    this.#ending = true
  }

  async end(): Promise<void> {
    this.stop()
    await this.#all
    if (this.#failure !== undefined) throw this.#failure
  }
}
