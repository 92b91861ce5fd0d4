/**
 * Long sequences that are read in batches. A step through an async generator costs several promises, so each layer of a
 * long scan handles a whole array in one step. A reader that needs no speed iterates over the items.
 */

export type Sequence<T> = Iterable<T> | AsyncIterable<T>

/** A sequence that can be read once, either by item or by batch. A batch may be empty. */
export class Batched<T> implements AsyncIterable<T> {
  readonly batches: AsyncIterable<readonly T[]>

  constructor(batches: AsyncIterable<readonly T[]>) {
    this.batches = batches
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    for await (const batch of this.batches) for (const item of batch) yield item
  }
}

/** The batches of a sequence. If it has none, each item is a batch, so that nothing is read ahead. */
export function batchesOf<T>(items: Sequence<T>): AsyncIterable<readonly T[]> {
  return items instanceof Batched ? (items as Batched<T>).batches : singly(items)
}

/** The items that pass a test. A batch without any stays as an empty one, so that its reader can pause there. */
export function filtered<T>(items: Sequence<T>, isWanted: (item: T) => boolean): Batched<T> {
  async function* batches(): AsyncGenerator<readonly T[]> {
    for await (const batch of batchesOf(items)) yield batch.filter(isWanted)
  }
  return new Batched(batches())
}

/** One sequence after the other. When the reader stops, all of them are released. */
export function concatenated<T>(parts: readonly Sequence<T>[]): Batched<T> {
  async function* batches(): AsyncGenerator<readonly T[]> {
    try {
      for (const part of parts) yield* batchesOf(part)
    } finally {
      for (const part of parts) await release(part)
    }
  }
  return new Batched(batches())
}

/** Ends a sequence that may not have begun. A generator frees its resources only if it has taken its first step. */
export async function release(items: Sequence<unknown>): Promise<void> {
  for await (const _batch of batchesOf(items)) return
}

async function* singly<T>(items: Sequence<T>): AsyncGenerator<readonly T[]> {
  for await (const item of items) yield [item]
}
