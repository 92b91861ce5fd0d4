/** Waits for a condition by polling, on a clock that the caller provides. */
import { sleep, type TimedClock } from './environment.ts'

export interface PollOptions {
  /** The first check that fails later than this after the call is the last one. */
  readonly msMax: number
  /** The pause between two checks. */
  readonly pollMs: number
}

/**
 * Calls `check` until it returns a value other than `undefined` or `false`. The first call is made at once. An error of
 * `check` ends the polling.
 * @returns that value, or `undefined` after a timeout.
 */
export async function pollUntil<T>(
  clock: Pick<TimedClock, 'monotonic' | 'after'>,
  { msMax, pollMs }: PollOptions,
  check: () => T | false | undefined | Promise<T | false | undefined>,
): Promise<T | undefined> {
  const deadline = clock.monotonic() + msMax
  for (;;) {
    const value = await check()
    if (value !== undefined && value !== false) return value
    if (clock.monotonic() > deadline) return undefined
    await sleep(clock, pollMs)
  }
}
