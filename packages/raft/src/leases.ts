/**
 * Lease reads (Raft §6.4.1): a quorum that answers a heartbeat promises to refuse votes for an election timeout. During
 * this time a leader answers reads alone.
 *
 * Invariant: the lease begins when the heartbeat *was sent*. It is compared with the time at which the read was asked, by
 * a clock that keeps running while the process is paused. So after a pause the lease is over (etcd#20418). Heartbeats are
 * numbered, so an answer names its heartbeat.
 */
import type { Core } from './core.ts'
import type { PeerId } from './membership.ts'
import { jointCommittedIndex } from './quorum.ts'

export interface LeasesDump {
  readonly sent: readonly (readonly [number, number])[]
  readonly acknowledged: readonly (readonly [PeerId, number])[]
}

export class Leases {
  readonly #core: Core
  /**
   * Times at which heartbeats were sent, by number, in ms of the monotonic clock. Oldest first, and none older than a lease.
   */
  readonly #sent = new Map<number, number>()
  /** By peer, the send time of the newest heartbeat that the peer has answered. */
  readonly #acknowledged = new Map<PeerId, number>()

  constructor(core: Core) {
    this.#core = core
  }

  get enabled(): boolean {
    return this.#core.config.leaseMs > 0
  }

  /** Records that the heartbeats with `number` are sent now. */
  left(number: number): void {
    const { clock, config } = this.#core
    const { monotonicMs } = clock
    if (monotonicMs === undefined) return
    this.#sent.set(number, monotonicMs)
    for (const [old, sentMs] of this.#sent) {
      if (sentMs + config.leaseMs >= monotonicMs) break
      this.#sent.delete(old)
    }
  }

  acknowledged(peer: PeerId, number: number): void {
    const sentMs = this.#sent.get(number)
    if (sentMs === undefined || sentMs <= (this.#acknowledged.get(peer) ?? -Infinity)) return
    this.#acknowledged.set(peer, sentMs)
  }

  /** Whether no other leader can have been elected at `nowMs`. */
  holds(nowMs: number): boolean {
    const { id, reconfiguration, config, transfer } = this.#core
    if (!this.enabled || transfer.told || reconfiguration.confState.voters.length === 0) return false
    const since = jointCommittedIndex(reconfiguration.confState, (voter) =>
      voter === id ? nowMs : (this.#acknowledged.get(voter) ?? -Infinity),
    )
    return nowMs < since + config.leaseMs
  }

  clear(): void {
    this.#sent.clear()
    this.#acknowledged.clear()
  }

  dump(): LeasesDump {
    return { sent: [...this.#sent], acknowledged: [...this.#acknowledged] }
  }

  load({ sent, acknowledged }: LeasesDump): void {
    for (const [number, ms] of sent) this.#sent.set(number, ms)
    for (const [peer, ms] of acknowledged) this.#acknowledged.set(peer, ms)
  }
}
