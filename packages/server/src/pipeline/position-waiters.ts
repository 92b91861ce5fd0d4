/** Lets callers wait until a growing position, such as a log index or the size of a checkpoint, has reached a value. */
import type { TimedClock } from '@cipherlog/core'

export class PositionWaiters {
  readonly #clock: TimedClock
  readonly #waiting = new Set<{ readonly position: number; readonly resolve: () => void }>()

  constructor(clock: TimedClock) {
    this.#clock = clock
  }

  /** Resolves with {@link reached}, after `waitMs` if it is given, or if `signal` aborts. */
  wait(position: number, waitMs?: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) return Promise.resolve()
    return new Promise<void>((resolve) => {
      const done = (): void => {
        cancel?.()
        signal?.removeEventListener('abort', done)
        this.#waiting.delete(waiter)
        resolve()
      }
      const waiter = { position, resolve: done }
      const cancel = waitMs === undefined ? undefined : this.#clock.after(waitMs, done)
      signal?.addEventListener('abort', done)
      this.#waiting.add(waiter)
    })
  }

  /** @param position - `Infinity` ends all waiting. */
  reached(position: number): void {
    for (const waiter of this.#waiting) if (waiter.position <= position) waiter.resolve()
  }
}
