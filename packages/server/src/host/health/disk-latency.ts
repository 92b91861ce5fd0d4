/**
 * Measures the latency of writes to the log, for which every command waits, and to trail and state, which are written
 * in the background. A write that hangs is reported before it ends.
 */
import type { Clock } from '@cipherlog/core'
import type { Registry } from 'prom-client'
import type { Problem } from '../../problem.ts'
import { BufferedHistogram } from '../telemetry/buffered-histogram.ts'
import { durationBuckets, scrapedGauge } from '../telemetry/metrics.ts'

export type WrittenStore = 'log' | 'trail' | 'state'

/**
 * A disk is slow if its mean latency over a minute is above this. Every command waits for the log. Trail and state are
 * written in the background, so only receipts wait for them.
 */
const slowMs: Readonly<Record<WrittenStore, number>> = { log: 100, trail: 5_000, state: 5_000 }
/** A single write that takes this long is a finding by itself. */
const hangingMs = 10_000
const windowMs = 30_000
/** The mean of fewer writes in a minute is not meaningful. */
const writesMin = 5

interface Window {
  readonly since: number
  writes: number
  totalMs: number
}

export interface DiskLatencyOptions {
  /** Peer id in hex. */
  readonly selfId: string
  readonly clock: Pick<Clock, 'monotonic'>
  readonly registry: Registry
}

export class DiskLatency {
  readonly #options: DiskLatencyOptions
  readonly #durations: BufferedHistogram<'store'>
  /** The writes in progress, each with its start time. */
  readonly #open = new Set<{ readonly store: WrittenStore; readonly since: number }>()
  /** The current window, then the one before. */
  readonly #windows = new Map<WrittenStore, readonly Window[]>()

  constructor(options: DiskLatencyOptions) {
    this.#options = options
    this.#durations = new BufferedHistogram({
      name: 'cipherlog_disk_write_duration_seconds',
      help: 'Time until a write is durable, by store: log, trail, or state, which is the database.',
      labelNames: ['store'],
      buckets: durationBuckets,
      registers: [options.registry],
    })
    for (const store of Object.keys(slowMs)) this.#durations.zero({ store })
    scrapedGauge(
      options.registry,
      'cipherlog_disk_write_open_seconds',
      'Age of the oldest write that has not ended; 0 if there is none. It grows while a disk hangs.',
      () => (this.#oldest()?.ms ?? 0) / 1000,
    )
  }

  /** Wraps `write` so that its calls are timed. */
  timed<Args extends unknown[]>(
    store: WrittenStore,
    write: (...args: Args) => Promise<void>,
  ): (...args: Args) => Promise<void> {
    const { clock } = this.#options
    const record = this.#durations.recorder({ store })
    return async (...args) => {
      const open = { store, since: clock.monotonic() }
      this.#open.add(open)
      try {
        await write(...args)
        const now = clock.monotonic()
        record((now - open.since) / 1000)
        this.#add(store, now, now - open.since)
      } finally {
        this.#open.delete(open)
      }
    }
  }

  problems(): readonly Problem[] {
    const says = this.#hanging() ?? this.#slow()
    if (says === undefined) return []
    const subject = `replica ${this.#options.selfId}`
    const action = 'look for other programs on that disk, and let another replica lead until it is fast again'
    return [{ code: 'disk-slow', severity: 'warning', subject, says, action }]
  }

  #hanging(): string | undefined {
    const { store, ms } = this.#oldest() ?? { ms: 0 }
    if (ms < hangingMs) return undefined
    return `the disk of this replica has not finished a write to the ${store} for ${Math.round(ms / 1000)} s`
  }

  #slow(): string | undefined {
    for (const store of ['log', 'trail', 'state'] as const) {
      const windows = this.#recent(store)
      const writes = windows.reduce((sum, window) => sum + window.writes, 0)
      const meanMs = windows.reduce((sum, { totalMs }) => sum + totalMs, 0) / writes
      if (writes < writesMin || meanMs < slowMs[store]) continue
      return `the disk of this replica needs ${Math.round(meanMs)} ms for a write to the ${store}`
    }
    return undefined
  }

  #oldest(): { readonly store: WrittenStore; readonly ms: number } | undefined {
    // Insertion order is the order of time.
    const [first] = this.#open.values()
    return first && { store: first.store, ms: this.#options.clock.monotonic() - first.since }
  }

  #add(store: WrittenStore, now: number, ms: number): void {
    const present = this.#windows.get(store)?.[0]
    if (present === undefined || now - present.since >= windowMs) {
      this.#windows.set(store, [{ since: now, writes: 1, totalMs: ms }, ...this.#recent(store).slice(0, 1)])
      return
    }
    present.writes++
    present.totalMs += ms
  }

  /** The writes of about the last minute, the newest first. */
  #recent(store: WrittenStore): readonly Window[] {
    const now = this.#options.clock.monotonic()
    return (this.#windows.get(store) ?? []).filter(({ since }) => now - since < 2 * windowMs)
  }
}
