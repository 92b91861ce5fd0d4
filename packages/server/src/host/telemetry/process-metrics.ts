/** The series of the process: CPU, memory, event loop and garbage collection, under the names of prom-client. */
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { collectDefaultMetrics, Gauge, type Registry } from 'prom-client'

/** The event loop is probed this often. At the library's 10 ms, the probes would wake an idle node more than all its work. */
const probeMs = 100

/** Call it once in a process. */
export function observeProcess(registry: Registry): void {
  // The library's probe cannot be turned off, and its series count the interval as lag. So they are replaced below.
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: 3_600_000 })
  const probes = monitorEventLoopDelay({ resolution: probeMs })
  probes.enable()
  const lagOf = (ns: number): number => Math.max(0, ns / 1e9 - probeMs / 1000)
  const series = Object.entries({
    min: () => lagOf(probes.min),
    max: () => lagOf(probes.max),
    mean: () => lagOf(probes.mean),
    stddev: () => probes.stddev / 1e9,
    p50: () => lagOf(probes.percentile(50)),
    p90: () => lagOf(probes.percentile(90)),
    p99: () => lagOf(probes.percentile(99)),
  }).map(([statistic, read], number) => {
    const name = `nodejs_eventloop_lag_${statistic}_seconds`
    const help = `Lag of the event loop since the last scrape: ${statistic}.`
    registry.removeSingleMetric(name)
    // A scrape collects the series in the order of their registration, so the first one sets them all.
    return { read, gauge: new Gauge({ name, help, registers: [registry], ...(number === 0 ? { collect } : {}) }) }
  })
  function collect(): void {
    for (const { gauge, read } of series) gauge.set(probes.count === 0 ? 0 : read())
    probes.reset()
  }
}
