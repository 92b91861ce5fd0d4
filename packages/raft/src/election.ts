/**
 * Leader election: timeouts, campaigns, votes, and the changes of role (Raft §3.4, §3.6.1, §9.6).
 *
 * Invariants: the term never decreases; a vote is given once per term and leaves once it is durable; a term has one
 * leader; only a voter with every committed change of membership applied campaigns; a candidate counts its own vote once
 * that is durable.
 */
import { invariant } from '@cipherlog/core'
import { isVoter } from './confchange.ts'
import type { Core } from './core.ts'
import type { CoreDump } from './dump.ts'
import type { PeerId } from './membership.ts'
import type { PreVoteMessage, PreVoteRespMessage, VoteMessage, VoteRespMessage } from './messages.ts'
import { termMax } from './numbers.ts'
import { jointVoteResult } from './quorum.ts'
import type { HardState, Role } from './types.ts'

export interface ElectionDump {
  readonly elapsed: number
  readonly timeout: number
  readonly votes: readonly (readonly [PeerId, boolean])[]
}

export class Election {
  readonly #core: Core
  #term = 0
  #votedFor: PeerId | undefined
  #role: Role = 'follower'
  #leaderId: PeerId | undefined
  /**
   * Ticks since the last message from the leader or the last campaign began. On a leader: ticks since it last checked its
   * quorum.
   */
  elapsed = 0
  #timeout = 0
  /** Answers of this campaign. */
  readonly #votes = new Map<PeerId, boolean>()

  constructor(core: Core) {
    this.#core = core
  }

  get term(): number {
    return this.#term
  }

  /** The replica that got this replica's vote in the current term. */
  get votedFor(): PeerId | undefined {
    return this.#votedFor
  }

  get role(): Role {
    return this.#role
  }

  get leaderId(): PeerId | undefined {
    return this.#leaderId
  }

  /** Starts from the state on disk. */
  start({ term, votedFor }: HardState): void {
    this.#term = term
    this.#votedFor = votedFor
    this.resetTimer()
  }

  resetTimer(): void {
    this.elapsed = 0
    const { electionTicks, random } = this.#core.config
    this.#timeout = electionTicks + Math.floor(random() * electionTicks)
  }

  /** A tick of a replica that does not lead. */
  tick(): void {
    this.elapsed++
    if (!this.#promotable() || (this.elapsed < this.#timeout && !this.#alone())) return
    this.resetTimer()
    this.campaign('election')
  }

  /** Called when a leader loses its disk or quorum, and when another replica leads or may lead. */
  becomeFollower(term: number, leaderId: PeerId | undefined): void {
    const led = this.#role === 'leader'
    this.#reset(term)
    this.#role = 'follower'
    this.#leaderId = leaderId
    this.#core.reads.fail()
    if (led) this.#core.transfer.ledNoMore()
  }

  /** An append, a snapshot or a heartbeat of our term came from `leaderId`, which leads that term. */
  follow(leaderId: PeerId): void {
    invariant(this.#role !== 'leader' && (this.#leaderId ?? leaderId) === leaderId, 'Two leaders in one term', {
      term: this.#term,
      leaders: [this.#leaderId, leaderId],
    })
    if (this.#role !== 'follower') this.becomeFollower(this.#term, leaderId)
    this.#leaderId = leaderId
    this.elapsed = 0
  }

  /** Where the leader reads by lease, forgetting it would break the promise behind the lease (etcd). */
  forgetLeader(): void {
    if (this.#role === 'follower' && this.#core.config.leaseMs === 0) this.#leaderId = undefined
  }

  /**
   * Campaigns at the host's request. If the leader reads by lease, this replica has promised in its last heartbeat
   * answer to wait.
   */
  campaignNow(): void {
    if (this.#core.config.leaseMs > 0 && this.hearsLeader) return
    this.campaign('election')
  }

  /**
   * Asks for votes if this replica may campaign. A transfer needs no pre-vote: the leader wants it, and the target does
   * not return from a partition.
   */
  campaign(why: 'election' | 'transfer'): void {
    const core = this.#core
    if (this.#role === 'leader' || !this.#promotable()) return
    // A committed change that is not applied here may have removed this voter, or added others.
    if (core.reconfiguration.hasUnapplied) return
    // This replica's own vote could not become durable, so a campaign would only disturb the others.
    if (this.diskStalled) return
    if (this.#term >= termMax) return
    if (why === 'transfer' || !core.config.preVote) return this.#becomeCandidate(why === 'transfer')
    this.#role = 'preCandidate'
    this.#leaderId = undefined
    this.#votes.clear()
    this.#votes.set(core.id, true)
    for (const to of this.#others()) {
      core.out.send({ type: 'preVote', to, ...this.#request(this.#term + 1) })
    }
    this.#countVotes()
  }

  /**
   * Votes are refused while a leader is known to be alive (Raft §4.2.3). A leader counts itself as alive. If the leader
   * reads by lease, a replica that has just started may have promised before its restart not to vote, and so refuses too.
   */
  get hearsLeader(): boolean {
    const { config, clock } = this.#core
    if (!config.checkQuorum) return false
    return (
      (this.#leaderId !== undefined && this.elapsed < config.electionTicks) ||
      (config.leaseMs > 0 && clock.ticks < config.electionTicks)
    )
  }

  get diskStalled(): boolean {
    const { config, writes, clock } = this.#core
    const oldest = writes.oldestTick
    return config.diskStallTicks > 0 && oldest !== undefined && clock.ticks - oldest >= config.diskStallTicks
  }

  handleRequest(message: PreVoteMessage | VoteMessage): void {
    const { log } = this.#core
    const free =
      this.#votedFor === message.from ||
      (this.#votedFor === undefined && this.#leaderId === undefined) ||
      (message.type === 'preVote' && message.term > this.#term)
    // A replica does not check whether it is a voter itself, because it may not know yet that it is one (etcd#10998).
    const granted = free && log.isUpToDate(message.lastLogIndex, message.lastLogTerm) && this.#defersTo(message)
    if (granted && message.type === 'vote') {
      this.elapsed = 0
      this.#votedFor = message.from
    }
    this.answer(message, granted)
  }

  answer(request: PreVoteMessage | VoteMessage, granted: boolean): void {
    const { id, out, log, commit, config } = this.#core
    const hint = granted || !config.commitInRefusals ? {} : { commit, commitTerm: log.term(commit)! }
    const envelope = { from: id, to: request.from, term: granted ? request.term : this.#term, granted, ...hint }
    // Messages have no term 0, and a refusal from an earlier term than the candidate's is of no use to it.
    if (envelope.term === 0) return
    if (request.type === 'preVote') out.send({ type: 'preVoteResp', ...envelope })
    else if (granted) out.hold({ type: 'voteResp', ...envelope })
    else out.send({ type: 'voteResp', ...envelope })
  }

  handleResponse(message: PreVoteRespMessage | VoteRespMessage): void {
    this.#learnCommit(message)
    if (this.#role !== (message.type === 'voteResp' ? 'candidate' : 'preCandidate')) return
    // A grant for an earlier pre-campaign does not count for this one.
    if (message.type === 'preVoteResp' && message.granted && message.term !== this.#term + 1) return
    if (!this.#votes.has(message.from)) this.#votes.set(message.from, message.granted)
    this.#countVotes()
  }

  dump(): ElectionDump {
    return { elapsed: this.elapsed, timeout: this.#timeout, votes: [...this.#votes] }
  }

  load({ term, votedFor, role, leaderId, election: { elapsed, timeout, votes } }: CoreDump): void {
    this.#term = term
    this.#votedFor = votedFor ?? undefined
    this.#role = role
    this.#leaderId = leaderId ?? undefined
    this.elapsed = elapsed
    this.#timeout = timeout
    for (const [id, granted] of votes) this.#votes.set(id, granted)
  }

  #promotable(): boolean {
    const { reconfiguration, writes, out, id } = this.#core
    // While a snapshot is being installed, the log for the campaign is not on the disk.
    return isVoter(reconfiguration.confState, id) && !writes.installing && out.snapshot === undefined
  }

  /** Whether this replica is the only voter. */
  #alone(): boolean {
    const { voters, votersOutgoing } = this.#core.reconfiguration.confState
    return voters.length === 1 && votersOutgoing.length === 0 && this.#role === 'follower'
  }

  #others(): PeerId[] {
    const { reconfiguration, id } = this.#core
    return reconfiguration.members.filter((member) => member !== id && isVoter(reconfiguration.confState, member))
  }

  /**
   * Priority decides only between equal logs, and only if this replica could win instead. Otherwise it and the candidate
   * could refuse each other forever. A campaign at the leader's request is always accepted.
   */
  #defersTo(message: PreVoteMessage | VoteMessage): boolean {
    const { log, config, commit } = this.#core
    if (message.type === 'vote' && message.transfer === true) return true
    const hasSameLog = message.lastLogIndex === log.lastIndex && message.lastLogTerm === log.lastTerm
    // Until it knows that a change of membership is committed, this replica may need voters that are gone.
    const couldWin = hasSameLog && this.#promotable() && log.nextChange(commit) === undefined
    return !couldWin || config.priority <= (message.priority ?? 0)
  }

  #request(term: number) {
    const { id, log, config } = this.#core
    const request = { from: id, term, lastLogIndex: log.lastIndex, lastLogTerm: log.lastTerm }
    return config.priority === 0 ? request : { ...request, priority: config.priority }
  }

  /**
   * The refusing replica may know that more entries are committed. Those that this log holds are committed here too. If
   * they change the voters, this campaign had the wrong ones.
   */
  #learnCommit({ commit = 0, commitTerm = 0 }: PreVoteRespMessage | VoteRespMessage): void {
    const core = this.#core
    if (this.#role === 'leader' || commit <= core.commit || core.log.term(commit) !== commitTerm) return
    core.commitTo(commit)
    if (core.reconfiguration.hasUnapplied) this.becomeFollower(this.#term, undefined)
  }

  #becomeCandidate(transfer: boolean): void {
    const core = this.#core
    this.#reset(this.#term + 1)
    this.#role = 'candidate'
    this.#votedFor = core.id
    core.reads.fail()
    // A candidate's own vote counts like any other, once it is durable.
    core.out.hold({ type: 'voteResp', from: core.id, to: core.id, term: this.#term, granted: true })
    // A vote request does not promise a vote, so it need not wait for the candidate's own vote (etcd). But it promises the
    // log. A grant that arrives after a crash must not elect a replica that has lost the entries for which it was given.
    const isLogDurable = core.writes.durableIndex === core.log.lastIndex
    for (const to of this.#others()) {
      const request = { type: 'vote' as const, to, ...this.#request(this.#term), ...(transfer ? { transfer } : {}) }
      if (isLogDurable) core.out.send(request)
      else core.out.hold(request)
    }
  }

  #countVotes(): void {
    const { reconfiguration, id } = this.#core
    const result = jointVoteResult(reconfiguration.confState, this.#votes)
    if (result === 'lost') this.becomeFollower(this.#term, undefined)
    else if (result === 'won' && this.#role === 'preCandidate') this.#becomeCandidate(false)
    // The election is won only once the candidate's own vote is durable, regardless of the other votes. Otherwise a leader
    // that crashes and forgets its term could be elected in the same term again, by voters that rightly repeat their
    // votes, and use its indexes twice.
    else if (result === 'won' && this.#votes.get(id) === true) this.#becomeLeader()
  }

  #becomeLeader(): void {
    const core = this.#core
    invariant(this.#role === 'candidate' && this.#votedFor === core.id, 'Only a candidate becomes leader')
    this.#reset(this.#term)
    this.#role = 'leader'
    this.#leaderId = core.id
    core.replication.begin()
    core.reconfiguration.beginLeading()
    core.proposals.beginLeading()
    core.replication.broadcastAppend()
  }

  #reset(term: number): void {
    const { replication, leases } = this.#core
    invariant(term >= this.#term, 'The term went back', { from: this.#term, to: term })
    // A replica that steps down within a term keeps its vote. Otherwise it could vote twice (Raft §3.4).
    if (term > this.#term) this.#votedFor = undefined
    this.#term = term
    this.#leaderId = undefined
    this.resetTimer()
    this.#votes.clear()
    replication.end()
    leases.clear()
  }
}
