/** The series of the process: CPU, memory, event loop and garbage collection, under the names of prom-client. */
import { createHistogram } from 'node:perf_hooks'
import { collectDefaultMetrics, Gauge, type Registry } from 'prom-client'

/**
 * Call it once in a process.
 * @returns the probe of the event loop, which a timer calls with its interval. A timer of its own would wake an idle node as often
 *   as all its work does.
 */
export function observeProcess(registry: Registry): (intervalMs: number) => void {
  // The library's probe cannot be turned off, and its series count the interval as lag. So they are replaced below.
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: 3_600_000 })
  const probes = createHistogram()
  let probedAt: number | undefined
  const series = Object.entries({
    min: () => probes.min,
    max: () => probes.max,
    mean: () => probes.mean,
    stddev: () => probes.stddev,
    p50: () => probes.percentile(50),
    p90: () => probes.percentile(90),
    p99: () => probes.percentile(99),
  }).map(([statistic, read], number) => {
    const name = `nodejs_eventloop_lag_${statistic}_seconds`
    const help = `Lag of the event loop since the last scrape: ${statistic}.`
    registry.removeSingleMetric(name)
    // A scrape collects the series in the order of their registration, so the first one sets them all.
    return { read, gauge: new Gauge({ name, help, registers: [registry], ...(number === 0 ? { collect } : {}) }) }
  })
  function collect(): void {
    for (const { gauge, read } of series) gauge.set(probes.count === 0 ? 0 : read() / 1e9)
    probes.reset()
  }
  return (intervalMs) => {
    const now = performance.now()
    // The histogram takes no zero.
    if (probedAt !== undefined) probes.record(Math.max(1, Math.round(1e6 * (now - probedAt - intervalMs))))
    probedAt = now
  }
}
