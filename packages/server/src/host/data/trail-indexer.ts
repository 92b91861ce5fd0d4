/**
 * Keeps the trail index of a node complete, in the background: it indexes each pack that fills up or arrives, and replaces
 * records that have failed. No failure stops the node, because searches work without the index.
 */
import { join } from 'node:path'
import { errorCode, Semaphore, sleep, type Logger, type TimedClock } from '@cipherlog/core'
import { isIndexDamage, openIndexRecords, type IndexRecords, type TrailReader } from '@cipherlog/storage'
import type { Pace } from '../../pipeline/trail-index/leaf-terms.ts'
import { termsVersion } from '../../pipeline/trail-index/terms.ts'
import { TrailIndex } from '../../pipeline/trail-index/trail-index.ts'
import { cacheLimitsOf } from '../config/memory-budget.ts'
import type { NodeContext } from '../node-context.ts'

const roundMs = 500
/** The pause after an error of a trail, and between two replacements of the records. */
const retryMs = 60_000
/** While bundles are applied, stored commands are indexed at this rate, which takes a few percent of a core. */
const busyCommandsPerMs = 15
/** Reading a bundle costs as much as decoding this many commands. */
const commandsPerRead = 20
const pauseMs = 20

export interface TrailIndexerOptions {
  readonly openRecords: (discard: boolean, signal: AbortSignal) => Promise<IndexRecords>
  readonly trails: () => Iterable<TrailReader>
  readonly isDiskFull: () => boolean
  readonly termBytesMax?: number
  readonly clock: TimedClock
  readonly logger: Logger
  /** Called with the number of leaves in full packs that are not indexed yet. */
  readonly onBacklog: (leaves: number) => void
  readonly onFailure: (error: unknown) => void
}

export function openTrailIndexer(
  { config, clock, logger, metrics, diskSpace, diskDamage }: NodeContext,
  trails: TrailIndexerOptions['trails'],
): TrailIndexer {
  return new TrailIndexer({
    openRecords: (discard, signal) =>
      openIndexRecords(join(config.dataDir, 'index'), discard, signal, `${termsVersion}/`),
    trails,
    termBytesMax: cacheLimitsOf(config.tuning.memoryBudgetBytes).termBytesMax,
    isDiskFull: () => diskSpace.reserve.isShort,
    clock,
    logger,
    onBacklog: (leaves) => metrics.indexBacklog.set(leaves),
    onFailure(error) {
      metrics.indexFailures.inc()
      if (isIndexDamage(error)) diskDamage.found(1)
    },
  })
}

export class TrailIndexer {
  readonly index: TrailIndex
  readonly #options: TrailIndexerOptions
  readonly #reads = new Semaphore(1)
  readonly #retryAt = new WeakMap<TrailReader, number>()
  #records: IndexRecords | undefined
  #hasFailed = false
  #opening: Promise<void> | undefined
  #working: Promise<void> | undefined
  #nextRoundAt = 0
  #nextDiscardAt = 0
  /** The commands that were read since the last pause. */
  #commands = 0
  /** The number of applied bundles, and the time at which it last changed. */
  #applied = { bundles: 0, at: -Infinity }
  readonly #closing = new AbortController()

  /** The node does not wait for the records, because a large index takes seconds to open. */
  constructor(options: TrailIndexerOptions) {
    this.#options = options
    this.index = new TrailIndex(options.termBytesMax)
    this.#working = this.#opening = this.#open(false).finally(() => (this.#working = undefined))
  }

  get #closed(): boolean {
    return this.#closing.signal.aborted
  }

  async #open(discard: boolean): Promise<void> {
    try {
      await this.#records?.close()
      this.#records = await this.#options.openRecords(discard, this.#closing.signal)
      this.#hasFailed = false
      this.index.attach(this.#records, (error) => this.#fail(error))
    } catch (error) {
      if (!this.#closed) this.#fail(error)
    }
  }

  #fail(error: unknown): void {
    this.#hasFailed = true
    this.#options.onFailure(error)
    this.#options.logger.warn(
      { err: error },
      'the trail index is unusable and will be rebuilt: reads are slower until then',
    )
  }

  /** Call this often. */
  tick(): void {
    const now = this.#options.clock.monotonic()
    const bundles = this.index.leaves.appliedBundles
    if (bundles !== this.#applied.bundles) this.#applied = { bundles, at: now }
    if (this.#working !== undefined || this.#closed || now < this.#nextRoundAt) return
    this.#nextRoundAt = now + roundMs
    this.#working = this.#round().finally(() => (this.#working = undefined))
  }

  async #round(): Promise<void> {
    const { trails, isDiskFull, clock, logger, onBacklog } = this.#options
    if (this.#hasFailed && clock.monotonic() >= this.#nextDiscardAt) {
      this.#nextDiscardAt = clock.monotonic() + retryMs
      await (this.#opening = this.#open(true))
    }
    const behind = [...trails()].filter((trail) => this.index.backlogOf(trail) > 0)
    let backlog = behind.reduce((sum, trail) => sum + this.index.backlogOf(trail), 0)
    onBacklog(backlog)
    for (const trail of behind) {
      if (this.#closed || isDiskFull()) return
      if (clock.monotonic() < (this.#retryAt.get(trail) ?? 0)) continue
      try {
        await this.index.build(trail, this.#pace, (leaves) => onBacklog(Math.max(0, (backlog -= leaves))))
      } catch (error) {
        // A snapshot has replaced the trail, or its group has left. The next round has the current trails.
        if (this.#closed || errorCode(error) === 'ERR_STORAGE_CLOSED') continue
        this.#retryAt.set(trail, clock.monotonic() + retryMs)
        logger.warn({ err: error }, 'cannot read a part of a trail for the index: trying again in a minute')
      }
    }
  }

  readonly #pace: Pace = (read) =>
    this.#reads.take(async () => {
      const { clock } = this.#options
      const heads = await read()
      this.#commands += commandsPerRead + heads.length
      if (this.#commands >= busyCommandsPerMs * pauseMs) {
        const isBusy = !this.#closed && clock.monotonic() - this.#applied.at < roundMs
        if (isBusy) await sleep(clock, this.#commands / busyCommandsPerMs)
        this.#commands = 0
      }
      return heads
    })

  /** Resolves when the current round has ended. */
  async idle(): Promise<void> {
    await this.#working
  }

  /** Does not wait for the round, which may wait for an archive. The round ends at its next use of the records. */
  async close(): Promise<void> {
    this.#closing.abort()
    await this.#opening
    this.index.detach()
    await this.#records?.close()
  }
}
