/**
 * Takes and stores the snapshots and bookmarks of an instance, so that the next start has little to read.
 *
 * Invariants: a snapshot is stored only after the log's first report has confirmed its state. Unless it is requested, or the
 * caller has set `every`, the log has grown by the size of the last one.
 */
import { parsePosition } from '@cipherlog/format'
import { withDeadline } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import { positionsOf } from '../watch/cursor.ts'
import { Follower } from '../watch/proven/follower.ts'
import type { Beginning, Instance, InstanceContext } from './instance.ts'
import { headBytes, type Cut } from './replay.ts'
import { notStored, type Snapshots } from './snapshots.ts'

/** A snapshot includes a command long before retention drops it. */
export const snapshotsPerRetention = 10
/** The leaves of other writers cause a snapshot or bookmark only this rarely, because those of many machines are leaves too. */
const [farLeavesMin, farMsMin] = [1024, 600_000]
/** A `close` stores a bookmark only if that saves more leaves than it adds, and waits only briefly for it. */
const [closingLeavesMin, bookmarkMsMax] = [32, 10_000]

interface Sized {
  /** It is -1 if this version has no snapshot. */
  readonly count: number
  readonly size: number
}

export class SnapshotSchedule {
  readonly #context: InstanceContext
  readonly #instance: Instance
  readonly #snapshots: Snapshots
  readonly #signal: AbortSignal
  /** A snapshot that may not be stored yet. */
  #pending: (Cut & Sized & { readonly lines: readonly string[] }) | undefined
  #stored: Sized
  /** The cursor from which the next start would read. */
  #storedCursor: string | undefined
  #storedAt = -Infinity
  /** When the leaves of other writers have last caused a snapshot or bookmark, by the monotonic clock. */
  #advancedAt = -Infinity
  /** A snapshot with at least this count is needed, whatever its size. */
  #requestedCount = -1

  constructor(context: InstanceContext, instance: Instance, { after, size }: Beginning, signal: AbortSignal) {
    this.#context = context
    this.#instance = instance
    this.#snapshots = context.snapshots!
    this.#signal = signal
    this.#stored = { count: instance.replay.cut?.count ?? -1, size }
    this.#storedCursor = after
  }

  /** Makes the next cut a snapshot, unless one has all commands so far. */
  request(): void {
    if (!this.#isRequested) this.#requestedCount = this.#instance.replay.held.count
    this.take()
  }

  /** As {@link SnapshotSchedule.request}, but an earlier request that is still open does not suffice. */
  requestLast(): void {
    this.#requestedCount = -1
    this.request()
  }

  /** Requests a snapshot if retention threatens the commands, or if a start would read more leaves than a snapshot is large. */
  async requestIfOld(): Promise<void> {
    const { log } = this.#context
    if (this.#instance.replay.held.count <= this.#stored.count) return
    // An operator may have set a retention time meanwhile.
    await log.view.fresh()
    this.#instance.requireRunning()
    const keepMs = keepMsOf(this.#context)
    const isOld = keepMs < Infinity && Math.abs(log.clock.now() - this.#storedAt) >= keepMs / snapshotsPerRetention
    const isFar = this.#isFar(this.#stored.size / headBytes)
    if (isFar) this.#advancedAt = log.clock.monotonic()
    if (isOld || isFar) this.request()
  }

  /** Only the state at a cut is compared, so only that state can become a snapshot. */
  take(): void {
    const { held, hashed } = this.#instance.replay
    const newest = this.#pending ?? this.#stored
    if (held.count !== hashed?.count || hashed.count <= newest.count) return
    // A requested snapshot is not replaced, because the next one would have to wait for its report again.
    if (this.#isRequested ? newest.count >= this.#requestedCount : !this.#isDue(newest, hashed.count)) return
    const lines = held.snapshot(hashed.position)
    this.#pending = { ...hashed, lines, size: lines.reduce((sum, { length }) => sum + length, 0) }
  }

  /** @throws CipherlogError `ERR_UNAVAILABLE` if a requested snapshot is not stored. */
  async store(): Promise<void> {
    const { log, machine } = this.#context
    this.take()
    const pending = this.#pending
    if (pending !== undefined && !this.#instance.replay.unreported.has(pending.count)) {
      await log.view.fresh()
      this.#instance.requireRunning()
      const { count, file } = await this.#snapshots.store(
        { version: machine.version, count: pending.count, lines: pending.lines },
        {
          // The restore of one group can make the newest snapshots useless, and with a retention no replay could replace them.
          olderMax: keepMsOf(this.#context) === Infinity ? 0 : snapshotsPerRetention,
          isNeededAfter: ({ count, file: { size } }) =>
            count < this.#requestedCount || this.#isDue({ count, size }, pending.count),
          signal: this.#signal,
        },
      )
      this.#stored = { count, size: file.size }
      if (this.#pending === pending || this.#pending!.count <= count) this.#pending = undefined
      if (count >= pending.count) [this.#storedAt, this.#storedCursor] = [log.clock.now(), pending.position]
    }
    if (this.#isRequested) throw notStored()
  }

  /** Stores a bookmark if the log has grown without a command of the machine. A failure only makes the next start slower. */
  async advance(isClosing: boolean): Promise<void> {
    const { log, machine, scope } = this.#context
    const [instance, { replay }] = [this.#instance, this.#instance]
    const isStored = () => replay.held.count === this.#stored.count && replay.unreported.size === 0
    if (!isStored() || (!isClosing && !this.#isFar(0))) return
    this.#advancedAt = log.clock.monotonic()
    await withDeadline(log.clock, { timeoutMs: bookmarkMsMax, signal: this.#signal }, async (deadline) => {
      const { signal } = deadline!
      if (isClosing) {
        if (leavesBetween(this.#storedCursor, await Follower.present(log, scope, signal)) < closingLeavesMin) return
        // A stream proves the last leaves of other writers only before a record of its own partition.
        await instance.request()
      }
      const [{ cursor }, { hashed }] = [instance, replay]
      instance.requireRunning()
      if (!isStored() || hashed?.count !== replay.held.count) return
      const bookmark = { version: machine.version, count: hashed.count, hash: hashed.hash, cursor: cursor! }
      await this.#snapshots.storeBookmark(instance.newId(), bookmark, signal)
      this.#storedCursor = cursor
    }).catch(noResult)
  }

  get #isRequested(): boolean {
    return this.#requestedCount > this.#stored.count
  }

  #isDue(last: Sized, count: number): boolean {
    const { every } = this.#context
    const isOutweighed = (count - last.count) * this.#instance.replay.commandBytes >= last.size
    return last.count === -1 || (passesEvery(every, last.count, count) && (every !== undefined || isOutweighed))
  }

  #isFar(leavesMin: number): boolean {
    if (this.#context.log.clock.monotonic() - this.#advancedAt < farMsMin) return false
    return leavesBetween(this.#storedCursor, this.#instance.cursor!) >= Math.max(farLeavesMin, leavesMin)
  }
}

/** Multiples count, and not distances, so that all instances choose the same cut. */
export function passesEvery(every = 10_000, from: number, to: number): boolean {
  return Math.floor(to / every) > Math.floor(from / every)
}

export function keepMsOf({ log, records }: InstanceContext): number {
  return log.view.current.registry.namespace(records.namespace)!.retention?.keepMs ?? Infinity
}

/** It is infinite if the later cursor is in another log, because the end of the earlier one is not known here. */
function leavesBetween(earlier: string | undefined, later: string): number {
  const parse = (cursor: string) => positionsOf(cursor).map((position) => parsePosition(position))
  const begun = new Map((earlier === undefined ? [] : parse(earlier)).map(({ origin, leaf }) => [origin, leaf]))
  return parse(later).reduce((sum, { origin, leaf }) => sum + leaf - (begun.get(origin) ?? -Infinity), 0)
}
