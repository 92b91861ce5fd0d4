/** Starts an election before the election timeout when there is evidence that the group has no leader. */
import type { TimedClock } from '@cipherlog/core'
import type { RaftConfig } from '@cipherlog/raft'
import type { RaftReplicator } from './raft-replicator.ts'

/** Long enough that the first candidate has its votes before the next one asks. */
const campaignMsMax = 300

export interface EarlyElectionOptions {
  readonly selfId: string
  readonly group: Uint8Array
  readonly replicator: Pick<RaftReplicator, 'status' | 'forgetLeader' | 'campaign'>
  readonly raft: Pick<RaftConfig, 'leaseMs' | 'random'>
  readonly clock: Pick<TimedClock, 'after'>
  readonly stopped: () => boolean
}

export class EarlyElection {
  readonly #options: EarlyElectionOptions

  constructor(options: EarlyElectionOptions) {
    this.#options = options
  }

  /**
   * A process that exits closes its connections, so an election can begin before the leader's silence is noticed. If the
   * leader is still running, the others refuse their votes, and its next heartbeat ends the attempt.
   */
  peerDisconnected(peerId: string): void {
    const { replicator, raft } = this.#options
    // A leader that reads by lease relies on the others to wait for the end of the lease.
    if ((raft.leaseMs ?? 0) > 0 || replicator.status().leaderId !== peerId) return
    replicator.forgetLeader()
    this.#campaignIn(raft.random() * campaignMsMax)
  }

  /** Campaigns soon unless a leader is known. The id of the group decides which voter is first, so that no two ask at once. */
  ensureLeader(): void {
    const { selfId, group, replicator } = this.#options
    const { leaderId, configuration } = replicator.status()
    if (leaderId !== undefined) return
    const voters = configuration.voters.toSorted()
    const rank = voters.indexOf(selfId) - (group[0]! % voters.length)
    this.#campaignIn(((rank + voters.length) % voters.length) * campaignMsMax)
  }

  #campaignIn(ms: number): void {
    const { replicator, clock, stopped } = this.#options
    clock.after(ms, () => {
      if (stopped()) return
      const { leaderId, role } = replicator.status()
      // A candidate has asked already, and a second campaign would end the term in which it may win.
      if (leaderId === undefined && role !== 'candidate') replicator.campaign()
    })
  }
}
