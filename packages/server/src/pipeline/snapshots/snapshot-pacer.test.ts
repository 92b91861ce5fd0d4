import { release, type TimedClock } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { idleAfterMs, periodMs, sliceMs, SnapshotPacer, turnMs, unpacedItems, unpacedMs } from './snapshot-pacer.ts'

interface Scene {
  readonly items: number
  /** The time that the reader takes for each item. */
  readonly itemMs?: number
  /** The node applies entries until this time. */
  readonly loadUntilMs?: number
  readonly urgentFromMs?: number
  /** Other snapshots of the node that have begun. */
  readonly others?: number
  readonly turn?: number
}

/** Reads a paced sequence on a clock that jumps to each timer. @returns the time at its end, and its waits. */
async function read({
  items,
  itemMs = sliceMs,
  loadUntilMs = Infinity,
  urgentFromMs = Infinity,
  others = 0,
  turn,
}: Scene) {
  let ms = 0
  const waits: { atMs: number; waitMs: number }[] = []
  const clock: TimedClock = {
    now: () => ms,
    monotonic: () => ms,
    after(waitMs, run) {
      waits.push({ atMs: ms, waitMs })
      ms += waitMs
      queueMicrotask(run)
      return () => undefined
    },
  }
  const pacer = new SnapshotPacer(clock, () => Math.min(ms, loadUntilMs))
  const numbers = Array.from({ length: items }, (_, i) => i)
  // One that has ended takes no share.
  await release(pacer.paced(numbers, () => false))
  for (let i = 0; i < others; i++) {
    const other = pacer.paced(numbers, () => false)
    await other[Symbol.asyncIterator]().next()
  }
  const found: number[] = []
  for await (const item of pacer.paced(numbers, () => ms >= urgentFromMs, turn)) {
    found.push(item)
    ms += itemMs
  }
  expect(found).toEqual(numbers)
  return { ms, waits }
}

test('under load, a snapshot runs for one time slice in each period', async () => {
  const { waits } = await read({ items: 1_000, itemMs: sliceMs / 4 })
  expect(waits).toHaveLength(250 - unpacedMs / sliceMs + 1)
  expect(waits).toEqual(waits.map((_, i) => ({ atMs: unpacedMs + i * periodMs, waitMs: periodMs - sliceMs })))
})

test('a snapshot with many items is paced from its beginning', async () => {
  const { waits } = await read({ items: 2 * unpacedItems, itemMs: sliceMs / 256 })
  expect(waits[0]!.atMs).toBe(Math.ceil(unpacedItems / 256) * sliceMs)
})

test('a replica delays its snapshot only if it has many items, is under load, and nothing is urgent', async () => {
  const delayOf = async (scene: Scene): Promise<number> =>
    (await read({ ...scene, turn: 2 })).ms - (await read(scene)).ms
  const items = 2 * unpacedItems
  expect(await delayOf({ items })).toBeGreaterThan(2 * turnMs - periodMs)
  expect(await delayOf({ items })).toBeLessThanOrEqual(2 * turnMs)
  expect(await delayOf({ items: unpacedItems - 1 })).toBe(0)
  expect(await delayOf({ items, loadUntilMs: 0 })).toBe(0)
  expect(await delayOf({ items, urgentFromMs: 0 })).toBe(0)
})

test('the snapshots of a node share its time slices', async () => {
  const { waits } = await read({ items: 100, others: 2 })
  expect(waits[0]!.waitMs).toBe(3 * periodMs - sliceMs)
})

test.each<[string, Scene]>([
  ['on an idle node', { items: 1_000, loadUntilMs: 0 }],
  ['if it is small', { items: unpacedMs / sliceMs - 1 }],
  ['if the event loop is slow by itself', { items: 1_000, itemMs: periodMs }],
  ['on a clock that stands still while it works', { items: 1_000, itemMs: 0 }],
])('a snapshot does not wait %s', async (_when, scene) => {
  expect((await read(scene)).waits).toEqual([])
})

test('pacing continues through a short gap in the load, and ends once the node stays idle', async () => {
  const { waits } = await read({ items: 1_000, loadUntilMs: 500 })
  expect(Math.abs(waits.at(-1)!.atMs - (500 + idleAfterMs))).toBeLessThanOrEqual(periodMs)
})

test('pacing ends when the snapshot becomes urgent', async () => {
  const { waits } = await read({ items: 1_000, urgentFromMs: unpacedMs + 2 * periodMs })
  expect(waits).toHaveLength(2)
})
