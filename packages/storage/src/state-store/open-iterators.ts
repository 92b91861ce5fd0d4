/** The open iterators of a LevelDB database. Each keeps the values and the tables of its time on the disk. */
import { plainBytes, sleep, type TimedClock } from '@cipherlog/core'

/** Most iterations read one page. Longer ones, such as that of a snapshot, are not waited for. */
const waitMsMax = 1_000
const pollMs = 10

interface LevelIterator extends AsyncIterable<[Uint8Array, Uint8Array]> {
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

  /** The pairs of an iterator, which counts as open until they end. */
  read(iterator: LevelIterator): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
    this.#open.add(iterator)
    const pairs = this.#pairs(iterator)
    this.#dropped.register(pairs, iterator, iterator)
    return pairs
  }

  async *#pairs(iterator: LevelIterator): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
    try {
      for await (const [key, value] of iterator) yield [plainBytes(key), plainBytes(value)]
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
