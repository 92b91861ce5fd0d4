/** Lets callers wait until there is a checkpoint of a given size. */
import { type TimedClock } from '@cipherlog/core'

export class SizeWaiters {
  readonly #clock: TimedClock
  readonly #waiting = new Set<{ readonly size: number; readonly resolve: () => void }>()

  constructor(clock: TimedClock) {
    this.#clock = clock
  }

  /** Resolves with {@link reached}, after `waitMs`, or if `signal` aborts. */
  wait(size: number, waitMs: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) return Promise.resolve()
    return new Promise<void>((resolve) => {
      const done = (): void => {
        cancel()
        signal?.removeEventListener('abort', done)
        this.#waiting.delete(waiter)
        resolve()
      }
      const waiter = { size, resolve: done }
      const cancel = this.#clock.after(waitMs, done)
      signal?.addEventListener('abort', done)
      this.#waiting.add(waiter)
    })
  }

  /** @param size - the size of the new checkpoint; `Infinity` ends all waiting. */
  reached(size: number): void {
    for (const waiter of [...this.#waiting]) if (waiter.size <= size) waiter.resolve()
  }
}
