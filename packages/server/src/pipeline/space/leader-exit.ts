/** Transfers the leadership of a log away from a node that is short of space, if the other voters can continue without it. */
import { CipherlogError, type Clock } from '@cipherlog/core'
import { isJointQuorum } from '@cipherlog/raft'
import type { Replicator } from '../../replicator.ts'

/** A leader takes no entry during a transfer, not even a deletion. So it rests after some have failed. */
const [attemptsMax, restMs] = [3, 30_000]

export interface LeaderExitOptions {
  readonly replicator: Pick<Replicator, 'status' | 'transferLeadership'>
  /** Whether a peer is connected, and is not about to run short of space too. */
  readonly hasRoom: (peerId: string) => boolean
  readonly clock: Pick<Clock, 'monotonic'>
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
    const { replicator, hasRoom, clock, onFatal } = this.#options
    const { role, configuration, members, transferringTo } = replicator.status()
    if (role !== 'leader' || transferringTo !== undefined) return true
    if (clock.monotonic() >= this.#attemptedAt + restMs) this.#attempts = 0
    const isAble = (peer: string): boolean => members[peer] !== undefined && hasRoom(peer)
    if (this.#attempts >= attemptsMax || !isJointQuorum(configuration, isAble)) return false
    const able = configuration.voters.filter(isAble).sort((a, b) => members[b]!.matchIndex - members[a]!.matchIndex)
    this.#attemptedAt = clock.monotonic()
    replicator.transferLeadership(able[this.#attempts++ % able.length]!).then(
      () => (this.#attempts = 0),
      // The next refused write tries the next voter.
      (error: unknown) => error instanceof CipherlogError || onFatal(error),
    )
    return true
  }
}
