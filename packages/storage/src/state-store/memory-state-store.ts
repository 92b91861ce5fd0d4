/** The state store in memory: the same layers and rules. Its contents end with the process. */
import { bytesOfKey, keyOfBytes } from './keys.ts'
import { OverlayStateStore, type StateBackend } from './overlay-state-store.ts'
import type { StateMemory, StateStore } from './state-store.ts'

/** Carries out one atomic write by calling `apply`. */
type Write = (apply: () => void) => void | Promise<void>

/**
 * @param memory - the persisted contents; a test that passes it to a second store simulates a restart.
 * @param write - carries out each atomic batch, and the commit of a replacement, by calling `apply`. A test's own
 *   function may throw before or after that call: the write has then failed, and the batch is missing or present, as
 *   after a crash.
 */
export function createMemoryStateStore(
  memory: StateMemory = new Map<string, Uint8Array>(),
  write: Write = (apply) => apply(),
): StateStore {
  return new OverlayStateStore(memoryBackend({ memory }, write))
}

function memoryBackend(holder: { memory: StateMemory }, write: Write): StateBackend {
  return {
    get: (key) => holder.memory.get(keyOfBytes(key)),
    iterate(prefix, after = new Uint8Array(0)) {
      const [text, start] = [keyOfBytes(prefix), keyOfBytes(after)]
      const pairs = [...holder.memory]
        .filter(([key]) => key.startsWith(text) && key > start)
        .sort(([a], [b]) => (a < b ? -1 : 1))
      return (async function* () {
        for (const [key, value] of pairs) yield [bytesOfKey(key), value] as const
      })()
    },
    async write(changes) {
      await write(() => {
        for (const [key, value] of changes) {
          if (value === undefined) holder.memory.delete(key)
          else holder.memory.set(key, value)
        }
      })
    },
    async prepare() {
      const next = { memory: new Map<string, Uint8Array>() }
      return {
        ...memoryBackend(next, write),
        async commit() {
          // A restart is given this same map, so the prepared contents are moved into it.
          await write(() => {
            holder.memory.clear()
            for (const [key, value] of next.memory) holder.memory.set(key, value)
            next.memory = holder.memory
          })
        },
        async remove() {},
      }
    },
    async copyTo(copy) {
      if (typeof copy === 'string')
        throw new TypeError('a state in memory can only be copied into a map, not into a folder')
      const pairs = [...holder.memory]
      await write(() => {
        copy.clear()
        for (const [key, value] of pairs) copy.set(key, value)
      })
    },
    async purge() {
      return true
    },
    async close() {},
  }
}
