/**
 * Keeps the write-ahead log of a node near its limit. All groups of the node share this log, and only its beginning can
 * be removed: up to the first entry that a group still needs. A group needs the entries after its newest snapshot.
 *
 * - If the groups need half of the limit, the one that needs most gets a snapshot.
 * - If only a few entries at the beginning are needed, they are rewritten at the end.
 *
 * A snapshot costs as much as the state. So the limit is at least the size of all states, and the log costs less than
 * twice what is written into it.
 */
import type { Clock } from '@cipherlog/core'
import type { Wal } from '@cipherlog/storage'
import type { OwnSnapshots } from './own-snapshots.ts'
import type { DiskReserve } from '../space/disk-reserve.ts'

/** The time between two checks of the log's size. */
const lookMs = 1_000
/** The largest fraction of the limit that is rewritten to remove the first segment. */
const renewedShareMax = 1 / 16

export interface LogLengthOptions {
  readonly wal: Pick<Wal, 'bytes' | 'bytesAbove' | 'holders' | 'renew'>
  /** The size limit of the log. It can change while the node runs. */
  readonly bytesMax: () => number
  readonly reserve: Pick<DiskReserve, 'beginFile'>
  readonly members: () => readonly LogUser[]
  readonly clock: Pick<Clock, 'monotonic'>
  readonly onFatal: (error: unknown) => void
}

/** A group's part of the log. */
export interface LogUser {
  readonly ownSnapshots: Pick<OwnSnapshots, 'neededLogBytes' | 'request' | 'compact'>
  /** Size of its newest snapshot. */
  readonly stateBytes: number
}

export class LogLength {
  readonly #options: LogLengthOptions
  #lookAt = 0
  #working: Promise<void> | undefined

  constructor(options: LogLengthOptions) {
    this.#options = options
  }

  tick(): void {
    const { wal, bytesMax, clock, onFatal } = this.#options
    if (this.#working !== undefined || clock.monotonic() < this.#lookAt) return
    this.#lookAt = clock.monotonic() + lookMs
    if (wal.bytes <= bytesMax() / 2) return
    this.#working = this.#shorten()
      .catch(onFatal)
      .finally(() => {
        this.#working = undefined
      })
  }

  async #shorten(): Promise<void> {
    const { wal, members, bytesMax } = this.#options
    const logs = members().map(({ ownSnapshots, stateBytes }) => ({
      ownSnapshots,
      stateBytes,
      needed: ownSnapshots.neededLogBytes,
    }))
    const limit = Math.max(
      bytesMax(),
      logs.reduce((sum, { stateBytes }) => sum + stateBytes, 0),
    )
    const needed = logs.reduce((sum, log) => sum + log.needed, 0)
    if (needed > limit / 2) {
      for (const { ownSnapshots } of logs.toSorted((a, b) => b.needed - a.needed))
        if (await ownSnapshots.request()) break
    }
    if (wal.bytes <= limit) return
    // Entries that are kept for lagging peers are removed first, including those of idle groups.
    for (const { ownSnapshots } of logs) await ownSnapshots.compact()
    while (wal.bytes > limit && (await this.#renewFirst(limit * renewedShareMax))) continue
  }

  /** Frees the first segment, if the groups that hold it need at most `bytesMax` of the log. */
  async #renewFirst(bytesMax: number): Promise<boolean> {
    const { wal, reserve } = this.#options
    const holders = wal.holders()
    const bytes = holders.reduce((sum, group) => sum + wal.bytesAbove(group), 0)
    if (holders.length === 0 || bytes > bytesMax || !reserve.beginFile()(bytes)) return false
    for (const group of holders) if (!(await wal.renew(group))) return false
    return true
  }

  /** Resolves when the log is not used any more. */
  async idle(): Promise<void> {
    await this.#working
  }
}
