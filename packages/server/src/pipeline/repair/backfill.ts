/**
 * Fetches missing parts of trails from other replicas: the leaves before the snapshot that the current trail began
 * with, and the whole trails of generations before a restore. It fetches one part at a time, and asks one peer after
 * the other.
 */
import { errorCode, type Logger } from '@cipherlog/core'
import type { TrailStore } from '@cipherlog/storage'
import type { OlderTrails, OlderTree } from './older-trails.ts'
import type { TrailHolders } from '../read/fetched-trail.ts'

/** Ticks between attempts to backfill the trail from another peer, after one has failed. */
const retryTicks = 10
/** Ticks before all peers are asked again for an older trail that none of them had. */
const olderRetryTicks = 600

export interface BackfillOptions extends TrailHolders {
  /** The current trail. It changes when a snapshot is installed. */
  readonly trail: () => TrailStore
  readonly olderTrails: OlderTrails | undefined
  /** Generations before the current one. */
  readonly olderTrees: () => readonly OlderTree[]
  /** Called when the trail begins earlier than before. */
  readonly onFilled: (trailFrom: number) => void
  /** Called with the leaves that came from a peer. `to` is exclusive. Default generation: that of the current trail. */
  readonly onFetched: (from: number, to: number, generation?: number) => void
  readonly onFatal: (error: unknown) => void
  readonly logger: Logger
}

export class Backfill {
  readonly #options: BackfillOptions
  #working: Promise<void> | undefined
  #pause = 0
  #asked = 0
  #olderPause = 0
  /** Peers that do not have the missing older trail. */
  #without = new Set<string>()
  /** This trail is about to be closed, and gets no more writes. */
  #left: TrailStore | undefined
  #stopped = false

  constructor(options: BackfillOptions) {
    this.#options = options
  }

  tick(): void {
    if (this.#pause > 0) this.#pause--
    if (this.#olderPause > 0) this.#olderPause--
    this.#start()
  }

  /** Starts no further fetch. */
  stop(): void {
    this.#stopped = true
  }

  /** Resolves when no write to the current trail is in progress. None follows, so the trail may be closed. */
  async idle(): Promise<void> {
    this.#left = this.#options.trail()
    await this.#working
  }

  #start(): void {
    if (this.#working !== undefined || this.#stopped) return
    const work = this.#leaves() ?? this.#older()
    this.#working = work?.finally(() => {
      this.#working = undefined
      this.#start()
    })
  }

  /** Fetches the leaves just before the first one here. Undefined: there is nothing to do now. */
  #leaves(): Promise<void> | undefined {
    const { trail: present, peers, trailFromOf, source, logger, onFilled } = this.#options
    const trail = present()
    const from = trail.trailFrom
    if (from === 0 || this.#pause > 0 || trail === this.#left) return undefined
    const able = peers().filter((peer) => (trailFromOf(peer) ?? from) < from)
    const peer = able[this.#asked++ % Math.max(1, able.length)]
    if (peer === undefined) return undefined
    return this.#guarded(
      async () => {
        await trail.backfill(source(peer))
        this.#options.onFetched(trail.trailFrom, from)
        onFilled(trail.trailFrom)
        if (trail.trailFrom === 0) logger.info({}, 'the trail is whole')
      },
      (error) => {
        logger.warn({ err: error, peer }, 'the trail is fetched from another peer')
        this.#pause = retryTicks
      },
    )
  }

  /** Fetches a trail of an earlier generation that this disk has lost. */
  #older(): Promise<void> | undefined {
    const { olderTrails, olderTrees, peers, source, logger } = this.#options
    if (olderTrails === undefined || this.#olderPause > 0) return undefined
    const missing = olderTrees().find(({ generation }) => !olderTrails.has(generation))
    if (missing === undefined) {
      // Only a restore adds older trails, and it creates new replicas.
      this.#olderPause = Infinity
      return undefined
    }
    const { generation } = missing
    const peer = peers().find((other) => !this.#without.has(other))
    if (peer === undefined) {
      this.#without.clear()
      this.#olderPause = olderRetryTicks
      logger.warn(
        { generation },
        `the trail of generation ${generation} is missing or damaged, and no replica that can be asked has it: copy it from the backup of the restore to data/trail-${generation}`,
      )
      return undefined
    }
    return this.#guarded(
      async () => {
        await olderTrails.bring(missing, source(peer, generation))
        this.#options.onFetched(0, Infinity, generation)
        this.#without.clear()
        logger.info({ generation, peer }, 'the trail of an earlier generation is whole again')
      },
      (error) => {
        logger.info({ err: error, generation, peer }, 'a peer could not give the trail of an earlier generation')
        this.#without.add(peer)
      },
    )
  }

  /** @param onRefused - called if the peer does not have the trail, or sent a faulty one. */
  async #guarded(work: () => Promise<void>, onRefused: (error: unknown) => void): Promise<void> {
    try {
      await work()
    } catch (error) {
      const code = errorCode(error)
      if (code === 'ERR_TRAIL_BACKFILL' || code === 'ERR_SNAPSHOT_TRAIL' || code === 'ERR_UNAVAILABLE') {
        if (!this.#stopped) onRefused(error)
      } else if (code !== 'ERR_STORAGE_CLOSED') {
        this.#options.onFatal(error)
      }
    }
  }
}
