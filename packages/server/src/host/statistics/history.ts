/**
 * The last hour of a node, for `GET /history` (docs/reference/telemetry.md "History"). The samples are differences of
 * existing series of `/metrics`, so they add no work to a write.
 */
import type { Clock } from '@cipherlog/core'
import type { DiskSpace } from '../../pipeline/space/disk-reserve.ts'
import { durationBuckets, type Metrics } from '../telemetry/metrics.ts'

const sampleEveryMs = 10_000
export const samplesMax = 3_600_000 / sampleEveryMs

interface Totals {
  /** The commands that the node has applied, in all its logs. An entry without commands, such as a key event, counts as one. */
  readonly applied: number
  /** The commands that it has rejected. */
  readonly rejected: number
  /** Bytes written to the write-ahead log. */
  readonly walBytes: number
  /** For each of `latencyBounds`, and then for no bound: the proposals that this node answered within that time. */
  readonly latency: readonly number[]
}

/** The work of a node in one interval, and its disk at the end. */
export interface HistorySample extends Totals {
  /** The end of the interval, in milliseconds since the Unix epoch. */
  readonly at: number
  /** The length of the interval. */
  readonly durationMs: number
  /** The free space on the disk of the data. It is absent if the disk does not answer. */
  readonly diskFreeBytes: number | undefined
}

export interface HistoryAnswer {
  /** The node's time, in milliseconds since the Unix epoch. */
  readonly now: number
  /** The upper bounds of the latency buckets, in seconds. */
  readonly latencyBounds: readonly number[]
  /** One sample for every 10 seconds, the oldest first. */
  readonly samples: readonly HistorySample[]
}

export interface HistoryOptions {
  readonly metrics: Metrics
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly disk: () => DiskSpace | undefined
}

export class History {
  readonly #options: HistoryOptions
  readonly #samples: HistorySample[] = []
  #last: { readonly totals: Totals; readonly monotonic: number } | undefined
  #dueAt = -Infinity

  constructor(options: HistoryOptions) {
    this.#options = options
  }

  /** Call this often. It takes a sample when one is due. */
  tick(): void {
    const monotonic = this.#options.clock.monotonic()
    if (monotonic < this.#dueAt) return
    this.#dueAt = monotonic + sampleEveryMs
    void this.#sample(monotonic)
  }

  answer(): HistoryAnswer {
    return { now: this.#options.clock.now(), latencyBounds: durationBuckets, samples: this.#samples }
  }

  async #sample(monotonic: number): Promise<void> {
    const { metrics, clock, disk } = this.#options
    const [totals, before] = [await totalsOf(metrics), this.#last]
    this.#last = { totals, monotonic }
    if (before === undefined) return
    this.#samples.push({
      at: clock.now(),
      durationMs: Math.round(monotonic - before.monotonic),
      applied: totals.applied - before.totals.applied,
      rejected: totals.rejected - before.totals.rejected,
      walBytes: totals.walBytes - before.totals.walBytes,
      latency: totals.latency.map((count, i) => count - before.totals.latency[i]!),
      diskFreeBytes: disk()?.freeBytes,
    })
    if (this.#samples.length > samplesMax) this.#samples.shift()
  }
}

async function totalsOf(metrics: Metrics): Promise<Totals> {
  const { values } = await metrics.stageDuration.get()
  const buckets = values.filter(
    ({ labels, metricName }) => labels.stage === 'applied' && metricName?.endsWith('_bucket'),
  )
  return {
    applied: sumOf((await metrics.proposalsApplied.get()).values),
    // A prepared command is applied by a later leaf if its transaction commits.
    rejected: sumOf(
      (await metrics.proposalsRejected.get()).values.filter(({ labels }) => labels.verdict !== 'prepared'),
    ),
    walBytes: sumOf((await metrics.walWriteBytes.get()).values),
    // The series begins with its first value.
    latency: Array.from({ length: durationBuckets.length + 1 }, (_, i) => buckets[i]?.value ?? 0),
  }
}

const sumOf = (series: readonly { readonly value: number }[]): number =>
  series.reduce((sum, { value }) => sum + value, 0)
