import { expect, test } from 'vitest'
import { parseHistory, pointsOf } from './series.ts'

const end = 7_200_000
/** The last samples of a node that applies so many commands per second. */
const nodeWith = (count: number, perSecond: number, diskFreeBytes = 9) =>
  parseHistory({
    latencyBounds: [0.002],
    samples: Array.from({ length: count }, (_, i) => ({
      at: end - (count - 1 - i) * 10_000,
      durationMs: 10_000,
      applied: perSecond * 10,
      rejected: 0,
      walBytes: perSecond * 100,
      latency: [4, 4],
      diskFreeBytes,
    })),
  })

test('with one log, a command counts once, also while a replica catches up', () => {
  const points = pointsOf([nodeWith(360, 5), nodeWith(360, 5, 7), nodeWith(2, 900)])
  expect([points.length, points[0]!.at, points[0]!.applied]).toEqual([120, end - 3_600_000, 5])
  expect(points.at(-1)).toMatchObject({ applied: 5, rejected: 0, median: 0.001, walBytes: 9000, freeBytes: 7 })
})

test('with groups, node rates are summed, and the time before the nodes started is shown as a gap', () => {
  const points = pointsOf([nodeWith(2, 10), nodeWith(2, 20)], { nodes: 6, replicas: 3 })
  expect(points.slice(-3).map(({ applied }) => applied)).toEqual([undefined, 30, 30])
})

test.each([null, {}, { latencyBounds: [], samples: [{ at: 'now' }] }])('the answer %j is refused', (answer) => {
  expect(() => parseHistory(answer)).toThrow(TypeError)
})
