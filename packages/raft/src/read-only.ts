/**
 * Linearizable reads without log entries (Raft §6.4), in batches. One round of heartbeats confirms leadership for every
 * read that arrived before the round began.
 *
 * Rounds are numbered, and heartbeats carry the number of the current round. So an answer proves that the peer accepted
 * the leader *after* that round began. At most one round is under way. Reads that arrive meanwhile wait for the next one,
 * so no answer to an older heartbeat serves a newer read.
 */
import type { PeerId } from './membership.ts'

/** The replica that requested a read, which may be this one, and its context. */
export interface ReadRequest {
  readonly from: PeerId
  readonly context: number
}

interface Round {
  readonly number: number
  readonly requests: readonly ReadRequest[]
  /** Commit index when the round began. It covers everything that was committed when its reads arrived. */
  readonly index: number
  readonly confirmedBy: Set<PeerId>
}

export interface ReadOnlyDump {
  readonly waiting: readonly ReadRequest[]
  readonly round: {
    readonly number: number
    readonly requests: readonly ReadRequest[]
    readonly index: number
    readonly confirmedBy: readonly PeerId[]
  } | null
  readonly lastNumber: number
}

export class ReadOnly {
  #waiting: ReadRequest[] = []
  #round: Round | undefined
  #lastNumber = 0

  /** Number of the current round; 0 if there is none. */
  get context(): number {
    return this.#round?.number ?? 0
  }

  /** A new number, greater than those of all earlier rounds. */
  nextNumber(): number {
    return ++this.#lastNumber
  }

  /** Whether no read waits. */
  get idle(): boolean {
    return this.#round === undefined && this.#waiting.length === 0
  }

  add(request: ReadRequest): void {
    this.#waiting.push(request)
  }

  /**
   * Begins a round for all waiting reads at commit index `index`. Returns false if there are none, or if a round is
   * under way.
   */
  begin(index: number): boolean {
    if (this.#round !== undefined || this.#waiting.length === 0) return false
    this.#round = { number: this.nextNumber(), requests: this.#waiting, index, confirmedBy: new Set() }
    this.#waiting = []
    return true
  }

  /** Records that `peer` answered a heartbeat with `context`. */
  confirm(peer: PeerId, context: number): void {
    if (this.#round !== undefined && context >= this.#round.number) this.#round.confirmedBy.add(peer)
  }

  /** Ends the round if `isQuorum` accepts the peers that confirmed it. */
  finish(isQuorum: (confirmed: ReadonlySet<PeerId>) => boolean): Pick<Round, 'requests' | 'index'> | undefined {
    const round = this.#round
    if (round === undefined || !isQuorum(round.confirmedBy)) return undefined
    this.#round = undefined
    return round
  }

  /** Drops all reads and returns them, because leadership is lost. */
  drain(): readonly ReadRequest[] {
    if (this.idle) return []
    const requests = [...(this.#round?.requests ?? []), ...this.#waiting]
    this.#round = undefined
    this.#waiting = []
    return requests
  }

  dump(): ReadOnlyDump {
    const round = this.#round
    return {
      waiting: [...this.#waiting],
      round: round === undefined ? null : { ...round, confirmedBy: [...round.confirmedBy] },
      lastNumber: this.#lastNumber,
    }
  }

  load({ waiting, round, lastNumber }: ReadOnlyDump): void {
    this.#waiting = [...waiting]
    this.#round = round === null ? undefined : { ...round, confirmedBy: new Set(round.confirmedBy) }
    this.#lastNumber = lastNumber
  }
}
