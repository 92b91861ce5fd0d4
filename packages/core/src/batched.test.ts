import { expect, test } from 'vitest'
import { Batched, batchesOf, concatenated, filtered, release } from './batched.ts'

/** A sequence that notes in `ended` when it has freed its resources. */
function source(batches: readonly number[][], ended: number[][] = []): Batched<number> {
  async function* read(): AsyncGenerator<number[]> {
    try {
      yield* batches
    } finally {
      ended.push(batches.flat())
    }
  }
  return new Batched(read())
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

test('a batched sequence is read by item or by batch, and any other sequence in batches of one', async () => {
  expect(await all(source([[1, 2], [], [3]]))).toEqual([1, 2, 3])
  expect(await all(batchesOf(source([[1, 2], [], [3]])))).toEqual([[1, 2], [], [3]])
  expect(await all(batchesOf([1, 2]))).toEqual([[1], [2]])
})

test('filtered() and concatenated() preserve batch boundaries, including empty batches', async () => {
  const odd = filtered(concatenated([source([[1, 2, 3], [4]]), [5]]), (item) => item % 2 === 1)
  expect(await all(odd.batches)).toEqual([[1, 3], [], [5]])
})

test('all source sequences are released when the reader stops early or never starts', async () => {
  const ended: number[][] = []
  const parts = () => filtered(concatenated([source([[1], [2]], ended), source([[3]], ended)]), () => true)
  for await (const item of parts()) if (item === 1) break
  expect(ended.splice(0)).toEqual([[1, 2], [3]])
  await release(parts())
  expect(ended).toEqual([[1, 2], [3]])
})
