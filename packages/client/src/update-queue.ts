/**
 * Runs one client's updates of a name one after the other. Otherwise n concurrent updates would reject each other, and put
 * about n² / 2 commands on the log. The queue only saves work: the condition of each write is what keeps updates correct.
 */
import { type TimedClock } from '@cipherlog/core'

/** After this time in a caller's `change`, the next update begins. That `change` may itself be waiting for it. */
const changeMsMax = 1_000

/** Waits for the result of a caller's `change`. */
export type AwaitChange = <T>(changed: T | Promise<T>) => Promise<T>

export class UpdateQueue {
  readonly #clock: TimedClock
  /** By name: resolves when the update that was queued last lets the next one begin. */
  readonly #last = new Map<string, Promise<void>>()

  constructor(clock: TimedClock) {
    this.#clock = clock
  }

  async run<T>(name: string, update: (awaitChange: AwaitChange) => Promise<T>): Promise<T> {
    const before = this.#last.get(name)
    const { promise, resolve: release } = Promise.withResolvers<void>()
    this.#last.set(name, promise)
    try {
      if (before !== undefined) await before
      return await update(async (changed) => {
        const cancel = this.#clock.after(changeMsMax, release)
        try {
          return await changed
        } finally {
          cancel()
        }
      })
    } finally {
      release()
      if (this.#last.get(name) === promise) this.#last.delete(name)
    }
  }
}
