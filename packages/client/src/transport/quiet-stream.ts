/** Notices that the replica behind a quiet stream hangs. `fetch` has no pings, and a proxy answers them itself. */
import { systemClock } from '@cipherlog/core'

export const quietMs = 10_000

/**
 * Asks for a sign of life after each {@link quietMs} without a message.
 * @param ask - rejects if the replica does not answer in time.
 * @param onSilent - is called with that error, unless a message has arrived meanwhile.
 */
export function watchQuietStream(
  ask: () => Promise<unknown>,
  onSilent: (error: unknown) => void,
): { readonly received: () => void; readonly stop: () => void } {
  let [isQuiet, isStopped] = [true, false]
  const check = async (): Promise<void> => {
    try {
      if (isQuiet) await ask()
    } catch (error) {
      if (isQuiet) return onSilent(error)
    }
    isQuiet = true
    if (!isStopped) cancel = wait()
  }
  const wait = () => systemClock.after(quietMs, () => void check())
  let cancel = wait()
  return {
    received: () => void (isQuiet = false),
    stop() {
      isStopped = true
      cancel()
    },
  }
}
