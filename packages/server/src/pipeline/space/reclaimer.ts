/**
 * Gives up the copies that a node keeps for convenience, while its disk is short of space: the older snapshot of each log,
 * and the write-ahead log that a snapshot covers. Both still hold the bodies that retention drops from the trail.
 */
import type { Clock } from '@cipherlog/core'
import type { Wal } from '@cipherlog/storage'
import type { OwnSnapshots } from '../snapshots/own-snapshots.ts'
import type { DiskReserve } from './disk-reserve.ts'

const lookMs = 2_000

export interface ReclaimerOptions {
  readonly reserve: DiskReserve
  readonly wal: Pick<Wal, 'bytes' | 'purge'>
  readonly members: () => readonly {
    readonly ownSnapshots: Pick<OwnSnapshots, 'neededLogBytes' | 'shrink' | 'compact'>
  }[]
  readonly clock: Pick<Clock, 'monotonic'>
  readonly onFatal: (error: unknown) => void
}

export class Reclaimer {
  readonly #options: ReclaimerOptions
  #lookAt = 0
  #working: Promise<void> | undefined

  constructor(options: ReclaimerOptions) {
    this.#options = options
  }

  tick(): void {
    const { reserve, clock, onFatal } = this.#options
    if (!reserve.isShort || this.#working !== undefined || clock.monotonic() < this.#lookAt) return
    this.#lookAt = clock.monotonic() + lookMs
    this.#working = this.#reclaim()
      .catch(onFatal)
      .finally(() => (this.#working = undefined))
  }

  async #reclaim(): Promise<void> {
    const { reserve, wal, members } = this.#options
    for (const { ownSnapshots } of members()) await ownSnapshots.shrink()
    const isWorthwhile = (): boolean => wal.bytes - this.#neededBytes > reserve.worthwhileBytes
    if (!isWorthwhile()) return
    for (const { ownSnapshots } of members()) await ownSnapshots.compact({ keepsForPeers: false })
    // Each record also has a header, so a log that holds only needed entries is larger than they are.
    if (isWorthwhile() && wal.bytes > 2 * this.#neededBytes && this.claimRewrite()) await wal.purge()
  }

  get #neededBytes(): number {
    return this.#options.members().reduce((sum, { ownSnapshots }) => sum + ownSnapshots.neededLogBytes, 0)
  }

  /** A purge writes the entries that any group needs again, before it removes the old files. */
  canRewriteLog(): boolean {
    return this.#options.reserve.fitsFile(this.#neededBytes)
  }

  /** As {@link canRewriteLog}, for a purge that begins now. */
  claimRewrite(): boolean {
    return this.#options.reserve.beginFile()(this.#neededBytes)
  }

  /** Resolves when the log is not used any more. */
  async idle(): Promise<void> {
    await this.#working
  }
}
