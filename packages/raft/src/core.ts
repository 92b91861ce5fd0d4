/**
 * One replica, made of the parts of the protocol. Each part is a file that states its own invariants. Only the part
 * itself changes its state; the others read it here. The election has term, vote and leader, and the log has the commit
 * index.
 *
 * Raft §: election §3.4, replication §3.5–3.6, membership §4, snapshots §5, reads §6.4, transfer §3.10.
 */
import { Election } from './election.ts'
import { Following } from './following.ts'
import { Leases } from './leases.ts'
import type { HostClock } from './host-clock.ts'
import type { RaftLog } from './log.ts'
import type { PeerId } from './membership.ts'
import { Outbox } from './outbox.ts'
import type { PendingWrites } from './pending-writes.ts'
import { Proposals } from './proposals.ts'
import { Quiescence } from './quiescence.ts'
import { Reads } from './reads.ts'
import { Reconfiguration } from './reconfiguration.ts'
import { Replication } from './replication.ts'
import { Transfer } from './transfer.ts'
import type { RaftConfig, Role } from './types.ts'

export class Core {
  readonly config: Required<RaftConfig>
  readonly log: RaftLog
  readonly writes: PendingWrites
  readonly clock: HostClock
  /** Effects of the current step. */
  readonly out = new Outbox()

  readonly election: Election
  readonly replication: Replication
  readonly following: Following
  readonly proposals: Proposals
  readonly reconfiguration: Reconfiguration
  readonly reads: Reads
  readonly leases: Leases
  readonly transfer: Transfer
  readonly quiescence: Quiescence

  constructor(config: Required<RaftConfig>, log: RaftLog, writes: PendingWrites, clock: HostClock) {
    this.config = config
    this.log = log
    this.writes = writes
    this.clock = clock
    this.election = new Election(this)
    this.replication = new Replication(this)
    this.following = new Following(this)
    this.proposals = new Proposals(this)
    this.reconfiguration = new Reconfiguration(this)
    this.reads = new Reads(this)
    this.leases = new Leases(this)
    this.transfer = new Transfer(this)
    this.quiescence = new Quiescence(this)
  }

  get id(): PeerId {
    return this.config.id
  }

  get term(): number {
    return this.election.term
  }

  get role(): Role {
    return this.election.role
  }

  get leaderId(): PeerId | undefined {
    return this.election.leaderId
  }

  /** Highest index known to be committed. It may be above the last durable index. */
  get commit(): number {
    return this.log.commit
  }

  /** Highest index that is committed and on this disk. The machine may apply entries up to it. */
  get committedHere(): number {
    return Math.min(this.commit, this.writes.durableIndex)
  }

  commitTo(index: number): void {
    const { commit } = this.log
    if (index <= commit) return
    this.log.commitTo(index)
    this.proposals.committed(commit, index)
  }
}
