import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { createMetrics } from '../telemetry/metrics.ts'
import { History, samplesMax } from './history.ts'

function started() {
  const metrics = createMetrics()
  let ms = 0
  const clock = { now: () => 1_000_000 + ms, monotonic: () => ms }
  const history = new History({ metrics, clock, disk: () => ({ sizeBytes: 9e9, freeBytes: 9e9 - ms }) })
  const tickAfter = async (passedMs: number): Promise<void> => {
    ms += passedMs
    history.tick()
    await setImmediate()
  }
  return { metrics, history, tickAfter }
}

test('each sample counts only the work of its own interval', async () => {
  const { metrics, history, tickAfter } = started()
  const took = metrics.stageDuration.recorder({ stage: 'applied' })
  metrics.proposalsApplied.inc(500)
  await tickAfter(0)
  metrics.proposalsApplied.inc(7)
  metrics.proposalsRejected.inc({ verdict: 'grant' })
  metrics.proposalsRejected.inc({ verdict: 'changed' }, 2)
  metrics.proposalsRejected.inc({ verdict: 'prepared' })
  metrics.walWriteBytes.inc(900)
  metrics.stageDuration.observe({ stage: 'admitted' }, 0.0001)
  for (const seconds of [0.003, 0.003, 60]) took(seconds)
  await tickAfter(9_999)
  expect(history.answer().samples).toEqual([])
  await tickAfter(51)
  await tickAfter(10_000)
  const { now, latencyBounds, samples } = history.answer()
  expect(now).toBe(1_020_050)
  const latency = [...latencyBounds.map((bound) => (bound < 0.003 ? 0 : 2)), 3]
  expect(samples).toEqual([
    { at: 1_010_050, durationMs: 10_050, applied: 7, rejected: 3, walBytes: 900, latency, diskFreeBytes: 9e9 - 10_050 },
    expect.objectContaining({ applied: 0, rejected: 0, walBytes: 0, latency: latency.map(() => 0) }),
  ])
})

test('the history drops samples that are older than an hour', async () => {
  const { history, tickAfter } = started()
  for (let i = 0; i < samplesMax + 20; i++) await tickAfter(10_000)
  const { now, samples } = history.answer()
  expect(samples).toHaveLength(samplesMax)
  expect([samples[0]!.at - samples[0]!.durationMs, samples.at(-1)!.at]).toEqual([now - 3_600_000, now])
})
