/** Waits on whichever timers this process has. */

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}

/** Repeats `check` until it passes, and throws its last error after `msMax`. */
export async function eventually<T>(check: () => T | Promise<T>, msMax = 60_000): Promise<T> {
  const end = performance.now() + msMax
  for (let pauseMs = 250; ; pauseMs = Math.min(2 * pauseMs, 4000)) {
    try {
      return await check()
    } catch (error) {
      if (performance.now() > end) throw error
    }
    await sleep(pauseMs)
  }
}
