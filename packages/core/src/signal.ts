/** Waiting for an event, with a timeout or an abort signal. */
import type { TimedClock } from './environment.ts'

/** Wakes all callers that wait for the next event. A caller that has stopped waiting leaves nothing behind. */
export class Signal {
  readonly #clock: Pick<TimedClock, 'after'>
  readonly #waiting = new Set<() => void>()

  constructor(clock: Pick<TimedClock, 'after'>) {
    this.#clock = clock
  }

  /** Resolves at the next {@link wake}, after `msMax` if it is given, or when `signal` aborts. */
  wait(msMax: number | undefined, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) return Promise.resolve()
    return new Promise((resolve) => {
      const done = (): void => {
        cancel?.()
        signal?.removeEventListener('abort', done)
        this.#waiting.delete(done)
        resolve()
      }
      const cancel = msMax === undefined ? undefined : this.#clock.after(msMax, done)
      signal?.addEventListener('abort', done)
      this.#waiting.add(done)
    })
  }

  wake(): void {
    if (this.#waiting.size > 0) for (const done of [...this.#waiting]) done()
  }
}

/** Resolves when `signal` is aborted. */
export function aborted(signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => signal?.addEventListener('abort', () => resolve(), { once: true }))
}
