/**
 * Handles a leader's messages on a follower: appends, snapshots, heartbeats (Raft §3.5, §5).
 *
 * Invariants: no entry at or below the commit index is truncated or replaced. Acknowledged entries equal the leader's
 * log and are durable when the acknowledgement leaves. A snapshot brings the configuration of its own index, and the
 * configurations in the replaced log are dropped (openraft#1808).
 */
import { invariant } from '@cipherlog/core'
import type { Core } from './core.ts'
import type { PeerId } from './membership.ts'
import type { AppendMessage, HeartbeatMessage, SnapshotMessage } from './messages.ts'

export class Following {
  readonly #core: Core

  constructor(core: Core) {
    this.#core = core
  }

  handleAppend(message: AppendMessage): void {
    const { log, commit } = this.#core
    this.#core.election.follow(message.from)
    const { prevLogIndex, prevLogTerm, entries } = message
    if (prevLogIndex < commit) {
      // The message is late. Its entries may be below the commit index, where all logs agree.
      return this.#accept(message.from, commit)
    }
    if (log.term(prevLogIndex) !== prevLogTerm) {
      const hintIndex = log.findConflictByTerm(prevLogIndex, prevLogTerm)
      return this.refuse(message.from, prevLogIndex, hintIndex, log.term(hintIndex) ?? 0)
    }
    // Only a conflicting entry truncates the log. A delayed message with fewer entries must not undo a newer one (Raft
    // fig. 3.1).
    const conflict = log.findConflict(entries)
    if (conflict >= 0) {
      const from = entries[conflict]!.index
      if (from <= log.lastIndex) this.#truncate(from)
      for (let at = conflict; at < entries.length; at++) {
        log.append(entries[at]!)
        this.#core.out.append(entries[at]!)
      }
    }
    const lastNew = prevLogIndex + entries.length
    this.#core.commitTo(Math.min(message.leaderCommit, lastNew))
    this.#accept(message.from, lastNew)
  }

  handleSnapshot({ from, meta }: SnapshotMessage): void {
    const core = this.#core
    this.#core.election.follow(from)
    if (meta.index > core.commit) {
      if (core.log.term(meta.index) !== meta.term) {
        this.#install(meta)
        return this.#accept(from, core.log.lastIndex)
      }
      // The log holds all these entries, so they are committed and nothing is replaced.
      core.commitTo(meta.index)
    }
    this.#accept(from, core.commit)
  }

  handleHeartbeat({ from, leaderCommit, readContext }: HeartbeatMessage): void {
    this.#core.election.follow(from)
    this.#core.commitTo(leaderCommit)
    this.answerHeartbeat(from, readContext)
  }

  answerHeartbeat(to: PeerId, readContext: number): void {
    const { id, term, clock, out } = this.#core
    out.send({ type: 'heartbeatResp', from: id, to, term, readContext, clockMs: clock.wallMs })
  }

  refuse(to: PeerId, index: number, hintIndex: number, hintTerm: number): void {
    const { id, term, out } = this.#core
    out.send({ type: 'appendResp', from: id, to, term, accepted: false, index, hintIndex, hintTerm })
  }

  #accept(to: PeerId, index: number): void {
    const { id, term, out } = this.#core
    out.hold({ type: 'appendResp', from: id, to, term, accepted: true, index, hintIndex: 0, hintTerm: 0 })
  }

  /**
   * Drops entries that this leader has and cannot send. The payload of the first one is damaged, and so many voters said
   * *in this term* that they do not have the entry that the others are not a majority. So the entry is committed nowhere.
   * No earlier leader can commit it any more, because those voters ignore earlier terms. Its index may be used again, but
   * not in this term, so the leader steps down first.
   */
  abandon(from: number): void {
    const { role, commit, log, term, election } = this.#core
    if (role !== 'leader' || from <= commit || from > log.lastIndex) return
    election.becomeFollower(term, undefined)
    this.#truncate(from)
  }

  #truncate(from: number): void {
    const { log, writes, out, proposals, commit } = this.#core
    invariant(from > commit, 'A committed entry would be truncated', { from, commit })
    proposals.overwritten(from)
    log.truncateFrom(from)
    writes.truncateFrom(from)
    out.truncate(from)
  }

  #install(meta: SnapshotMessage['meta']): void {
    const core = this.#core
    invariant(core.role === 'follower', 'Only a follower installs a snapshot')
    core.proposals.overwritten(core.log.firstIndex)
    // The new log keeps only the committed entries among those on disk and in pending writes.
    core.writes.truncateFrom(core.commit + 1)
    // Unlike a conflict, a snapshot can replace entries that were accepted in this term. Its own acknowledgement covers them.
    core.writes.withdrawFrom(core.commit + 1)
    core.log.restore(meta)
    core.reconfiguration.restore(meta.confState, meta.index)
    core.out.install(meta)
  }
}
