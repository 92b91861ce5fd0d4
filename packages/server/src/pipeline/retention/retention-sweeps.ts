/**
 * Drops the expired bodies of a log, from its own trail and from those of its predecessors. The trail of a predecessor
 * has values of other groups too. Each group decides about the values in its key range, on its own members.
 */
import type { TrailsByGeneration } from '../read/ended-logs.ts'
import { RetentionSweep, type RetentionSweepOptions, type SweptLog } from './retention-sweep.ts'
import { ValueSweep, valueTicks } from './value-sweep.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'

/** Ticks between two checks for the trails of predecessors. */
const lookTicks = 100

interface SweptLogs extends SweptLog {
  readonly olderTrails: TrailsByGeneration
}

export class RetentionSweeps {
  readonly #log: SweptLogs
  readonly #options: RetentionSweepOptions
  readonly #own: RetentionSweep
  readonly #older = new Map<ErasableTrail, RetentionSweep>()
  readonly #values: ValueSweep
  #ticks = 0

  constructor(log: SweptLogs, options: RetentionSweepOptions) {
    this.#log = log
    this.#options = options
    this.#own = new RetentionSweep(log, log.ledger.generation, options)
    const { progress, time, reserve, logger, onFatal } = options
    this.#values = new ValueSweep(log, {
      progress,
      time,
      reserve,
      logger,
      onFatal,
      olderTrails: () => this.#olderTrails(),
      hasOlderTrails: () => log.olderTrails.areWhole?.() !== false && log.olderTrails.areKnown?.() !== false,
    })
  }

  tick(): void {
    this.#own.tick()
    for (const sweep of this.#older.values()) sweep.tick()
    if (this.#ticks % valueTicks === 0) void this.#values.tick()
    if (this.#ticks++ % lookTicks === 0 && this.#log.ledger.retention.keepMsMin !== undefined) this.#look()
  }

  /** By generation, oldest first. */
  #olderTrails(): Map<number, ErasableTrail> {
    const { olderTrails } = this.#log
    const generations = [...new Set(olderTrails.keys())].sort((a, b) => a - b)
    const trails = new Map<number, ErasableTrail>()
    for (const generation of generations) {
      const trail = olderTrails.get(generation)
      if (trail !== undefined) trails.set(generation, trail)
    }
    return trails
  }

  #look(): void {
    const older = this.#olderTrails()
    const trails = new Set(older.values())
    for (const [generation, trail] of older) {
      if (this.#older.has(trail)) continue
      this.#older.set(trail, new RetentionSweep(endedLog(this.#log, trail), generation, this.#options))
    }
    for (const [trail, sweep] of this.#older) {
      if (trails.has(trail)) continue
      void sweep.stop()
      this.#older.delete(trail)
    }
  }

  /** Resolves when no trail is used any more. */
  async stop(): Promise<void> {
    await Promise.all([this.#own, this.#values, ...this.#older.values()].map((sweep) => sweep.stop()))
  }
}

/** A predecessor as its sweep sees it: the state and the checkpoints are those of the successor. */
function endedLog(log: SweptLog, trail: ErasableTrail): SweptLog {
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
    areVotersConnected: false,
  }
}
