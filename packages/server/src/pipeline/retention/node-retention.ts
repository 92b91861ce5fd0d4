/**
 * Retention in all logs of a node (docs/operating/erasure.md "Set retention"). It runs their sweeps, gives a quiet log
 * the entry that its sweeps wait for, and removes the copies of dropped bodies from snapshots and from the write-ahead
 * log.
 *
 * Snapshots must have the same bytes on all replicas, so each has zeros for the bodies whose retention ended at least an hour before it,
 * even on a node with `storage.pause_retention`. The copies go once the log has fewer than 256 leaves from the last hour, and otherwise after
 * a day. That takes a snapshot, so the node also waits an hour for each full 16 MiB of its last one, but at most a day. The copies stay while
 * a voter is not connected, because it continues from the write-ahead log, and while the disk has no room for a snapshot. A quiet log without a
 * quorum, or a quiet group that cannot reach the root log, drops nothing further, because it could have missed a longer retention.
 */
import { doubledPause, errorCode, type Clock } from '@cipherlog/core'
import { agreedNow } from '../cluster-time.ts'
import { packLeaves } from '../erase/erased-leaves.ts'
import type { GroupMember } from '../group-member.ts'
import { logTimeAt } from '../trail-leaves.ts'
import { transientCodes, type EarlierLogs } from '../erase/earlier-logs.ts'
import { ForeignSweep, type ForeignSweepOptions } from './foreign-sweep.ts'
import { findLastDropped } from './last-dropped.ts'
import { overdueMs } from './overdue-bodies.ts'
import type { RetentionSweepOptions } from './retention-sweep.ts'
import { RetentionSweeps } from './retention-sweeps.ts'
import type { SweepProgress } from './sweep-progress.ts'
import { isUnreadable } from './swept-pack.ts'

/** A log that fills a pack in an hour replaces its snapshots and entries by itself, so its copies are removed only this often. */
const copiesMsMax = 86_400_000
/** Removing copies takes a snapshot, so it waits an hour for each this many bytes of the state. */
const stateBytesPerHour = 16 * 1024 * 1024
/** Ticks until a step is tried again. They double while it does not succeed. */
const [waitTicksMin, waitTicksMax] = [10, 3_000]
/** Removing copies rewrites the shared write-ahead log, so a node then rests this many times as long. */
const restFactor = 10

export interface NodeRetentionOptions
  extends Omit<RetentionSweepOptions, 'progress' | 'time'>, Pick<ForeignSweepOptions, 'endedTrails' | 'judge'> {
  /** The root log first. */
  readonly members: () => readonly GroupMember[]
  readonly earlier: Pick<EarlierLogs, 'isForgotten'>
  readonly progress: SweepProgress
  readonly clock: Clock
}

interface Attempts {
  /** Infinite while one runs. */
  nextTick: number
  waitTicks: number
}

interface SweptMember {
  readonly sweeps: RetentionSweeps
  readonly clearing: Attempts
  readonly searching: Attempts
}

export class NodeRetention {
  readonly #options: NodeRetentionOptions
  readonly #logs = new Map<GroupMember, SweptMember>()
  readonly #foreign: ForeignSweep
  #ticks = 0
  #clearing: Promise<void> | undefined
  #restsUntil = 0
  #stopped = false

  constructor(options: NodeRetentionOptions) {
    this.#options = options
    const { members, endedTrails, judge, progress, onFatal } = options
    const root = (): GroupMember => members()[0]!
    this.#foreign = new ForeignSweep({ root, endedTrails, judge, progress, now: () => this.#nowIn(root()), onFatal })
  }

  #nowIn({ ledger }: GroupMember): number {
    return Math.max(ledger.logTime, Math.floor(agreedNow(this.#options.clock)))
  }

  tick(): void {
    if (this.#stopped) return
    this.#ticks++
    const { progress } = this.#options
    const members = new Set(this.#options.members())
    for (const [member, { sweeps }] of this.#logs) {
      if (members.has(member)) continue
      void sweeps.stop()
      this.#logs.delete(member)
      progress.remove(member.ledger.origin)
    }
    for (const member of members) {
      const { sweeps, clearing, searching } = this.#logs.get(member) ?? this.#add(member)
      sweeps.tick()
      if (this.#ticks >= searching.nextTick && !progress.of(member.ledger.origin).tracksCopies)
        void this.#attempt(searching, () => this.#findCopies(member))
      if (this.#clearing !== undefined || this.#ticks < Math.max(this.#restsUntil, clearing.nextTick)) continue
      clearing.nextTick = this.#ticks + waitTicksMin
      if (progress.of(member.ledger.origin).withCopies.length === 0) continue
      const began = this.#ticks
      this.#clearing = this.#attempt(clearing, () => this.#removeCopies(member)).finally(() => {
        this.#restsUntil = this.#ticks + restFactor * (this.#ticks - began)
        this.#clearing = undefined
      })
    }
    this.#foreign.tick()
    progress.tick()
  }

  #add(member: GroupMember): SweptMember {
    const { reserve, clock, logger, onFatal } = this.#options
    let advancing = { logTime: 0, nextTick: 0, waitTicks: 0 }
    const advanceTo = (logTime: number): void => {
      if (member.ledger.logTime >= advancing.logTime) advancing = { logTime, nextTick: 0, waitTicks: 0 }
      if (this.#ticks >= advancing.nextTick) void this.#attempt(advancing, () => this.#advance(member, logTime))
    }
    const time = { now: () => agreedNow(clock), advanceTo }
    const progress = this.#options.progress.of(member.ledger.origin)
    const sweeps = new RetentionSweeps(member, { progress, time, reserve, logger, onFatal })
    const log = { sweeps, clearing: { nextTick: 0, waitTicks: 0 }, searching: { nextTick: 0, waitTicks: 0 } }
    this.#logs.set(member, log)
    return log
  }

  /** @param step - resolves with false if it has to be repeated. */
  async #attempt(attempts: Attempts, step: () => Promise<boolean>): Promise<void> {
    attempts.nextTick = Infinity
    const isDone = await step().catch((error: unknown) => {
      const isTransient = isUnreadable(error) || [...transientCodes, 'ERR_BUSY'].includes(errorCode(error) ?? '')
      if (!isTransient && !this.#stopped) this.#options.onFatal(error)
      return false
    })
    attempts.waitTicks = Math.max(waitTicksMin, isDone ? 0 : doubledPause(attempts.waitTicks, waitTicksMax))
    attempts.nextTick = this.#ticks + attempts.waitTicks
  }

  /** The mark of a snapshot adds no leaf, and a leader of any release appends it for a follower. */
  async #advance(member: GroupMember, logTime: number): Promise<boolean> {
    const root = this.#options.members()[0]!
    // A group that has missed a longer retention would drop bodies that every audit then misses.
    await root.replica.caughtUp()
    await member.replica.caughtUp()
    if (this.#stopped || member.ledger.logTime >= logTime) return true
    if (member.ledger.registry.head.number >= root.ledger.registry.head.number) await member.ownSnapshots.request(true)
    return false
  }

  async #findCopies(member: GroupMember): Promise<boolean> {
    const { ledger, trail, replica, olderTrails } = member
    const progress = this.#options.progress.of(ledger.origin)
    if (member.isRebuilding) return false
    if (ledger.retention.keepMsMin !== undefined) {
      if (replica.publishedSize === 0 || olderTrails.areKnown?.() === false) return false
      for (const generation of [ledger.generation, ...olderTrails.keys()]) {
        const searched = generation === ledger.generation ? trail : olderTrails.get(generation)
        if (searched === undefined || this.#stopped) return false
        const size = Math.min(searched.size, searched === trail ? replica.publishedSize : Infinity)
        const leaf = await findLastDropped(searched, size, ledger.retention, this.#nowIn(member))
        if (leaf !== undefined) progress.of(generation).addCopies(leaf, ledger.logTime)
      }
      progress.changed()
    }
    progress.tracksCopies = true
    return true
  }

  async #removeCopies(member: GroupMember): Promise<boolean> {
    const { members, earlier } = this.#options
    const { ledger, trail, replica } = member
    const progress = this.#options.progress.of(ledger.origin)
    const size = Math.min(trail.size, replica.publishedSize)
    if (size <= trail.trailFrom || member.isRebuilding) return false
    const now = this.#nowIn(member)
    const isQuiet = now >= (await logTimeAt(trail, Math.max(trail.trailFrom, size - packLeaves))) + overdueMs
    let isDone = true
    for (const generation of progress.withCopies) {
      const swept = progress.of(generation)
      const [copies, root] = [swept.copies!, members()[0]!]
      // A root log without data stands for the foreign sweep. After a restore, a group may have the same generation.
      const isOwn = generation === ledger.generation && (member !== root || ledger.range !== undefined)
      const holder = isOwn ? member : root
      // A voter that is away continues from these entries. A snapshot would hold it up if the others' differ.
      if (!holder.areVotersConnected || swept.dropping > 0) continue
      const delayMs =
        isQuiet && !hasLaggingMember(holder) ? Math.floor(holder.stateBytes / stateBytesPerHour) * 3_600_000 : Infinity
      if (delayMs > 0 && now < copies.since + Math.min(delayMs, copiesMsMax)) continue
      const isGone = await (isOwn
        ? member.forgetDropped(copies.leaf)
        : earlier.isForgotten(ledger.group, generation, copies.leaf))
      if (!isGone) isDone = false
      else if (swept.copies === copies) {
        swept.copies = undefined
        progress.changed()
      }
    }
    return isDone
  }

  /** Does not wait, because a member that stops waits for the work on its files. */
  stop(): void {
    this.#stopped = true
    this.#foreign.stop()
    for (const { sweeps } of this.#logs.values()) void sweeps.stop()
  }
}

/** Only a leader knows, and it is the leader's entries from which such a voter or learner continues. */
function hasLaggingMember({ replicator }: GroupMember): boolean {
  const { members, commitIndex } = replicator.status()
  return Object.values(members).some(({ matchIndex }) => matchIndex < commitIndex)
}
