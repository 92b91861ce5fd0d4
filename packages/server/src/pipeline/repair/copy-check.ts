/**
 * Reads a trail back from the nodes that need it, before this node deletes its own. They may call their copies whole only because
 * their scrubbers have not reached the damage yet.
 */
import { doubledPause, errorCode, type Clock, type Logger } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailStore } from '@cipherlog/storage'
import { copiesOf, type TrailHolders } from './trail-holders.ts'

const [retryMsMin, retryMsMax] = [1_000, 60_000]

export interface CopyCheckOptions {
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

interface Progress {
  readonly peers: string
  /** The tiles before this one are intact on these peers. */
  tile: number
  failures: number
  dueAt: number
}

export class CopyCheck {
  readonly #options: CopyCheckOptions
  readonly #progress = new WeakMap<TrailStore, Progress>()
  #working: Promise<void> | undefined

  constructor(options: CopyCheckOptions) {
    this.#options = options
  }

  /** Whether these peers have supplied all that only this disk might have. If not, the check continues in the background. */
  isCopied(store: TrailStore, holders: TrailHolders, peers: readonly string[]): boolean {
    let progress = this.#progress.get(store)
    if (progress?.peers !== peers.join())
      this.#progress.set(store, (progress = { peers: peers.join(), tile: 0, failures: 0, dueAt: -Infinity }))
    if (progress.tile * tileWidthMax >= store.size) return true
    if (this.#options.clock.monotonic() < progress.dueAt) return false
    this.#working ??= this.#check(store, { ...holders, peers: () => peers, seed: undefined }, progress).finally(
      () => (this.#working = undefined),
    )
    return false
  }

  /** A trail that this node needs again may be left much later, when the result no longer holds. */
  forget(store: TrailStore | undefined): void {
    if (store !== undefined) this.#progress.delete(store)
  }

  async #check(store: TrailStore, holders: TrailHolders, progress: Progress): Promise<void> {
    const { clock, logger, onFatal } = this.#options
    try {
      for (; progress.tile * tileWidthMax < store.size && this.#progress.get(store) === progress; progress.tile++) {
        await store.requireCopied(progress.tile, copiesOf(holders, progress.tile * tileWidthMax))
      }
    } catch (error) {
      if (errorCode(error) === 'ERR_STORAGE_CLOSED') return
      if (errorCode(error) !== 'ERR_TRAIL_BACKFILL' && errorCode(error) !== 'ERR_UNAVAILABLE') return onFatal(error)
      progress.dueAt = clock.monotonic() + doubledPause(retryMsMin, retryMsMax, progress.failures)
      if (progress.failures++ === 1)
        logger.warn({ err: error }, 'a trail stays here until the nodes that need it have repaired theirs')
    }
  }
}
