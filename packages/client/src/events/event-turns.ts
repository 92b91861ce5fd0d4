/** Key events form one chain, so concurrent ones must take turns: in a queue within a handle, and by repeating between handles. */
import { errorCode, pollUntil } from '@cipherlog/core'
import type { Cipherlog } from '../cipherlog.ts'
import { NamedQueue } from '../model/named-queue.ts'

/** The event that came first is applied a moment before it is published. */
const publishing = { msMax: 5000, pollMs: 50 }
/** Attempts after which the registry has not grown. */
const fruitlessMax = 3
/** A stream of other events, as from a long import, must not hold a call without a timeout forever. */
const msMax = 600_000

const queues = new WeakMap<Cipherlog, NamedQueue>()

/**
 * Runs `send` when its turn has come, and again as long as other events take its number.
 * @param send - builds its event anew. It may call `release` once that event is proven.
 */
export function inTurn<T>(log: Cipherlog, send: (release: () => void) => Promise<T>): Promise<T> {
  const { view, clock } = log
  if (!queues.has(log)) queues.set(log, new NamedQueue())
  return queues.get(log)!.run('', async (release) => {
    const deadline = clock.monotonic() + msMax
    for (let fruitless = 0; ;) {
      const { number } = view.current.registry.head
      try {
        return await send(release)
      } catch (error) {
        if (!['ERR_REGISTRY_NUMBER', 'ERR_REGISTRY_PREVIOUS'].includes(errorCode(error) ?? '')) throw error
        await pollUntil(clock, publishing, async () => (await view.refresh()).registry.head.number > number)
        if (view.current.registry.head.number === number) fruitless++
        if (fruitless === fruitlessMax || clock.monotonic() > deadline) throw error
      }
    }
  })
}
