/** Bounds the work that the erasure of a large partition has in flight. */
import { commandsPerBundleMax } from '@cipherlog/format'

/** Each batch fills one bundle. */
export async function inBatches<T>(
  items: readonly T[],
  signal: AbortSignal | undefined,
  work: (item: T) => Promise<unknown>,
): Promise<void> {
  for (let at = 0; at < items.length; at += commandsPerBundleMax) {
    signal?.throwIfAborted()
    await Promise.all(items.slice(at, at + commandsPerBundleMax).map(work))
  }
}
