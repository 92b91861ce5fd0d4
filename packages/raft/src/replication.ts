/**
 * Replicates a leader's log: appends, snapshots, heartbeats, and commits that follow from the answers (Raft §3.5,
 * §3.6.2, §5, §6.2).
 *
 * Invariants: an entry is committed when it is of the leader's term and a quorum of the configuration holds it durably.
 * The leader counts only if it votes, and only up to its own durable index. A heartbeat never tells a peer to commit an
 * entry that the peer has not acknowledged. Messages of replicas that are not members change no progress.
 */
import { invariant } from '@cipherlog/core'
import type { Core } from './core.ts'
import type { CoreDump } from './dump.ts'
import { PeerClocks } from './log-time.ts'
import { loadSnapshot, type PeerId, type SnapshotMeta } from './membership.ts'
import type { AppendRespMessage, HeartbeatRespMessage } from './messages.ts'
import { Progress, type ProgressDump } from './progress.ts'
import { isJointQuorum, jointCommittedIndex } from './quorum.ts'
import type { EntryRef, PeerStatus } from './types.ts'

/** Approximate bytes of a ref in a message, beside its payload. They bound messages of many small entries too. */
const refBytes = 64

export interface ReplicationDump {
  readonly peers: readonly (readonly [PeerId, ProgressDump])[]
  readonly heartbeatElapsed: number
}

export class Replication {
  readonly #core: Core
  /** On a leader: the other members in the order of their ids, so that every replay sends in the same order. */
  #peers = new Map<PeerId, Progress>()
  #heartbeatElapsed = 0
  /** The clock samples of the peers in this term. */
  readonly clocks = new PeerClocks()
  #snapshot: SnapshotMeta | undefined
  /** Created once, because it runs for every acknowledgement. */
  readonly #matchOf = (id: PeerId): number =>
    id === this.#core.id ? this.#core.writes.durableIndex : (this.#peers.get(id)?.match ?? 0)
  readonly #isActive = (id: PeerId): boolean => id === this.#core.id || this.#peers.get(id)?.recentActive === true

  constructor(core: Core) {
    this.#core = core
  }

  get peers(): ReadonlyMap<PeerId, Progress> {
    return this.#peers
  }

  /** The newest snapshot that peers can be sent. */
  get snapshot(): SnapshotMeta | undefined {
    return this.#snapshot
  }

  snapshotAvailable(meta: SnapshotMeta): void {
    if (this.#snapshot === undefined || this.#snapshot.index < meta.index) this.#snapshot = meta
  }

  /** Leadership begins. The progress of every peer is unknown. */
  begin(): void {
    const { log, config, reconfiguration, id } = this.#core
    this.#heartbeatElapsed = 0
    for (const member of reconfiguration.members) {
      if (member === id) continue
      const isLearner = reconfiguration.confState.learners.includes(member)
      this.#peers.set(member, new Progress(log.lastIndex + 1, config, isLearner))
    }
  }

  end(): void {
    this.#peers.clear()
    this.clocks.clear()
  }

  /** Follows a change of the configuration: drops former members and adds new ones. */
  syncPeers(): void {
    const { log, config, reconfiguration, id } = this.#core
    const { members, confState } = reconfiguration
    const before = this.#peers
    this.#peers = new Map()
    for (const member of members) {
      if (member === id) continue
      const isLearner = confState.learners.includes(member)
      let progress = before.get(member)
      if (progress === undefined) {
        progress = new Progress(Math.max(log.lastIndex, 1), config, isLearner)
        // A new peer counts as active until it had time to answer. Otherwise the next check of the quorum could depose
        // the leader.
        progress.recentActive = true
      }
      progress.isLearner = isLearner
      this.#peers.set(member, progress)
    }
  }

  tick(): void {
    const { config, election, reads, reconfiguration, transfer, term } = this.#core
    // A leader with a blocked disk would keep its followers quiet with heartbeats and commit nothing.
    if (election.diskStalled) return election.becomeFollower(term, undefined)
    this.#heartbeatElapsed++
    if (++election.elapsed >= config.electionTicks) {
      election.elapsed = 0
      if (config.checkQuorum) {
        if (!isJointQuorum(reconfiguration.confState, this.#isActive)) return election.becomeFollower(term, undefined)
        for (const progress of this.#peers.values()) progress.beginInterval()
      }
      transfer.timeout()
    }
    if (config.snapshotRetryTicks > 0) this.#retrySnapshots()
    const isIdle = this.allCaughtUp && reads.idle
    if (isIdle ? this.#isIdleHeartbeatDue() : this.#heartbeatElapsed >= config.heartbeatTicks) this.broadcastHeartbeat()
  }

  /** Answered appends replace every second heartbeat. The others are needed for their samples of the peers' clocks. */
  #isIdleHeartbeatDue(): boolean {
    const { config, clock } = this.#core
    const { idleHeartbeatTicks: ticks, heartbeatTicks, electionTicks } = config
    if (this.#heartbeatElapsed < ticks) return false
    if (ticks <= heartbeatTicks || this.#heartbeatElapsed >= Math.min(2 * ticks, electionTicks / 2)) return true
    for (const { heardAt } of this.#peers.values()) if (heardAt + ticks <= clock.ticks) return true
    return false
  }

  handleAppendResponse(message: AppendRespMessage): void {
    const core = this.#core
    const { from, index } = message
    const progress = this.#peers.get(from)
    if (progress === undefined) return
    progress.heard(core.clock.ticks)
    if (!message.accepted) {
      // Without a term, the hint is used as it is.
      const { hintIndex, hintTerm } = message
      const hint = hintTerm > 0 ? core.log.findConflictByTerm(hintIndex, hintTerm) : hintIndex
      if (progress.refused(index, hint)) this.#sendAppend(from, progress, 'send')
      return
    }
    invariant(index <= core.log.lastIndex, 'A peer acknowledged an entry its leader does not have', {
      peer: from,
      index,
    })
    if (!progress.acknowledged(index, core.log.firstIndex)) return
    if (this.advanceCommit()) this.tellCommit()
    else if (progress.canBumpCommit(core.commit)) this.#sendAppend(from, progress, 'news')
    while (this.#sendAppend(from, progress, 'skip'));
    core.transfer.caughtUp(from, progress.match)
  }

  handleHeartbeatResponse(message: HeartbeatRespMessage): void {
    const core = this.#core
    const progress = this.#peers.get(message.from)
    if (progress === undefined) return
    progress.heard(core.clock.ticks)
    progress.resume()
    this.clocks.record(message.from, message.clockMs, core.clock.ticks)
    core.leases.acknowledged(message.from, message.readContext)
    // An append or its answer may be lost. An empty append finds out.
    if (progress.match < core.log.lastIndex || progress.state === 'probe') {
      this.#sendAppend(message.from, progress, 'send')
    }
    core.reads.confirm(message.from, message.readContext)
  }

  unreachable(peer: PeerId): void {
    const progress = this.#peers.get(peer)
    if (progress?.state === 'replicate') progress.becomeProbe()
  }

  /** Commits the entries that a quorum holds durably, if the last one is of this term (Raft §3.6.2, fig. 3.7). */
  advanceCommit(): boolean {
    const core = this.#core
    const index = jointCommittedIndex(core.reconfiguration.confState, this.#matchOf)
    if (index <= core.commit || core.log.term(index) !== core.term) return false
    core.commitTo(index)
    core.reads.beginRound()
    return true
  }

  /** Sends new entries to all peers, in as many messages as their limits demand. */
  broadcastAppend(): void {
    for (const [id, progress] of this.#peers) {
      this.#sendAppend(id, progress, 'send')
      while (this.#sendAppend(id, progress, 'skip'));
    }
  }

  /** Sends the commit index to all peers, together with new entries. */
  tellCommit(): void {
    for (const [id, progress] of this.#peers) this.#sendAppend(id, progress, 'news')
  }

  /** Sends after a change of the configuration, so that new members need not wait for a heartbeat. */
  sendNews(): void {
    for (const [id, progress] of this.#peers) this.#sendAppend(id, progress, 'skip')
  }

  sendAppendTo(id: PeerId): void {
    this.#sendAppend(id, this.#peers.get(id)!, 'send')
  }

  broadcastHeartbeat(): void {
    const core = this.#core
    this.#heartbeatElapsed = 0
    const readContext = core.reads.heartbeatContext()
    for (const [to, progress] of this.#peers) {
      // At most the index that the peer has acknowledged. Beyond it the two logs may still differ.
      const leaderCommit = Math.min(core.commit, progress.match)
      core.out.send({ type: 'heartbeat', from: core.id, to, term: core.term, leaderCommit, readContext })
      progress.toldCommit(leaderCommit)
    }
  }

  /** Whether all peers hold all entries and know the commit index. The group may then sleep. */
  get allCaughtUp(): boolean {
    const { log, commit, writes } = this.#core
    if (commit !== log.lastIndex || writes.durableIndex !== log.lastIndex) return false
    for (const { match, state } of this.#peers.values()) {
      if (match !== log.lastIndex || state !== 'replicate') return false
    }
    return true
  }

  /** After sleep, the agreed silence must not count against any peer. */
  forgiveSilence(): void {
    for (const progress of this.#peers.values()) progress.heard(this.#core.clock.ticks)
  }

  status(): Record<PeerId, PeerStatus> {
    const peers: Record<PeerId, PeerStatus> = {}
    for (const [id, progress] of this.#peers) peers[id] = progress.status()
    return peers
  }

  assertInvariant(): void {
    for (const progress of this.#peers.values()) progress.assertInvariant(this.#core.log.lastIndex)
  }

  dump(): ReplicationDump {
    const peers = [...this.#peers].map(([id, progress]) => [id, progress.dump()] as const)
    return { peers, heartbeatElapsed: this.#heartbeatElapsed }
  }

  load({ clocks, snapshot, replication: { peers, heartbeatElapsed } }: CoreDump): void {
    this.clocks.load(clocks)
    this.#snapshot = loadSnapshot(snapshot)
    for (const [id, progress] of peers) this.#peers.set(id, Progress.fromDump(progress, this.#core.config))
    this.#heartbeatElapsed = heartbeatElapsed
  }

  /**
   * Sends one append, or a snapshot, if the peer may get one. `ifEmpty` says what happens to an append without entries.
   */
  #sendAppend(to: PeerId, progress: Progress, ifEmpty: 'skip' | 'news' | 'send'): boolean {
    if (progress.paused) return false
    const { log, config, id, term, commit, out } = this.#core
    const prevLogIndex = progress.next - 1
    const prevLogTerm = log.term(prevLogIndex)
    if (prevLogTerm === undefined) return this.#sendSnapshot(to, progress)
    const entries: EntryRef[] = []
    let bytes = 0
    if (progress.windowOpen) {
      const probeBytesMax = (progress.state === 'probe' && config.maxProbeBytes) || Infinity
      for (let index = progress.next; index <= log.lastIndex; index++) {
        const more = log.payloadBytes(index) + refBytes
        if ((entries.length > 0 && bytes + more > config.maxAppendBytes) || bytes + more > probeBytesMax) break
        entries.push(log.ref(index))
        bytes += more
      }
    }
    if (entries.length === 0 && ifEmpty === 'skip') return false
    const message = {
      type: 'append',
      from: id,
      to,
      term,
      prevLogIndex,
      prevLogTerm,
      entries,
      leaderCommit: commit,
    } as const
    // A probe must arrive, because nothing else is sent before its answer. A committed change of membership must arrive
    // too: a peer that does not know of it still counts former members, perhaps this leader.
    const isNews = ifEmpty === 'news' && progress.state === 'replicate'
    const change = log.nextChange(progress.sentCommit)
    if (entries.length === 0 && isNews && (change === undefined || change.index > commit)) out.sendNews(message)
    else out.send(message)
    progress.sent(entries.length, bytes, commit)
    return true
  }

  /** Sends a snapshot only if the log continues from it. Otherwise the peer would ask again and again. */
  #sendSnapshot(to: PeerId, progress: Progress): boolean {
    const { log, id, term, out, clock } = this.#core
    const snapshot = this.#snapshot
    if (!progress.recentActive || snapshot === undefined || snapshot.index < log.base.index) return false
    progress.becomeSnapshot(snapshot.index, clock.ticks)
    out.send({ type: 'snapshot', from: id, to, term, meta: snapshot })
    return true
  }

  /** The offer, or the acknowledgement, may be lost. A probe after the snapshot finds out. */
  #retrySnapshots(): void {
    const { config, clock } = this.#core
    for (const [id, progress] of this.#peers) {
      if (progress.state !== 'snapshot' || clock.ticks - progress.offeredAt < config.snapshotRetryTicks) continue
      progress.becomeProbe()
      this.#sendAppend(id, progress, 'send')
    }
  }
}
