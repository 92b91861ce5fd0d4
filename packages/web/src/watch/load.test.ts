import { expect, test } from 'vitest'
import { Load } from './load.ts'
import { parseMetrics } from './metrics-text.ts'

const wanted = new Set(['cipherlog_proposals_applied_total', 'cipherlog_stage_duration_seconds_bucket'])
/** A node that has applied so many commands, each within 2 ms. */
const nodeWith = (address: string, at: number, count: number) => ({
  address,
  at,
  metrics: parseMetrics(
    `cipherlog_proposals_applied_total ${count}
cipherlog_stage_duration_seconds_bucket{le="0.002",stage="applied"} ${count}
cipherlog_stage_duration_seconds_bucket{le="+Inf",stage="applied"} ${count}`,
    wanted,
  ),
})

test('counts a command once although every replica applies it, and uses the sample time of each node', () => {
  const load = new Load()
  load.record([nodeWith('a', 0, 100), nodeWith('b', 500, 100)], 1_000)
  load.record([nodeWith('a', 4_000, 180), nodeWith('b', 4_500, 180)], 5_000)
  expect(load.rates(2)).toEqual([{ at: 5_000, perSecond: 20 }])
})

test('a node that has restarted does not cause a negative rate', () => {
  const load = new Load()
  load.record([nodeWith('a', 0, 100)], 0)
  load.record([nodeWith('a', 4_000, 3)], 4_000)
  expect(load.rates(1)).toEqual([{ at: 4_000, perSecond: 0 }])
})

test('measures stage latency over the last minute, or over all time if that minute had no samples', () => {
  const load = new Load()
  load.record([nodeWith('a', 0, 100)], 0)
  load.record([nodeWith('a', 30_000, 110)], 30_000)
  expect(load.stageTimes()).toMatchObject({ isRecent: true, count: 10 })
  expect(load.stageTimes().stages.get('applied')).toEqual({ typical: 0.001, slow: 0.0019 })
  load.record([nodeWith('a', 99_000, 110)], 99_000)
  expect(load.stageTimes()).toMatchObject({ isRecent: false, count: 110 })
})
