/** Waits for something that happens in the background of a test. */
import { setTimeout } from 'node:timers/promises'

/** Far longer than a loaded machine needs. The limit only ends a test that would hang; it says nothing about speed. */
export const patienceMs = 30_000

/**
 * Runs `check` until it no longer throws.
 * @throws what `check` threw last, after {@link patienceMs}.
 */
export async function eventually<T>(check: () => T | Promise<T>, { intervalMs = 10 } = {}): Promise<T> {
  const deadline = performance.now() + patienceMs
  for (;;) {
    try {
      return await check()
    } catch (error) {
      if (performance.now() > deadline) throw error
    }
    await setTimeout(intervalMs)
  }
}

/** Waits until `condition` holds. */
export async function until(condition: () => boolean, what: string, msMax = patienceMs): Promise<void> {
  const deadline = performance.now() + msMax
  while (!condition()) {
    if (performance.now() > deadline) throw new Error(`timed out: ${what}`)
    await setTimeout(2)
  }
}
