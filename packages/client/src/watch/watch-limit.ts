/** Limits the watches of one handle (docs/reference/limits.md "Watches"). A watch counts once for each log that it reads. */
import { CipherlogError } from '@cipherlog/core'
import { watchesMax } from '#runtime'
import type { Logs } from '../trust/logs.ts'

const counts = new WeakMap<Logs, number>()

/**
 * Counts a watch until its signal aborts.
 * @returns a function that sets the number of its logs, and throws `ERR_BUSY` if the handle has no room for them.
 */
export function countWatch(logs: Logs, signal: AbortSignal): (logCount: number) => void {
  let held = 0
  const hold = (logCount: number): void => {
    const wanted = signal.aborted ? 0 : logCount
    const total = (counts.get(logs) ?? 0) - held + wanted
    if (total > watchesMax) {
      throw new CipherlogError(
        'ERR_BUSY',
        `A handle serves ${watchesMax} watches at a time, and a watch counts once for each group that it reads; end some watches.`,
        { details: { limit: 'watches' } },
      )
    }
    counts.set(logs, total)
    held = wanted
  }
  signal.addEventListener('abort', () => hold(0), { once: true })
  return hold
}
