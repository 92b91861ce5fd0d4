import { setTimeout as sleep } from 'node:timers/promises'
import { collectDefaultMetrics, Registry } from 'prom-client'
import { expect, it } from 'vitest'
import { observeProcess } from './process-metrics.ts'

it('a process has the series of prom-client, and reports a blocked event loop as lag', async () => {
  const [registry, plain] = [new Registry(), new Registry()]
  const probe = observeProcess(registry)
  collectDefaultMetrics({ register: plain, eventLoopMonitoringPrecision: 3_600_000 })
  const names = (of: Registry) => of.getMetricsAsArray().map(({ name }) => name)
  expect(names(registry).sort()).toEqual(names(plain).sort())

  const ticks = setInterval(() => probe(100), 100)
  await sleep(250)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400)
  await sleep(10)
  clearInterval(ticks)
  const [, longest] = /^nodejs_eventloop_lag_max_seconds (.*)$/m.exec(await registry.metrics())!
  expect(Number(longest)).toBeGreaterThan(0.25)
})
