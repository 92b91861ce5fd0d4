/**
 * Keeps the agent within its memory. The size of a value is unknown until it arrives, and the SDK and Node hold copies that
 * no budget could count. So each step that allocates much first compares the memory in use with a limit.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Growth since the start. The rest of 512 MB is for the program, for one step past the limit, and for the allocator's waste. */
const memoryBytesMax = 128 * 2 ** 20
/** Refusals in a row share one collection, unless memory has grown by this much, or this much time has passed. */
const [regrowthBytes, collectionPauseMs] = [8 * 2 ** 20, 100]

/** It is no CipherlogError, so that the SDK neither retries it nor blames a replica. */
export class OutOfRoom extends Error {
  override readonly message = 'Other calls use the memory of the agent; try again, with fewer large values at a time.'
}

function bytesInUse(): number {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics()
  return heap + buffers
}

export class MemoryGuard {
  readonly #limit = bytesInUse() + memoryBytesMax
  readonly #collect: () => void
  #collected = { bytes: 0, at: -Infinity }

  constructor() {
    // V8 sizes its heap by the machine, and would let garbage grow far past the limit.
    setFlagsFromString('--expose-gc')
    // The young generation would grow to 128 MB, of which the statistics count only the used part.
    setFlagsFromString('--semi-space-growth-factor=1')
    this.#collect = runInNewContext('gc') as () => void
  }

  hasRoom(bytes = 0): boolean {
    const used = bytesInUse()
    if (used + bytes <= this.#limit) return true
    if (used < this.#collected.bytes + regrowthBytes && performance.now() < this.#collected.at + collectionPauseMs)
      return false
    this.#collect()
    // Buffers are freed in the background, and the next collection waits for that.
    if (bytesInUse() + bytes > this.#limit) this.#collect()
    this.#collected = { bytes: bytesInUse(), at: performance.now() }
    return this.#collected.bytes + bytes <= this.#limit
  }
}
