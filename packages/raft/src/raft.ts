/**
 * The Raft core: `step(input)` returns effects. It is synchronous and pure: no I/O, clock, timer, Promise or randomness
 * of its own. The same inputs give the same effects. It never sees payloads.
 *
 * The protocol is etcd's (Raft dissertation, Ongaro 2014, "Raft §" below) with asynchronous storage:
 * - A step has at most one `append` effect, with everything that it writes. A message that depends on a write (a vote,
 *   an accepted append) is held until the shell reports that the write is durable.
 * - A leader sends entries to others while its own disk still writes them (Raft §10.2.1). It counts itself towards a
 *   quorum only up to its own durable index.
 *
 * This file takes inputs, applies the rules of terms, and collects the effects of a step. core.ts lists the parts of
 * the protocol.
 *
 * Invariants, asserted after every step: base <= applied <= announced <= min(commit, durable) <= last, except while a
 * snapshot is being installed; 0 <= match < next <= last + 1; term never decreases; votedFor is set once per term;
 * nothing at or below commit is truncated.
 */
import { invariant } from '@cipherlog/core'
import { completeConfig } from './config.ts'
import { Core } from './core.ts'
import { type CoreDump, dumpCore, loadCore } from './dump.ts'
import { HostClock } from './host-clock.ts'
import type { ReadonlyRaftLog } from './log.ts'
import { type ConfState, isSnapshotMeta, type PeerId, type SnapshotMeta } from './membership.ts'
import { checkMessage, isKnownMessage, type Message } from './messages.ts'
import { PendingWrites } from './pending-writes.ts'
import { loadPersisted } from './persisted.ts'
import {
  type Effect,
  type HardState,
  type Input,
  type PersistedState,
  type RaftConfig,
  type RaftStatus,
  type Role,
  membershipKind,
} from './types.ts'

/** A Raft object between two steps as plain JSON: {@link Raft.fromDump} restores a copy from it. */
export interface RaftDump {
  readonly core: CoreDump
  readonly announcedCommit: number
  readonly announcedRole: Role
  readonly announcedLeader: { readonly leaderId: PeerId | null; readonly term: number }
  readonly written: { readonly term: number; readonly votedFor: PeerId | null; readonly commit: number }
}

export class Raft {
  readonly #core: Core
  /** The commit index that the shell knows. At the end of a step, a difference becomes an effect. */
  #announcedCommit = 0
  #announcedRole: Role = 'follower'
  #announcedLeader: { readonly leaderId: PeerId | undefined; readonly term: number }
  #written: HardState

  /**
   * Starts as a follower with the state on disk.
   * @throws {@link RangeError} if a field of `config` is out of range.
   * @throws {@link RaftStateError} `ERR_RAFT_STATE` if this core cannot have written `persisted`.
   */
  constructor(config: RaftConfig, persisted: PersistedState | RaftDump) {
    const complete = completeConfig(config)
    if ('core' in persisted) {
      this.#core = loadCore(complete, persisted.core)
      this.#announcedCommit = persisted.announcedCommit
      this.#announcedRole = persisted.announcedRole
      const { announcedLeader, written } = persisted
      this.#announcedLeader = { ...announcedLeader, leaderId: announcedLeader.leaderId ?? undefined }
      this.#written = { ...written, votedFor: written.votedFor ?? undefined }
      return
    }
    const loaded = loadPersisted(complete, persisted)
    const { log, hardState, snapshot } = loaded
    const core = new Core(complete, log, new PendingWrites(log.lastIndex), new HostClock(complete.initialTimeMs))
    this.#core = core
    core.election.start(hardState)
    if (snapshot !== undefined) core.replication.snapshotAvailable(snapshot)
    core.reads.start()
    core.reconfiguration.start(loaded.confState, loaded.confIndex)
    core.reconfiguration.advance(log.commit)
    this.#announcedCommit = log.applied
    this.#announcedLeader = { leaderId: undefined, term: core.term }
    this.#written = { ...hardState }
  }

  /** A copy of the dumped object. Both behave the same from here on if `config.random` does. */
  static fromDump(config: RaftConfig, dump: RaftDump): Raft {
    return new Raft(config, dump)
  }

  /** The state between two steps, as plain JSON. It shares no changing data with this object. */
  dump(): RaftDump {
    const { leaderId, term } = this.#announcedLeader
    return {
      core: dumpCore(this.#core),
      announcedCommit: this.#announcedCommit,
      announcedRole: this.#announcedRole,
      announcedLeader: { leaderId: leaderId ?? null, term },
      written: { ...this.#written, votedFor: this.#written.votedFor ?? null },
    }
  }

  /** The log, for reading only. It has no refs of truncated or compacted entries. */
  get log(): ReadonlyRaftLog {
    return this.#core.log
  }

  /**
   * The configuration as of `index`, for a snapshot of that index. The machine may not have applied all changes that
   * are in effect. Undefined before the known configurations or after the last one in effect. With `confChangeOnApply`
   * the host itself knows the configuration.
   */
  confStateAt(index: number): ConfState | undefined {
    return this.#core.reconfiguration.at(index)
  }

  /**
   * The configurations that may decide about entries up to `end`, as far as this log tells: the active one, and one more
   * for each change of membership after it and before `end`, in that order.
   */
  possibleConfStates(end: number): readonly ConfState[] {
    return this.#core.reconfiguration.possibleBefore(end)
  }

  get term(): number {
    return this.#core.term
  }

  /**
   * Messages that wait for the append effect `ioId` and leave when `appended` is stepped. Hosts like the etcd-shaped
   * view hand them to their disk's thread instead. Read only.
   */
  heldBy(ioId: number): readonly Message[] {
    return this.#core.writes.heldBy(ioId)
  }

  /** Whether this replica sleeps: then ticks change nothing. */
  get isAsleep(): boolean {
    return this.#core.quiescence.asleep
  }

  /** The current state, for people, metrics and decisions of the shell. */
  get status(): RaftStatus {
    const core = this.#core
    const { log, writes, reconfiguration, election, replication } = core
    return {
      id: core.id,
      term: core.term,
      role: core.role,
      leaderId: core.leaderId,
      votedFor: election.votedFor,
      commit: log.commit,
      applied: log.applied,
      firstIndex: log.firstIndex,
      lastIndex: log.lastIndex,
      lastTime: log.lastTime,
      durableIndex: writes.durableIndex,
      snapshotIndex: replication.snapshot?.index ?? 0,
      confState: reconfiguration.confState,
      isLearner: reconfiguration.isLearner,
      leadTransferee: core.transfer.target,
      quiesced: core.quiescence.asleep,
      peers: replication.status(),
    }
  }

  /**
   * Takes one input and returns its effects. Never call it while you handle the effects of another call.
   * @throws {@link RaftMessageError} `ERR_RAFT_MESSAGE`: the message is malformed, and nothing has changed.
   * @throws {@link RangeError} on an argument of the shell that is out of range; nothing has changed.
   * @throws {@link InvariantViolation} `ERR_INVARIANT`: stop the node, because its state may be wrong.
   */
  step(input: Input): Effect[] {
    const core = this.#core
    if (input.type === 'message') {
      // A message for another incarnation is for another disk, and may refer to promises that this disk never made.
      const { message } = input
      if (message.to !== core.id || message.from === core.id || !isKnownMessage(message)) return []
      checkMessage(message)
    }
    core.clock.take(input)
    core.quiescence.notice(input)
    switch (input.type) {
      case 'tick':
        this.#tick()
        break
      case 'message':
        this.#receive(input.message)
        break
      case 'propose':
        if (input.proposals.some(({ kind }) => kind === membershipKind)) {
          throw new RangeError('Use proposeConf for membership changes')
        }
        core.proposals.propose(input.proposals, input.agreedMs)
        break
      case 'proposeConf':
        core.proposals.propose([{ ...input, kind: membershipKind }])
        break
      case 'appended':
        this.#appended(input.ioId)
        break
      case 'applied':
        this.#applied(input.index)
        break
      case 'applyConfChange':
        if (!core.config.confChangeOnApply)
          throw new RangeError('The host can apply changes only with confChangeOnApply')
        if (input.change !== undefined) core.reconfiguration.apply(input.change)
        break
      case 'readIndex':
        core.reads.ask(input)
        break
      case 'campaign':
        core.election.campaignNow()
        break
      case 'unreachable':
        core.replication.unreachable(input.peer)
        break
      case 'transferLeadership':
        core.transfer.begin(input.to)
        break
      case 'stepDown':
        if (core.role === 'leader') core.election.becomeFollower(core.term, undefined)
        break
      case 'abandon':
        core.following.abandon(input.index)
        break
      case 'forgetLeader':
        core.election.forgetLeader()
        break
      case 'compact':
        invariant(
          input.index <= Math.min(core.log.applied, core.writes.durableIndex),
          'Entries were compacted that are not applied and durable',
          { index: input.index, applied: core.log.applied },
        )
        core.log.compact(input.index)
        core.reconfiguration.compacted(input.index)
        break
      case 'snapshotAvailable':
        this.#snapshotAvailable(input.meta)
        break
      case 'snapshotStatus':
        core.replication.peers.get(input.peer)?.snapshotFinished(input.ok)
        break
    }
    return this.#finishStep()
  }

  #tick(): void {
    const core = this.#core
    if (core.quiescence.tick()) return
    if (core.role === 'leader') core.replication.tick()
    else core.election.tick()
  }

  #receive(message: Message): void {
    const { election, following, replication, reads, proposals, term, role } = this.#core
    // These two pass on requests of clients, so the sender's term does not matter.
    if (message.type === 'propose') return proposals.receive(message)
    if (message.type === 'readIndex') return reads.handleRequest(message)
    if (message.term > term) {
      const isRequest = message.type === 'vote' || message.type === 'preVote'
      const wanted = message.type === 'vote' && message.transfer === true
      if (isRequest && !wanted && election.hearsLeader) return
      // A pre-vote changes no term. Its candidate raises the term once it has won.
      const keepsTerm = message.type === 'preVote' || (message.type === 'preVoteResp' && message.granted)
      if (!keepsTerm) election.becomeFollower(message.term, isFromLeader(message) ? message.from : undefined)
    } else if (message.term < term) {
      return this.#refuseStale(message)
    }
    switch (message.type) {
      case 'preVote':
      case 'vote':
        return election.handleRequest(message)
      case 'preVoteResp':
      case 'voteResp':
        return election.handleResponse(message)
      case 'append':
        return following.handleAppend(message)
      case 'snapshot':
        return following.handleSnapshot(message)
      case 'heartbeat':
        return following.handleHeartbeat(message)
      case 'appendResp':
        return replication.handleAppendResponse(message)
      case 'heartbeatResp':
        return replication.handleHeartbeatResponse(message)
      case 'timeoutNow':
        if (role === 'follower') election.campaign('transfer')
        return
      case 'readIndexResp':
        return reads.handleResponse(message)
      case 'quiesce':
        return this.#core.quiescence.handle(message)
    }
  }

  /** Tells a sender that its term is over (Raft §3.3). Late answers need no reply. */
  #refuseStale(message: Message): void {
    if (message.type === 'append' || message.type === 'heartbeat') {
      this.#core.following.refuse(message.from, 0, 0, 0)
    } else if (message.type === 'vote' || message.type === 'preVote') {
      this.#core.election.answer(message, false)
    }
  }

  #appended(ioId: number): void {
    const core = this.#core
    const { released, snapshot } = core.writes.complete(ioId)
    if (snapshot !== undefined) this.#installed(snapshot)
    for (const message of released) {
      // The message belongs to an earlier term, and its entries may have been overwritten.
      if (message.term !== core.term) continue
      if (message.type === 'appendResp') {
        invariant(message.index <= core.writes.durableIndex, 'An acknowledgement ran ahead of the disk')
      }
      if (message.to === core.id) this.#receive(message)
      else core.out.send(message)
    }
    if (core.role === 'leader' && core.replication.advanceCommit()) core.replication.tellCommit()
  }

  /** The machine now holds the snapshot's state, and this replica can send the snapshot to others. */
  #installed(meta: SnapshotMeta): void {
    const core = this.#core
    this.#announcedCommit = Math.max(this.#announcedCommit, meta.index)
    core.log.appliedTo(meta.index)
    core.replication.snapshotAvailable(meta)
    core.out.effects.push({ type: 'confChanged', index: meta.index, confState: meta.confState })
  }

  #applied(index: number): void {
    const core = this.#core
    invariant(index <= this.#announcedCommit, 'An entry was applied before it was committed', { index })
    core.log.appliedTo(index)
    if (core.config.confChangeOnApply) core.reconfiguration.autoLeave()
  }

  #snapshotAvailable(meta: SnapshotMeta): void {
    const core = this.#core
    if (!isSnapshotMeta(meta)) throw new RangeError('A snapshot needs index, term, time, configuration and digest')
    invariant(
      meta.index <= this.#announcedCommit && (core.log.term(meta.index) ?? meta.term) === meta.term,
      'A snapshot holds what was not committed here',
      { index: meta.index, term: meta.term },
    )
    core.replication.snapshotAvailable(meta)
  }

  // The end of a step

  #finishStep(): Effect[] {
    const core = this.#core
    const { out } = core
    this.#changeMembership()
    const changes = this.#announceChanges()
    const append = this.#takeAppend()
    for (const message of out.held) if (!core.writes.hold(message)) out.send(message)
    out.held = []
    const effects = append === undefined ? [...changes, ...out.effects] : [...changes, append, ...out.effects]
    out.effects = []
    const committed = core.committedHere
    if (committed > this.#announcedCommit) {
      this.#announcedCommit = committed
      effects.push({ type: 'committed', index: committed })
    }
    this.#assertInvariants()
    return effects
  }

  /** A change that takes effect may commit more entries, and a committed change may take effect. */
  #changeMembership(): void {
    const { reconfiguration, config, log, term } = this.#core
    if (config.confChangeOnApply) return
    for (let before = -1; before < this.#core.committedHere;) {
      before = this.#core.committedHere
      reconfiguration.advance(before)
    }
    // Waits until the leader has committed an entry of its term, as it would if the machine applied the change.
    if (log.term(this.#core.commit) === term) reconfiguration.autoLeave()
  }

  #announceChanges(): Effect[] {
    const { role, leaderId: leads, term: current, transfer } = this.#core
    const changes: Effect[] = []
    if (role !== this.#announcedRole) {
      this.#announcedRole = role
      changes.push({ type: 'roleChanged', role, term: current })
    }
    const { leaderId, term } = this.#announcedLeader
    if (leads !== leaderId || (leads !== undefined && current !== term)) {
      this.#announcedLeader = { leaderId: leads, term: current }
      changes.push({ type: 'leaderChanged', leaderId: leads, term: current })
      if (leads !== undefined) transfer.leaderKnown(leads)
    }
    return changes
  }

  #takeAppend(): Effect | undefined {
    const core = this.#core
    const { out, writes, log, term } = core
    const { votedFor } = core.election
    const promiseChanged = term !== this.#written.term || votedFor !== this.#written.votedFor
    if (!promiseChanged && out.entries.length === 0 && out.truncateFrom === undefined && out.snapshot === undefined) {
      return undefined
    }
    // The commit index is written along. It covers durable entries only: after a torn write it must not be beyond the
    // log.
    const hardState = { term, votedFor, commit: core.committedHere }
    invariant(
      term > this.#written.term || (this.#written.votedFor ?? votedFor) === votedFor,
      'A vote changed within its term',
      { term },
    )
    const effect: Effect = {
      type: 'append',
      ioId: writes.issue(log.lastIndex, core.clock.ticks, out.snapshot),
      ...(out.snapshot === undefined ? {} : { snapshot: out.snapshot }),
      ...(promiseChanged || hardState.commit !== this.#written.commit ? { hardState } : {}),
      ...(out.truncateFrom === undefined ? {} : { truncateFrom: out.truncateFrom }),
      entries: out.entries,
    }
    this.#written = hardState
    out.entries = []
    out.truncateFrom = undefined
    out.snapshot = undefined
    return effect
  }

  #assertInvariants(): void {
    const { log, writes, replication } = this.#core
    const { lastIndex, commit, applied } = log
    const { durableIndex } = writes
    const announced = this.#announcedCommit
    invariant(durableIndex <= lastIndex && commit <= lastIndex, 'An index is beyond the log', {
      durableIndex,
      commit,
      lastIndex,
    })
    invariant(
      applied <= announced && announced <= this.#core.committedHere,
      'A committed entry is no longer committed',
      {
        applied,
        announced,
        commit,
        durableIndex,
      },
    )
    invariant(log.base.index <= applied || writes.installing, 'The log begins after what is applied', {
      base: log.base.index,
      applied,
    })
    replication.assertInvariant()
  }
}

function isFromLeader({ type }: Message): boolean {
  return type === 'append' || type === 'heartbeat' || type === 'snapshot'
}
