/** The open iterators of a LevelDB database. Each keeps the values and the tables of its time on the disk. */
import { Batched, plainBytes, sleep, type TimedClock } from '@cipherlog/core'

/** Most iterations read one page. Longer ones, such as that of a snapshot, are not waited for. */
const waitMsMax = 1_000
const pollMs = 10

/** Batches grow from the first size to the second: a short read wastes little, and no batch holds up the event loop. */
const batchPairsMin = 8
const batchPairsMax = 512
/** LevelDB ends a batch with the pair that exceeds this size. */
export const batchBytesMax = 64 * 1024

type Pair = readonly [key: Uint8Array, value: Uint8Array]

interface LevelIterator {
  /** Up to `size` pairs; none at the end. */
  nextv(size: number): Promise<Pair[]>
  close(): Promise<void>
}

export class OpenIterators {
  readonly #clock: Pick<TimedClock, 'after'>
  readonly #open = new Set<LevelIterator>()
  /** A generator that is dropped before its first step runs no `finally`. */
  readonly #dropped = new FinalizationRegistry<LevelIterator>((iterator) => {
    if (this.#open.has(iterator)) void this.#close(iterator)
  })

  constructor(clock: Pick<TimedClock, 'after'>) {
    this.#clock = clock
  }

  /** The pairs of an iterator, which counts as open until they end. @param expected - the size of the first batch. */
  read(iterator: LevelIterator, expected = batchPairsMin): Batched<Pair> {
    this.#open.add(iterator)
    const batches = this.#batches(iterator, Math.min(expected, batchPairsMax))
    this.#dropped.register(batches, iterator, iterator)
    return new Batched(batches)
  }

  async *#batches(iterator: LevelIterator, firstSize: number): AsyncGenerator<Pair[]> {
    try {
      for (let size = firstSize; ; size = Math.min(4 * size, batchPairsMax)) {
        const batch = await iterator.nextv(size)
        if (batch.length === 0) return
        yield batch.map(([key, value]) => [plainBytes(key), plainBytes(value)])
      }
    } finally {
      this.#dropped.unregister(iterator)
      await this.#close(iterator)
    }
  }

  async #close(iterator: LevelIterator): Promise<void> {
    await iterator.close()
    this.#open.delete(iterator)
  }

  /** Waits a moment for the iterators that are open now. @returns whether they have all ended. */
  async haveEnded(): Promise<boolean> {
    const awaited = [...this.#open]
    for (let waitedMs = 0; awaited.some((iterator) => this.#open.has(iterator)); waitedMs += pollMs) {
      if (waitedMs >= waitMsMax) return false
      await sleep(this.#clock, pollMs)
    }
    return true
  }
}
