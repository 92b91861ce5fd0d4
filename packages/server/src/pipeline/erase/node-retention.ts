/**
 * Retention in all logs of a node (docs/reference/retention.md). It runs their sweeps, gives a quiet log the entry that its sweeps
 * wait for, and removes the copies of dropped bodies from snapshots and from the write-ahead log.
 */
import { errorCode, type Clock } from '@cipherlog/core'
import { agreedNow } from '../cluster-time.ts'
import type { GroupMember } from '../group-member.ts'
import { logTimeAt } from '../read/trail-leaves.ts'
import { transientCodes, type EarlierLogs } from './earlier-logs.ts'
import { overdueMs } from './overdue-bodies.ts'
import type { RetentionSweepOptions } from './retention-sweep.ts'
import { RetentionSweeps } from './retention-sweeps.ts'
import { packLeaves, type SweepProgress } from './sweep-progress.ts'

/** A log that fills a pack in an hour replaces its snapshots and entries by itself, so its copies are removed only this often. */
const copiesMsMax = 86_400_000
/** Ticks until a step is tried again. They double while it does not succeed. */
const [waitTicksMin, waitTicksMax] = [10, 3_000]
/** Removing copies rewrites the shared write-ahead log, so a node then rests this many times as long. */
const restFactor = 10

export interface NodeRetentionOptions extends Omit<RetentionSweepOptions, 'progress' | 'time'> {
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
}

export class NodeRetention {
  readonly #options: NodeRetentionOptions
  readonly #logs = new Map<GroupMember, SweptMember>()
  #ticks = 0
  #clearing: Promise<void> | undefined
  #restsUntil = 0
  #stopped = false

  constructor(options: NodeRetentionOptions) {
    this.#options = options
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
      const { sweeps, clearing } = this.#logs.get(member) ?? this.#add(member)
      sweeps.tick()
      if (this.#clearing !== undefined || this.#ticks < Math.max(this.#restsUntil, clearing.nextTick)) continue
      clearing.nextTick = this.#ticks + waitTicksMin
      if (progress.of(member.ledger.origin).withCopies.length === 0) continue
      const began = this.#ticks
      this.#clearing = this.#attempt(clearing, () => this.#removeCopies(member)).finally(() => {
        this.#restsUntil = this.#ticks + restFactor * (this.#ticks - began)
        this.#clearing = undefined
      })
    }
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
    const log = { sweeps, clearing: { nextTick: 0, waitTicks: 0 } }
    this.#logs.set(member, log)
    return log
  }

  /** @param step - resolves with false if it has to be repeated. */
  async #attempt(attempts: Attempts, step: () => Promise<boolean>): Promise<void> {
    attempts.nextTick = Infinity
    const isDone = await step().catch((error: unknown) => {
      const isTransient = [...transientCodes, 'ERR_BUSY'].includes(errorCode(error) ?? '')
      if (!isTransient && !this.#stopped) this.#options.onFatal(error)
      return false
    })
    attempts.waitTicks = Math.min(waitTicksMax, Math.max(waitTicksMin, isDone ? 0 : 2 * attempts.waitTicks))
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

  async #removeCopies(member: GroupMember): Promise<boolean> {
    const { members, earlier, clock } = this.#options
    const { ledger, trail, replica } = member
    const progress = this.#options.progress.of(ledger.origin)
    const size = Math.min(trail.size, replica.publishedSize)
    if (size <= trail.trailFrom || member.isRebuilding) return false
    const now = Math.max(ledger.logTime, agreedNow(clock))
    const isQuiet = now >= (await logTimeAt(trail, Math.max(trail.trailFrom, size - packLeaves))) + overdueMs
    let isDone = true
    for (const generation of progress.withCopies) {
      const swept = progress.of(generation)
      const [copies, isOwn] = [swept.copies!, generation === ledger.generation]
      // A voter that is away continues from these entries. A snapshot would hold it up if the others' differ.
      const isNeeded = !(isOwn ? member : members()[0]!).areVotersConnected
      if (isNeeded || swept.dropping > 0 || (!isQuiet && now < copies.since + copiesMsMax)) continue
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
    for (const { sweeps } of this.#logs.values()) void sweeps.stop()
  }
}
