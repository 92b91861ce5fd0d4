/**
 * Derives the load of the cluster from the metrics of all nodes: commands per second over the last minutes, and the
 * latency of each stage.
 */
import { countOf, histograms, quantile, since, type Buckets, type Samples } from './metrics-text.ts'

/** The window over which latencies are computed. */
const windowMs = 60_000
/** How long samples are kept for the sparkline. */
const keptMs = 300_000
const family = 'cipherlog_stage_duration_seconds'

/** The median and the 95th percentile, in seconds. */
export interface StageTime {
  readonly typical: number
  readonly slow: number
}

export interface StageTimes {
  /** True if the times cover the last minute, false if they cover the time since the nodes started. */
  readonly isRecent: boolean
  /** Bundles of commands that are counted. */
  readonly count: number
  /** By name of stage: `admitted`, `committed`, `applied`, `published`, … */
  readonly stages: ReadonlyMap<string, StageTime>
}

/** Commands per second in the interval that ends at `at`, in milliseconds. */
export interface Rate {
  readonly at: number
  readonly perSecond: number
}

/** The counters of a node. */
export interface CountingNode {
  readonly address: string
  /** When the metrics were fetched, in milliseconds. */
  readonly at: number
  readonly metrics: Samples
}

interface Sample {
  readonly at: number
  /** By address: commands that the node had applied at a time. */
  readonly applied: ReadonlyMap<string, { readonly at: number; readonly count: number }>
  /** By stage and address. */
  readonly stages: ReadonlyMap<string, Buckets>
}

export class Load {
  #samples: readonly Sample[] = []

  /** @param now - milliseconds, later than before. */
  record(nodes: readonly CountingNode[], now: number): void {
    const applied = new Map<string, { at: number; count: number }>()
    const stages = new Map<string, Buckets>()
    for (const { address, at, metrics } of nodes) {
      const count = metrics.get('cipherlog_proposals_applied_total')?.get('')
      if (count !== undefined) applied.set(address, { at, count })
      for (const [stage, buckets] of histograms(metrics, family, 'stage')) stages.set(`${stage} ${address}`, buckets)
    }
    const kept = this.#samples.filter(({ at }) => at > now - keptMs)
    this.#samples = [...kept, { at: now, applied, stages }]
  }

  /**
   * Commands per second, oldest first.
   * @param replicas - how many nodes apply each command.
   */
  rates(replicas: number): Rate[] {
    return this.#samples.slice(1).map((sample, i) => {
      const before = this.#samples[i]!
      let perMs = 0
      for (const [address, { at, count }] of sample.applied) {
        const earlier = before.applied.get(address)
        // A node that has restarted counts from 0.
        if (earlier !== undefined && earlier.at < at) perMs += Math.max(0, count - earlier.count) / (at - earlier.at)
      }
      return { at: sample.at, perSecond: (perMs / replicas) * 1000 }
    })
  }

  /** Latencies of the last minute or, if it had no commands, of the time since the nodes started. */
  stageTimes(): StageTimes {
    const newest = this.#samples.at(-1)
    if (newest === undefined) return { isRecent: false, count: 0, stages: new Map() }
    const first = this.#samples.find(({ at }) => at >= newest.at - windowMs)!
    const recent = timesIn(newest.stages, first.stages)
    return recent.count > 0 ? { isRecent: true, ...recent } : { isRecent: false, ...timesIn(newest.stages, new Map()) }
  }
}

function timesIn(
  counts: ReadonlyMap<string, Buckets>,
  before: ReadonlyMap<string, Buckets>,
): Omit<StageTimes, 'isRecent'> {
  const all = new Map<string, Map<number, number>>()
  for (const [key, buckets] of counts) {
    const stage = key.split(' ', 1)[0]!
    const sum = all.get(stage) ?? new Map<number, number>()
    for (const [bound, count] of since(before.get(key), buckets)) sum.set(bound, (sum.get(bound) ?? 0) + count)
    all.set(stage, sum)
  }
  const stages = new Map<string, StageTime>()
  for (const [stage, buckets] of all) {
    const [typical, slow] = [quantile(buckets, 0.5), quantile(buckets, 0.95)]
    if (typical !== undefined && slow !== undefined) stages.set(stage, { typical, slow })
  }
  return { count: countOf(all.get('applied') ?? new Map()), stages }
}
