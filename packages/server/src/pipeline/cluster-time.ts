/**
 * The time of the cluster: the lower median of the voters' clocks (docs/internals/wall-clocks.md). Log time stands still while
 * nobody writes, so a read needs a clock to see that a value or a grant has expired. That must not be the clock of one host.
 *
 * Invariant: a minority of wrong or lying clocks cannot move the time further than {@link errorMsMax} outside the correct ones.
 */
import { CipherlogError, type Clock } from '@cipherlog/core'
import { steadyNow, type SteadyClock } from './steady-clock.ts'

/** This host's clock is used while it is so near the median, because readings of other clocks are less exact. */
const errorMsMax = 2_000
/** If the clocks that are still unknown could move the median by more, no read is answered. Clients refuse such clocks too. */
const doubtMsMax = 60_000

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

interface PeerClock {
  /** The offset from the monotonic clock of this host, so that it stays valid when this host's clock is set. */
  readonly reading: { offsetMs: number }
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
  record(peerId: string, clockMs: number, isFirst: boolean): void {
    const monotonic = (): number => this.#clock.monotonic()
    const offsetMs = clockMs - monotonic()
    const known = isFirst ? undefined : this.#peers.get(peerId)
    if (known !== undefined) {
      known.reading.offsetMs = offsetMs
      // A jump is timed from the first look at it.
      known.steadyNow()
      return
    }
    const reading = { offsetMs }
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

  /** A steady time that most clocks have reached. It is 0 while no other clock is known. */
  agreedNow(): number {
    return Math.max(0, Math.floor(this.#median(steadyNow(this.#clock), 'steadyNow')[0]))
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
    const known: number[] = []
    for (const id of voters) {
      const time = id === this.#selfId ? own : this.#peers.get(id)?.[kind]()
      if (time !== undefined) known.push(time)
    }
    known.sort((a, b) => a - b)
    const middle = Math.floor((voters.length - 1) / 2)
    const earliest = known[middle - (voters.length - known.length)]
    if (earliest !== undefined) return [earliest, known[middle]!]
    if (!voters.includes(this.#selfId)) known.push(own)
    return known.length < 2 ? [-Infinity, Infinity] : [Math.min(...known), Math.max(...known)]
  }
}
