/**
 * Entries of groups that this node has left. The write-ahead log, which all groups share, keeps their bytes until it drops
 * the segment. They may be erased later, and no replica here would remove them then.
 */
import type { Wal } from '@cipherlog/storage'

export class LeftEntries {
  readonly #wal: Pick<Wal, 'purge'>
  /** Counts departures. An earlier run may have left a group without a purge, so the start counts as one. */
  #departures = 1
  #purged = 0
  #leaving = 0
  #purging: Promise<void> | undefined

  constructor(wal: Pick<Wal, 'purge'>) {
    this.#wal = wal
  }

  /** @param leave - stops a replica and gives up its entries. */
  async during(leave: () => Promise<void>): Promise<void> {
    this.#leaving++
    try {
      await leave()
    } finally {
      this.#leaving--
      this.#departures++
    }
  }

  /** @returns whether no such entry is on the disk. False: call it again later. */
  async purge(): Promise<boolean> {
    if (this.#leaving > 0) return false
    if (this.#purged < this.#departures) {
      await (this.#purging ??= this.#purge().finally(() => (this.#purging = undefined)))
    }
    return this.#leaving === 0 && this.#purged === this.#departures
  }

  async #purge(): Promise<void> {
    const departures = this.#departures
    if (await this.#wal.purge()) this.#purged = departures
  }
}
