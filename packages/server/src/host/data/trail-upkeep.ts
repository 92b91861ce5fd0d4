/** Connects the scrubbing and repair of trails to the settings, the files and the metrics of a node. */
import { join } from 'node:path'
import type { Counter, Gauge } from 'prom-client'
import type { TrailHealth } from '../../node-api.ts'
import type { NodePipelineOptions } from '../../pipeline/node.ts'
import { splitPaths } from '../config/path-list.ts'
import type { NodeContext } from '../node-context.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import { openScrubMarker } from './marker-files.ts'
import { TrailSeed } from './trail-seed.ts'

export async function trailUpkeepOf({
  config,
  logger,
  diskDamage,
}: NodeContext): Promise<NodePipelineOptions['trails']> {
  const { scrubBytesPerSecond: bytesPerSecond, seed } = config.storage
  const seeds = seed === undefined ? undefined : splitPaths(seed).map((path) => new TrailSeed(path))
  for (const each of seeds ?? []) {
    const warn = (err?: unknown): void =>
      logger.warn(
        { seed: each.path, err },
        'storage.seed has no folder `trail`: name a backup that is not encrypted or a stopped node, and mount it',
      )
    await each.folders().then(({ length }) => (length === 0 ? warn() : undefined), warn)
  }
  return {
    bytesPerSecond,
    marker: await openScrubMarker(join(config.dataDir, 'scrub-note'), logger),
    seed: seeds && ((origin) => seeds.flatMap((each) => each.sourcesOf(origin))),
    oldestFirst: config.archive !== undefined,
    onRepaired: (files) => diskDamage.found(files),
  }
}

export function observeTrails(metrics: Metrics, health: () => TrailHealth): void {
  const observe = (metric: Gauge | Counter, read: (now: TrailHealth) => number): void => {
    // The library calls this property before it reads the values, but declares it only as an option.
    Object.assign(metric, {
      collect() {
        metric.reset()
        metric.inc(read(health()))
      },
    })
  }
  observe(metrics.trailMissingLeaves, ({ missingLeaves }) => missingLeaves)
  observe(metrics.trailDamagedTiles, ({ damagedTiles }) => damagedTiles)
  observe(metrics.trailRepairedFiles, ({ repairedFiles }) => repairedFiles)
  observe(metrics.trailScrubbedBytes, ({ scrubbedBytes }) => scrubbedBytes)
  observe(metrics.trailScrubProgress, ({ scrubbedLeaves, leaves }) => scrubbedLeaves / Math.max(1, leaves))
  observe(metrics.trailScrubTime, ({ scrubbedAt = 0 }) => scrubbedAt / 1000)
}
