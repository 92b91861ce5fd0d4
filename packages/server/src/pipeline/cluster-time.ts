/**
 * The time of the cluster: the lower median of the voters' clocks (docs/internals/design.md "Log time and cluster
 * time"). Log time stands still while nobody writes, so a read needs a clock to see that a value or a grant has
 * expired. That must not be the clock of one host. Nor may the clocks of a group or of a quorum decide log time,
 * because most of them can be a minority of the cluster.
 *
 * Invariant: a minority of wrong or lying clocks cannot move the time further than {@link errorMsMax} outside the correct ones.
 */
import { CipherlogError, type Clock, type TimedClock } from '@cipherlog/core'
import { steadyNow, type SteadyClock } from './steady-clock.ts'

/** This host's clock is used while it is so near the median, because readings of other clocks are less exact. */
const errorMsMax = 2_000
/** If the clocks that are still unknown could move the median by more, reads and commands are refused. Clients refuse such clocks too. */
const doubtMsMax = 60_000
/** A peer that has been silent for longer may have had its clock corrected, so it cannot move log time beyond this host's clock. */
const readingAgeMsMax = 15_000

/** The clock of a node. Without `cluster`, its own time is taken for that of the cluster. */
export interface NodeClock extends SteadyClock {
  readonly cluster?: ClusterTime
}

/** The time against which a node checks the times of others. It follows a correction of the clocks at once. */
export const clusterNow = (clock: Pick<NodeClock, 'now' | 'cluster'>): number => clock.cluster?.now() ?? clock.now()

/** @see {@link ClusterTime.expiryNow} */
export const expiryNow = (clock: NodeClock): number => clock.cluster?.expiryNow() ?? steadyNow(clock)

/** @see {@link ClusterTime.agreedNow} */
export const agreedNow = (clock: NodeClock): number => clock.cluster?.agreedNow() ?? 0

/** @see {@link ClusterTime.stampNow} */
export const stampNow = (clock: NodeClock): number => clock.cluster?.stampNow() ?? steadyNow(clock)

/** @see {@link ClusterTime.stampMax} */
export const stampMax = (clock: NodeClock): number => clock.cluster?.stampMax() ?? Infinity

/** @see {@link ClusterTime.isKnown} */
export const isTimeKnown = (clock: NodeClock): boolean => clock.cluster?.isKnown() ?? true

/** A clock that shows {@link clusterNow}. */
export const clusterClock = (clock: NodeClock & TimedClock): TimedClock => ({
  now: () => clusterNow(clock),
  monotonic: () => clock.monotonic(),
  after: (ms, run) => clock.after(ms, run),
})

interface Reading {
  /** The offset from the monotonic clock of this host, so that it stays valid when this host's clock is set. */
  readonly offsetMs: number
  /** The same offset of this host's steady time. It grows while the host sleeps. */
  readonly ownOffsetMs: number
  /** Monotonic time. */
  readonly at: number
  /** The peer's clock may be ahead or behind by this much, because it is unknown when the peer answered. */
  readonly errorMs: number
}

interface PeerClock {
  readonly reading: Reading
  readonly now: () => number
  readonly steadyNow: () => number
}

export class ClusterTime {
  readonly #clock: SteadyClock
  readonly #steadyTimeOf: (clock: Clock) => () => number
  readonly #peers = new Map<string, PeerClock>()
  #selfId = ''
  #voters: readonly string[] = []

  /** @param steadyTimeOf - makes a peer's clock ignore brief jumps, as the peer does for its log stamps. */
  constructor(clock: SteadyClock, steadyTimeOf: (clock: Clock) => () => number = ({ now }) => now) {
    this.#clock = clock
    this.#steadyTimeOf = steadyTimeOf
  }

  setVoters(selfId: string, voters: readonly string[]): void {
    this.#selfId = selfId
    this.#voters = voters
  }

  /** @param isFirst - the peer may have restarted, so a different time is not a jump. */
  record(peerId: string, clockMs: number, isFirst: boolean, errorMs = 0): void {
    const monotonic = (): number => this.#clock.monotonic()
    const at = monotonic()
    const reading = { offsetMs: clockMs - at, ownOffsetMs: steadyNow(this.#clock) - at, at, errorMs }
    const known = isFirst ? undefined : this.#peers.get(peerId)
    if (known !== undefined) {
      Object.assign(known.reading, reading)
      // A jump is timed from the first look at it.
      known.steadyNow()
      return
    }
    const now = (): number => Math.round(monotonic() + reading.offsetMs)
    this.#peers.set(peerId, { reading, now, steadyNow: this.#steadyTimeOf({ now, monotonic }) })
  }

  /** Milliseconds by which a peer's clock is ahead of this host's; undefined if it is unknown. */
  offsetMs(peerId: string): number | undefined {
    const peer = this.#peers.get(peerId)
    return peer && peer.now() - this.#clock.now()
  }

  /** This host's time, unless the known clocks prove it wrong. */
  now(): number {
    const own = this.#clock.now()
    const [earliest, latest] = this.#median(own, 'now')
    if (own < earliest - errorMsMax) return earliest
    return own > latest + errorMsMax ? latest : own
  }

  /** A steady time that most clocks have reached. It is 0 while fewer than a majority are known. */
  agreedNow(): number {
    return this.#agreed((peer) => peer.steadyNow() - peer.reading.errorMs)
  }

  #agreed(timeOf: (peer: PeerClock) => number): number {
    const [own, since] = [steadyNow(this.#clock), this.#clock.monotonic() - readingAgeMsMax]
    return this.#reached(own, (peer) => (peer.reading.at < since ? Math.min(own, timeOf(peer)) : timeOf(peer)))
  }

  /** The time that this node gives to Raft for log stamps: its own, while that is near the best estimate of {@link agreedNow}. */
  stampNow(): number {
    const [own, agreed] = [steadyNow(this.#clock), this.#agreed((peer) => peer.steadyNow())]
    return Math.abs(own - agreed) <= errorMsMax ? own : agreed
  }

  /**
   * The latest time that a leader believes a follower. Followers have waited for a jump to last, so jumps count at once here.
   * After a pause of this host that none of its clocks has counted, all other clocks seem to have jumped.
   */
  stampMax(): number {
    return this.#reached(this.#clock.now(), (peer) => peer.now()) + errorMsMax
  }

  /**
   * Whether {@link agreedNow} is at most a minute behind, whatever the unknown clocks show. The monotonic clock stops while
   * the host sleeps, so older readings may be behind by that much. They are not moved forward, because one host would then
   * decide the time.
   */
  isKnown(): boolean {
    if (this.#voters.length === 0) return true
    const own = steadyNow(this.#clock)
    const ownOffsetMs = own - this.#clock.monotonic()
    const known = this.#times(own, (peer) => peer.steadyNow() + Math.max(0, ownOffsetMs - peer.reading.ownOffsetMs))
    return (known[this.#middle] ?? Infinity) - this.agreedNow() <= doubtMsMax
  }

  /**
   * The time by which values expire for a read. It is 0 while no other clock is known, so that log time alone decides.
   * @throws CipherlogError `ERR_UNAVAILABLE` if the known clocks contradict each other.
   */
  expiryNow(): number {
    const own = steadyNow(this.#clock)
    const [earliest, latest] = this.#median(own, 'steadyNow')
    if (earliest === -Infinity) return 0
    if (latest - earliest > doubtMsMax) {
      throw new CipherlogError(
        'ERR_UNAVAILABLE',
        'The clocks of the running replicas differ, so it is unknown which values have expired. Correct the wrong clock, or start the other replicas.',
      )
    }
    return Math.abs(own - earliest) <= errorMsMax ? own : earliest
  }

  /**
   * The bounds of the lower median, whatever the unknown clocks show. While too few clocks are known for that, the range of the
   * known ones, which contains the time if only one of them is wrong.
   */
  #median(own: number, kind: 'now' | 'steadyNow'): readonly [earliest: number, latest: number] {
    const voters = this.#voters
    if (voters.length === 0) return [own, own]
    const known = this.#times(own, (peer) => peer[kind]())
    const earliest = this.#earliestOf(known)
    if (earliest !== undefined) return [earliest, known[this.#middle]!]
    if (!voters.includes(this.#selfId)) known.push(own)
    return known.length < 2 ? [-Infinity, Infinity] : [Math.min(...known), Math.max(...known)]
  }

  /** The latest time that a majority of the voters is known to have reached, or 0. */
  #reached(own: number, timeOf: (peer: PeerClock) => number): number {
    const earliest = this.#voters.length === 0 ? own : this.#earliestOf(this.#times(own, timeOf))
    return Math.max(0, Math.floor(earliest ?? 0))
  }

  /** The lower median if all unknown clocks are behind. */
  #earliestOf(known: readonly number[]): number | undefined {
    return known[this.#middle - (this.#voters.length - known.length)]
  }

  get #middle(): number {
    return Math.floor((this.#voters.length - 1) / 2)
  }

  /** The times of the voters whose clocks are known, in ascending order. */
  #times(own: number, timeOf: (peer: PeerClock) => number): number[] {
    const known: number[] = []
    for (const id of this.#voters) {
      const peer = this.#peers.get(id)
      if (id === this.#selfId) known.push(own)
      else if (peer !== undefined) known.push(timeOf(peer))
    }
    return known.sort((a, b) => a - b)
  }
}
