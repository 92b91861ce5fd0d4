/**
 * A leader's knowledge about one peer's log, and the rate at which it may send (etcd's `tracker/progress.go`).
 *
 * Invariant: `0 <= match < next`. Entries up to `match` are durable on the peer. Entries between `match` and `next`
 * have been sent and not acknowledged.
 *
 * - `probe`: `next` is a guess, so one append with entries is under way at a time. The first acknowledgement leads to
 *   `replicate`.
 * - `replicate`: `next` runs ahead within the in-flight window.
 * - `snapshot`: the peer needs compacted entries and was offered a snapshot. Nothing else is sent until it acknowledges
 *   an index from which the log continues, or until the transfer is over.
 */
import { invariant } from '@cipherlog/core'
import { Inflights, type InflightsDump } from './inflights.ts'
import type { PeerStatus, ProgressState } from './types.ts'

export interface InflightLimits {
  readonly maxInflightMessages: number
  readonly maxInflightBytes: number
}

export interface ProgressDump {
  readonly match: number
  readonly next: number
  readonly state: ProgressState
  readonly flowPaused: boolean
  readonly sentCommit: number
  readonly pendingSnapshot: number
  readonly offeredAt: number
  readonly recentActive: boolean
  readonly activeBefore: boolean
  readonly heardAt: number
  readonly isLearner: boolean
  readonly inflights: InflightsDump
}

export class Progress {
  readonly #inflights: Inflights
  #match = 0
  #next: number
  #state: ProgressState = 'probe'
  /**
   * The leader waits for an answer before it sends more. Answers to heartbeats end this too, because messages may be
   * lost.
   */
  #flowPaused = false
  #sentCommit = 0
  #pendingSnapshot = 0
  /** Tick of the last offer of a snapshot. */
  #offeredAt = 0
  /** The peer was heard from since the leader last checked its quorum. */
  recentActive = false
  /** The value of `recentActive` at the last check of the quorum. */
  #activeBefore = false
  /** Tick at which the peer was last heard from; -1: never. */
  heardAt = -1
  isLearner: boolean

  /** Progress of an unknown peer. The first probe goes to `next`. */
  constructor(next: number, limits: InflightLimits, isLearner: boolean) {
    this.#next = next
    this.#inflights = new Inflights(limits.maxInflightMessages, limits.maxInflightBytes)
    this.isLearner = isLearner
  }

  get match(): number {
    return this.#match
  }

  get next(): number {
    return this.#next
  }

  get state(): ProgressState {
    return this.#state
  }

  get offeredAt(): number {
    return this.#offeredAt
  }

  /** Whether nothing may be sent. */
  get paused(): boolean {
    return this.#state === 'snapshot' || this.#flowPaused
  }

  /** Whether the next append may carry entries. */
  get windowOpen(): boolean {
    return this.#state !== 'replicate' || !this.#inflights.full
  }

  /** The last commit index that was sent to the peer. */
  get sentCommit(): number {
    return this.#sentCommit
  }

  /** Whether the peer could commit more if it knew `commit`. */
  canBumpCommit(commit: number): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.#next - 1
  }

  /** Records an answer at `tick`. */
  heard(tick: number): void {
    this.recentActive = true
    this.heardAt = tick
  }

  /** Called after each check of the quorum. Every peer must be heard from again before the next one. */
  beginInterval(): void {
    this.#activeBefore = this.recentActive
    this.recentActive = false
  }

  /** Records an append to the peer with `count` entries of `bytes` together. */
  sent(count: number, bytes: number, leaderCommit: number): void {
    if (this.#state === 'replicate') {
      if (count > 0) {
        this.#next += count
        this.#inflights.add(this.#next - 1, bytes)
      }
      // If the window is full, one empty append finds out whether the messages in flight have arrived.
      this.#flowPaused = this.#inflights.full
    } else if (count > 0) {
      this.#flowPaused = true
    }
    this.#sentCommit = leaderCommit
  }

  /** Records that a heartbeat carried `commit`. */
  toldCommit(commit: number): void {
    this.#sentCommit = commit
  }

  /** The peer has answered a heartbeat, so unanswered messages count as lost. */
  resume(): void {
    this.#flowPaused = false
  }

  /**
   * The peer holds all entries up to `index`; `firstIndex` is the log's. Returns whether this is new. Any index from
   * which the log continues ends the wait for a snapshot, whichever snapshot the peer has (etcd-io/raft#110).
   */
  acknowledged(index: number, firstIndex: number): boolean {
    const advanced = index > this.#match
    if (advanced) {
      this.#match = index
      this.#next = Math.max(this.#next, index + 1)
      this.#flowPaused = false
    }
    if (!advanced && !(this.#state === 'probe' && index === this.#match)) return false
    if (this.#state === 'probe' || (this.#state === 'snapshot' && this.#match + 1 >= firstIndex)) {
      this.#enter('replicate', this.#match + 1)
    } else if (this.#state === 'replicate') {
      this.#inflights.freeUpTo(index)
    }
    return true
  }

  /**
   * The peer refused an append after `rejected`. The logs can agree up to `hint` at most. Never changes `match`.
   * Returns false if the refusal is outdated.
   */
  refused(rejected: number, hint: number): boolean {
    if (this.#state === 'replicate') {
      if (rejected <= this.#match) return false
      this.becomeProbe()
      return true
    }
    if (rejected !== this.#next - 1) return false
    this.#next = Math.max(Math.min(rejected, hint + 1), this.#match + 1)
    this.#sentCommit = Math.min(this.#sentCommit, this.#next - 1)
    this.#flowPaused = false
    return true
  }

  /** Messages in flight may be lost. Probes again after the last known match, or after the offered snapshot. */
  becomeProbe(): void {
    this.#enter('probe', Math.max(this.#match, this.#pendingSnapshot) + 1)
    this.#sentCommit = Math.min(this.#sentCommit, this.#next - 1)
  }

  /** Records that the peer was offered the snapshot up to `index`. */
  becomeSnapshot(index: number, tick: number): void {
    this.#enter('snapshot', index + 1)
    this.#pendingSnapshot = index
    this.#sentCommit = index
    this.#offeredAt = tick
  }

  /** The transfer of a snapshot is over. Nothing is sent before the peer is heard from. */
  snapshotFinished(ok: boolean): void {
    if (this.#state !== 'snapshot') return
    if (!ok) this.#pendingSnapshot = 0
    this.becomeProbe()
    this.#flowPaused = true
  }

  status(): PeerStatus {
    return {
      match: this.#match,
      next: this.#next,
      state: this.#state,
      recentActive: this.recentActive,
      answers: this.recentActive || this.#activeBefore,
      inflight: this.#inflights.count,
      paused: this.paused,
      pendingSnapshot: this.#pendingSnapshot,
      isLearner: this.isLearner,
    }
  }

  /** Checked after every step of a leader. */
  assertInvariant(lastIndex: number): void {
    invariant(
      this.#match >= 0 && this.#match < this.#next && this.#next <= lastIndex + 1,
      '0 <= match < next is broken',
      {
        match: this.#match,
        next: this.#next,
        lastIndex,
      },
    )
  }

  dump(): ProgressDump {
    return {
      match: this.#match,
      next: this.#next,
      state: this.#state,
      flowPaused: this.#flowPaused,
      sentCommit: this.#sentCommit,
      pendingSnapshot: this.#pendingSnapshot,
      offeredAt: this.#offeredAt,
      recentActive: this.recentActive,
      activeBefore: this.#activeBefore,
      heardAt: this.heardAt,
      isLearner: this.isLearner,
      inflights: this.#inflights.dump(),
    }
  }

  static fromDump(dump: ProgressDump, limits: InflightLimits): Progress {
    const progress = new Progress(dump.next, limits, dump.isLearner)
    progress.heardAt = dump.heardAt
    progress.#match = dump.match
    progress.#state = dump.state
    progress.#flowPaused = dump.flowPaused
    progress.#sentCommit = dump.sentCommit
    progress.#pendingSnapshot = dump.pendingSnapshot
    progress.#offeredAt = dump.offeredAt
    progress.recentActive = dump.recentActive
    progress.#activeBefore = dump.activeBefore
    progress.#inflights.load(dump.inflights)
    return progress
  }

  #enter(state: ProgressState, next: number): void {
    this.#state = state
    this.#flowPaused = false
    this.#pendingSnapshot = 0
    this.#inflights.clear()
    this.#next = next
  }
}
