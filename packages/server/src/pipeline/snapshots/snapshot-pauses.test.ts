import { Readable } from 'node:stream'
import { type TimedClock } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { pairsAtOnce, pausedMsMax, pauseMs, SnapshotPauses } from './snapshot-pauses.ts'

const order = (type: string, number = 1) => ({ openOrder: { number, change: { type } } })
const ended = { hasEnded: true }

/**
 * Writes a snapshot on a clock that jumps to each timer, and returns how long it paused.
 * @param logAt - the state of a log of the node at a time, after so many pairs.
 */
async function pauseOf(pairs: number, logAt: (ms: number, written: number) => object, stopsAtMs = Infinity) {
  let [ms, written] = [0, 0]
  const log = { hasEnded: false, openOrder: undefined }
  const tick = (): void => pauses.watch(Object.assign(log, logAt(ms, written)))
  const clock: TimedClock = {
    now: () => ms,
    monotonic: () => ms,
    after(wait, run) {
      ms += wait
      tick()
      queueMicrotask(run)
      return () => undefined
    },
  }
  const pauses = new SnapshotPauses(clock)
  const numbers = Readable.from(Array.from({ length: pairs }, (_, i) => i))
  for await (const pair of pauses.paced<number>(numbers, () => ms >= stopsAtMs)) {
    expect(pair).toBe(written++)
    tick()
  }
  expect(written).toBe(pairs)
  return ms
}

const large = 4 * pairsAtOnce
const soon = (change: object) => (_ms: number, written: number) => (written > 10 ? change : {})

test.each([
  ['is to be split', order('split')],
  ['is to be merged', order('merge')],
  ['ends', ended],
])('a large snapshot pauses once when a log %s, and a small one does not', async (_what, change) => {
  expect(await pauseOf(large, soon(change))).toBe(pauseMs)
  expect(await pauseOf(pairsAtOnce - 1, soon(change))).toBe(0)
})

test('the pause starts over when that log ends', async () => {
  const logAt = (ms: number, written: number) => (ms >= 1_000 ? ended : soon(order('merge'))(ms, written))
  expect(await pauseOf(large, logAt)).toBe(1_000 + pauseMs)
})

test('a snapshot is finished although groups change without end', async () => {
  expect(await pauseOf(large, (ms, written) => order('split', ms + written))).toBe(pausedMsMax)
})

test('a snapshot continues while a group moves, and beside a log that had ended before the node started', async () => {
  expect(await pauseOf(large, soon(order('move')))).toBe(0)
  expect(await pauseOf(large, () => ended)).toBe(0)
})

test('a node that stops does not wait for the end of a pause', async () => {
  expect(await pauseOf(large, soon(ended), 200)).toBe(200)
})
