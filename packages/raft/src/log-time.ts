/**
 * Log time: the time stamp that a leader gives an entry.
 *
 * The leader clamps its own clock to the lower median of the quorum's clocks, its own included, ± the allowed error.
 * The stamp is that time, or the stamp of the last appended entry if that is later. So log time never decreases. One
 * replica's broken clock, even the leader's, cannot move it further than the allowed error from a correct clock. Until
 * a quorum has answered, after an election or after sleep, time advances only as far as the host knows from other clocks.
 */
import { majorityOf, middleOf } from '@cipherlog/core'
import type { PeerId } from './membership.ts'

/** Peer, time of its clock in ms, and the tick at which the answer came. */
export type ClocksDump = readonly (readonly [PeerId, number, number])[]

export class PeerClocks {
  readonly #samples = new Map<PeerId, { readonly clockMs: number; readonly tick: number }>()

  /** Records that `peer`'s clock showed `clockMs` in an answer received at `tick`. */
  record(peer: PeerId, clockMs: number, tick: number): void {
    this.#samples.set(peer, { clockMs, tick })
  }

  clear(): void {
    this.#samples.clear()
  }

  dump(): ClocksDump {
    return [...this.#samples].map(([peer, { clockMs, tick }]) => [peer, clockMs, tick])
  }

  load(dump: ClocksDump): void {
    for (const [peer, clockMs, tick] of dump) this.#samples.set(peer, { clockMs, tick })
  }

  /**
   * The stamp of the next entry.
   * @param own - the leader, its clock, the stamp of its last appended entry, and the `agreedMs` of the proposal
   * @param sinceTick - older samples do not count, because the clock of an absent peer must not hold the median back
   */
  stamp(
    own: { readonly id: PeerId; readonly clockMs: number; readonly lastStamp: number; readonly agreedMs?: number },
    voters: readonly PeerId[],
    sinceTick: number,
    maxErrorMs: number,
  ): number {
    const clocks: number[] = []
    for (const voter of voters) {
      const sample = this.#samples.get(voter)
      if (voter === own.id) clocks.push(own.clockMs)
      else if (sample !== undefined && sample.tick >= sinceTick) clocks.push(sample.clockMs)
    }
    // Samples from before a sleep may count as recent, because a host ticks a sleeping group rarely.
    const earliest = Math.max(own.lastStamp, Math.min(own.clockMs, own.agreedMs ?? 0))
    if (clocks.length < majorityOf(voters.length)) return earliest
    const median = middleOf(clocks)
    const clamped = Math.min(Math.max(own.clockMs, median - maxErrorMs), median + maxErrorMs)
    return Math.max(earliest, clamped)
  }
}
