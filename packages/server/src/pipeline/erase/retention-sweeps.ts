/**
 * Drops what falls out of the namespaces of a log, in its own trail and in those of the logs before it. A trail of an earlier log
 * has values of other groups too. Each group decides about those in its range, on its own members.
 */
import { type TrailStore } from '@cipherlog/storage'
import { type TrailsByGeneration } from '../read/ended-logs.ts'
import { RetentionSweep, type RetentionSweepOptions, type SweptLog } from './retention-sweep.ts'

/** Ticks until this looks again which earlier trails are here. */
const lookTicks = 100

interface SweptLogs extends SweptLog {
  readonly olderTrails: TrailsByGeneration
}

export class RetentionSweeps {
  readonly #log: SweptLogs
  readonly #options: RetentionSweepOptions
  readonly #own: RetentionSweep
  readonly #older = new Map<TrailStore, RetentionSweep>()
  #ticks = 0

  constructor(log: SweptLogs, options: RetentionSweepOptions) {
    this.#log = log
    this.#options = options
    this.#own = new RetentionSweep(log, options)
  }

  tick(): void {
    this.#own.tick()
    for (const sweep of this.#older.values()) sweep.tick()
    if (this.#ticks++ % lookTicks === 0 && this.#log.ledger.retention.keepMsMin !== undefined) this.#look()
  }

  #look(): void {
    const { olderTrails } = this.#log
    const trails = new Set([...olderTrails.keys()].flatMap((generation) => olderTrails.get(generation) ?? []))
    for (const trail of trails) {
      if (!this.#older.has(trail)) this.#older.set(trail, new RetentionSweep(endedLog(this.#log, trail), this.#options))
    }
    for (const [trail, sweep] of this.#older) {
      if (trails.has(trail)) continue
      void sweep.stop()
      this.#older.delete(trail)
    }
  }

  /** Resolves when no trail is used any more. */
  async stop(): Promise<void> {
    await Promise.all([this.#own, ...this.#older.values()].map((sweep) => sweep.stop()))
  }
}

/** An earlier log as its sweep sees it: the state and the checkpoints are those of the log that goes on. */
function endedLog(log: SweptLog, trail: TrailStore): SweptLog {
  return {
    get ledger() {
      return log.ledger
    },
    get replica() {
      return log.replica
    },
    trail,
    isEnded: true,
    ownSnapshots: log.ownSnapshots,
  }
}
