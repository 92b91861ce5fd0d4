/**
 * Changes of membership (Raft §4; joint configurations as in etcd, §4.3).
 *
 * A change takes effect when its entry is committed *and* on this disk, in log order. With `confChangeOnApply` it takes
 * effect when the host applies it, as in etcd.
 *
 * Invariants: one change is under way at a time. A leader appends a change only when every earlier change in its log
 * has taken effect here. So any two configurations in use are neighbours, and their quorums overlap. This holds after a
 * crash too, because a replica that holds two changes knows that the first is committed.
 */
import { fromHex, invariant } from '@cipherlog/core'
import { changeConf, isJoint, isVoter, leavesJoint, membersOf } from './confchange.ts'
import type { Core } from './core.ts'
import { type ConfChange, type ConfState, emptyConfState, leaveJoint, type PeerId } from './membership.ts'
import { isJointQuorum } from './quorum.ts'
import { type DropReason, emptyDigestHex, membershipKind } from './types.ts'

interface Era {
  readonly from: number
  readonly confState: ConfState
}

export interface ReconfigurationDump {
  readonly history: readonly Era[]
  readonly confState: ConfState
  readonly confIndex: number
  readonly pendingIndex: number
}

export class Reconfiguration {
  readonly #core: Core
  #confState: ConfState = emptyConfState
  #members: readonly PeerId[] = []
  /** Last index that the configuration covers. Later changes wait. */
  #confIndex = 0
  /** Configurations, each with its first index. The first one may begin before the log's base. */
  #history: readonly Era[] = []
  /** On a leader: entries after this index change no membership. At the start it is the last index, to be safe. */
  #pendingIndex = 0

  constructor(core: Core) {
    this.#core = core
  }

  get confState(): ConfState {
    return this.#confState
  }

  /** All members that receive the log, sorted. */
  get members(): readonly PeerId[] {
    return this.#members
  }

  get isLearner(): boolean {
    return this.#confState.learners.includes(this.#core.id)
  }

  /** Whether a committed change has not taken effect here. */
  get hasUnapplied(): boolean {
    const next = this.#core.log.nextChange(this.#appliedIndex)
    return next !== undefined && next.index <= this.#core.commit
  }

  /** Starts with the configuration from disk, which holds up to `confIndex`. */
  start(confState: ConfState, confIndex: number): void {
    this.#set(confState)
    this.#confIndex = confIndex
    this.#history = [{ from: confIndex, confState }]
  }

  /** The configuration as of `index`. Undefined before the known ones and after the last one in effect. */
  at(index: number): ConfState | undefined {
    return index > this.#confIndex ? undefined : this.#history.findLast(({ from }) => from <= index)?.confState
  }

  /**
   * The active configuration, followed by the result of each later change before entry `end`. This replica cannot tell
   * which of them the others use. It is one of the last two, because a change is appended only once the one before has
   * taken effect.
   */
  possibleBefore(end: number): readonly ConfState[] {
    const { log } = this.#core
    const found = [this.#confState]
    for (let next = log.nextChange(this.#appliedIndex); next !== undefined; next = log.nextChange(next.index)) {
      if (next.index >= end) break
      found.push(changed(found.at(-1)!, next.change))
    }
    return found
  }

  /** Called when the log begins after `index`. */
  compacted(index: number): void {
    const kept = this.#history.findLastIndex(({ from }) => from <= index)
    if (kept > 0) this.#history = this.#history.slice(kept)
  }

  /** Replaces all configurations by that of a snapshot. */
  restore(confState: ConfState, index: number): void {
    this.start(confState, index)
  }

  /** A new leader does not know whether the log holds changes, so it waits until all entries have taken effect. */
  beginLeading(): void {
    this.#pendingIndex = this.#core.log.lastIndex
  }

  /** Says why a leader must not append `change` now; undefined if it may. */
  refusal(change: ConfChange): DropReason | undefined {
    const core = this.#core
    if (!core.config.confChangeValidation) return undefined
    if (this.#pendingIndex > this.#appliedIndex) return 'conf-pending'
    if (isJoint(this.#confState) && !leavesJoint(change)) return 'conf-pending'
    const result = changeConf(this.#confState, change)
    if ('invalid' in result) return 'conf-invalid'
    if (!core.config.confChangeGuard) return undefined
    const lags = (id: PeerId): boolean =>
      id !== core.id && (core.replication.peers.get(id)?.match ?? 0) < core.commit - core.config.caughtUpEntries
    const promoted = result.confState.voters.filter((id) => !isVoter(this.#confState, id))
    if (promoted.some(lags)) return 'learner-behind'
    const since = Math.max(0, core.clock.ticks - core.config.electionTicks)
    const answers = (id: PeerId): boolean => id === core.id || (core.replication.peers.get(id)?.heardAt ?? -1) >= since
    return isJointQuorum(result.confState, answers) ? undefined : 'would-lose-quorum'
  }

  /** A leader appended a change at `index`. */
  appended(index: number): void {
    this.#pendingIndex = index
  }

  /**
   * Puts the changes up to `index` into effect. They are committed and durable. Does nothing if the host applies
   * changes.
   */
  advance(index: number): void {
    const { log, config } = this.#core
    if (config.confChangeOnApply || index <= this.#confIndex) return
    for (let next = log.nextChange(this.#confIndex); next !== undefined; next = log.nextChange(next.index)) {
      if (next.index > index) break
      this.#confIndex = next.index
      this.apply(next.change)
      this.#history = [...this.#history, { from: next.index, confState: this.#confState }]
      this.#core.out.effects.push({ type: 'confChanged', index: next.index, confState: this.#confState })
    }
    this.#confIndex = index
  }

  /** Puts `change` into effect. */
  apply(change: ConfChange): void {
    const core = this.#core
    this.#set(changed(this.#confState, change))
    if (core.role !== 'leader') return
    core.replication.syncPeers()
    if (!this.#members.includes(core.id) || this.isLearner) {
      // The leader no longer counts in any quorum (Raft §4.2.2).
      if (core.config.stepDownOnRemoval) core.election.becomeFollower(core.term, undefined)
      return
    }
    // The new configuration may need fewer acknowledgements.
    if (core.replication.advanceCommit()) core.replication.tellCommit()
    else core.replication.sendNews()
    core.transfer.checkTarget()
  }

  /**
   * Ends a joint configuration with `autoLeave` once it has taken effect here. The entry has no payload, so no limit
   * refuses it. During a transfer it is refused, and the next leader or the next call ends the configuration.
   */
  autoLeave(): void {
    const core = this.#core
    if (core.role !== 'leader' || !this.#confState.autoLeave || this.#pendingIndex > this.#appliedIndex) return
    if (core.transfer.target !== undefined) return
    core.proposals.append({
      kind: membershipKind,
      bytes: 0,
      digest: fromHex(emptyDigestHex),
      change: leaveJoint,
    })
    core.replication.broadcastAppend()
  }

  dump(): ReconfigurationDump {
    return {
      history: this.#history,
      confState: this.#confState,
      confIndex: this.#confIndex,
      pendingIndex: this.#pendingIndex,
    }
  }

  load({ confState, confIndex, pendingIndex, history }: ReconfigurationDump): void {
    this.start(confState, confIndex)
    this.#history = history
    this.#pendingIndex = pendingIndex
  }

  get #appliedIndex(): number {
    return this.#core.config.confChangeOnApply ? this.#core.log.applied : this.#confIndex
  }

  #set(confState: ConfState): void {
    this.#confState = confState
    this.#members = membersOf(confState)
  }
}

/** Applies a change that a leader has already validated. */
function changed(confState: ConfState, change: ConfChange): ConfState {
  const result = changeConf(confState, change)
  invariant('confState' in result, 'A change of membership in the log cannot be applied', {
    change,
    confState,
    reason: 'invalid' in result ? result.invalid : undefined,
  })
  return result.confState
}
