/**
 * Cleans up the state of a log, in the background:
 * - It copies the values that the log still reads from the state of another group, after a merge.
 * - It deletes the data outside the log's key range. A successor begins with a copy of its predecessor's whole state,
 *   and the root log keeps the data that it has handed over.
 * - It deletes the records that have expired by the log time.
 */
import { batchesOf, equalBytes, sleep, toHex, type Logger, type TimedClock } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { StateStore } from '@cipherlog/storage'
import type { SnapshotPacer } from '../snapshots/snapshot-pacer.ts'

/** The number of keys that are deleted in one step. They stay in memory until the state is written next. */
const keysMax = 1_000
/** The pause between two steps, so that clients are not slowed down. */
const pauseMs = 100

export interface StateCleanupOptions {
  readonly ledger: Pick<Ledger, 'outOfRangeKeys' | 'deleteExpired'>
  readonly state: Pick<StateStore, 'delete' | 'takeOver' | 'isTakingOver'>
  /** Whether the newest snapshot found no expired record. That saves a scan of all values. */
  readonly foundNoneExpired: boolean
  /** Paces the scan for expired values, which costs about as much as a snapshot and runs on all replicas at once. */
  readonly pacer: SnapshotPacer | undefined
  /** Whether the disk can take more copies of values. */
  readonly hasRoom: () => boolean
  /** Writes the state soon. */
  readonly persist: () => void
  readonly clock: TimedClock
  /** Whether the log is stopping, or a snapshot is replacing this state. */
  readonly stopped: () => boolean
}

/** Resolves with the number of deleted keys, once none is left to delete or the log has stopped. */
export async function cleanUpState(options: StateCleanupOptions): Promise<number> {
  const { ledger, state, foundNoneExpired, pacer, hasRoom, persist, clock, stopped } = options
  let deleted = 0
  const rest = async (): Promise<void> => {
    if (++deleted % keysMax !== 0) return
    persist()
    await sleep(clock, pauseMs)
  }
  const mustWait = (): boolean => state.isTakingOver && !hasRoom()
  try {
    while (!stopped() && (mustWait() || (await state.takeOver()))) await sleep(clock, pauseMs)
    for await (const key of ledger.outOfRangeKeys()) {
      if (stopped()) return deleted
      state.delete(key)
      await rest()
    }
    const expired = foundNoneExpired ? [] : ledger.deleteExpired()
    for await (const keys of batchesOf(pacer?.paced(expired, stopped) ?? expired)) {
      if (stopped()) return deleted
      for (const _ of keys) await rest()
    }
    if (deleted > 0 && !stopped()) persist()
  } catch (error) {
    // The state may be closed while it is read.
    if (!stopped()) throw error
  }
  return deleted
}

/** A log whose state may hold data of other groups. */
interface CleanedLog {
  readonly ledger: Pick<Ledger, 'group' | 'hasEnded'>
  /** The index of the newest snapshot; 0 if there is none. */
  readonly snapshotIndex: number
  /** Resolves with the number of deleted keys. */
  cleanUpState(): Promise<number>
  fail(error: unknown): void
}

/** Permanent markers for the groups whose state has no data of other groups. They save a scan of all keys. */
export interface CleanupMarkers {
  has(group: Uint8Array): Promise<boolean>
  /** Durable when it resolves. */
  add(group: Uint8Array): Promise<void>
}

export interface RangeCleanupOptions {
  readonly logger: Logger
  /** Without markers, each run scans again. */
  readonly markers: CleanupMarkers | undefined
  /** Whether the node is stopping. A scan may then have ended early. */
  readonly stopped: () => boolean
}

/**
 * Cleans up the states of a node's logs, one after the other: once in each run, and after each snapshot, which leaves
 * out the expired records.
 */
export class RangeCleanup<Log extends CleanedLog> {
  readonly #options: RangeCleanupOptions
  /** For each log, its snapshot index and whether it had ended at the last cleanup. */
  readonly #cleaned = new WeakMap<Log, string>()
  #isWorking = false

  constructor(options: RangeCleanupOptions) {
    this.#options = options
  }

  /** @param mayBegin - whether a group may still begin here with all data of a log. */
  tick(logs: Iterable<Log>, mayBegin: (log: Log) => boolean): void {
    if (this.#isWorking) return
    for (const log of logs) {
      const { snapshotIndex, ledger } = log
      const { group, hasEnded } = ledger
      // A group takes a snapshot when it begins, and its replica leaves when it has ended. The root log continues
      // without its data.
      if ((hasEnded || snapshotIndex === 0) && !equalBytes(group, group0)) continue
      const [cleaned, due] = [this.#cleaned.get(log), `${snapshotIndex} ${hasEnded}`]
      if (cleaned === due || mayBegin(log)) continue
      this.#isWorking = true
      this.#clean(log, cleaned === undefined)
        .catch((error: unknown) => log.fail(error))
        .finally(() => {
          this.#isWorking = false
          this.#cleaned.set(log, due)
        })
      return
    }
  }

  async #clean(log: Log, isFirst: boolean): Promise<void> {
    const { logger, markers, stopped } = this.#options
    const { group } = log.ledger
    if (isFirst && (await markers?.has(group)) === true) return
    const keys = await log.cleanUpState()
    if (keys > 0) logger.info({ group: toHex(group), keys }, 'expired data and data of other groups were deleted')
    // Deletions are durable only with the next batch. So the next run scans once more.
    else if (isFirst && !stopped()) await markers?.add(group)
  }
}
