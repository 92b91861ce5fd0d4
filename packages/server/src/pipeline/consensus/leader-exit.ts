/** Transfers the leadership of a log away from a node that is short of space or stopping, if the other voters can continue without it. */
import { CipherlogError, sleep, type TimedClock } from '@cipherlog/core'
import { isJointQuorum } from '@cipherlog/raft'
import type { Replicator } from '../../replicator.ts'

/** A leader takes no entry during a transfer, not even a deletion. So it rests after some have failed. */
const [attemptsMax, restMs] = [3, 30_000]
/** A stopping node waits this long for its successor. A transfer to a voter that hangs takes half of it. */
const handOverMsMax = 2_000
const pollMs = 10

export interface LeaderExitOptions {
  readonly replicator: Pick<Replicator, 'status' | 'transferLeadership'>
  /** Whether a peer is connected, and would do better than this node. */
  readonly couldLead: (peerId: string) => boolean
  readonly clock: TimedClock
  readonly onFatal: (error: unknown) => void
}

export class LeaderExit {
  readonly #options: LeaderExitOptions
  #attempts = 0
  #attemptedAt = -Infinity

  constructor(options: LeaderExitOptions) {
    this.#options = options
  }

  /** @returns whether another replica is about to lead. */
  begin(): boolean {
    const { replicator, couldLead, clock, onFatal } = this.#options
    const { role, configuration, members, transferringTo } = replicator.status()
    if (role !== 'leader' || (transferringTo !== undefined && couldLead(transferringTo))) return true
    if (clock.monotonic() >= this.#attemptedAt + restMs) this.#attempts = 0
    // A voter that needs a snapshot is too far behind.
    const isAble = (peer: string): boolean => (members[peer]?.state ?? 'snapshot') !== 'snapshot' && couldLead(peer)
    if (this.#attempts >= attemptsMax || !isJointQuorum(configuration, isAble)) return false
    const able = configuration.voters.filter(isAble).sort((a, b) => members[b]!.matchIndex - members[a]!.matchIndex)
    this.#attemptedAt = clock.monotonic()
    replicator.transferLeadership(able[this.#attempts++ % able.length]!).then(
      () => (this.#attempts = 0),
      // The next call tries the next voter.
      (error: unknown) => error instanceof CipherlogError || onFatal(error),
    )
    return true
  }

  /** Before a planned stop: resolves once another replica leads, or none can. The successor may need this replica's vote. */
  async handOver(): Promise<void> {
    const { replicator, couldLead, clock } = this.#options
    if (replicator.status().role !== 'leader') return
    for (const end = clock.monotonic() + handOverMsMax; clock.monotonic() < end; await sleep(clock, pollMs)) {
      const { role, leaderId, configuration } = replicator.status()
      // The other nodes may be stopping too.
      if (!isJointQuorum(configuration, couldLead)) return
      if (role === 'leader' ? !this.begin() : leaderId !== undefined) return
    }
  }
}
