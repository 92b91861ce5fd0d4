import { expect, test } from 'vitest'
import type { PeerFetch } from '../snapshots/peer-fetches.ts'
import { MoveProgress, type Joiner } from './move-progress.ts'

const minute = 60_000
const fetchOf = (fetch: Partial<PeerFetch>) =>
  ({ totalBytes: 1.2e9, isNearEnd: false, starts: 1, ...fetch }) as PeerFetch

/** @returns the first minute of a day in which the move is given up, with the reason. */
function endOf(joinerAt: (minutes: number) => Partial<Joiner>) {
  const progress = new MoveProgress(0)
  for (let minutes = 0; minutes < 24 * 60; minutes++) {
    const joiner = { isConnected: true, fetch: undefined, lackingEntries: 5000, ...joinerAt(minutes) }
    const failure = progress.observe(minutes * minute, joiner)
    if (failure !== undefined) return [minutes, failure]
  }
  return undefined
}

test('a move lasts as long as the node fetches chunks, and ends ten minutes after the last one', () => {
  const fetches = Array.from({ length: 11 }, (_, bytes) => fetchOf({ bytes }))
  expect(endOf((minutes) => ({ fetch: fetches[Math.min(10, Math.floor(minutes / 10))] }))).toEqual([111, 'stalled'])
})

test('a node gets time to install a snapshot in proportion to its size', () => {
  const fetch = fetchOf({ isNearEnd: true })
  expect(endOf(() => ({ fetch }))).toEqual([31, 'stalled'])
})

test('entries count as progress only while the node gains on the log', () => {
  expect(endOf((minutes) => ({ lackingEntries: 5000 - minutes }))).toBeUndefined()
  expect(endOf((minutes) => ({ lackingEntries: 5000 + minutes }))).toEqual([11, 'stalled'])
  expect(endOf((minutes) => ({ lackingEntries: 5000 - (minutes % 2) }))).toEqual([12, 'stalled'])
})

test('a node that begins its fourth snapshot is given up, but not within the first ten minutes', () => {
  expect(endOf((minutes) => ({ fetch: fetchOf({ starts: 1 + Math.floor(minutes / 20) }) }))).toEqual([60, 'outrun'])
  expect(endOf((minutes) => ({ fetch: fetchOf({ starts: 1 + minutes }) }))).toEqual([11, 'outrun'])
})
