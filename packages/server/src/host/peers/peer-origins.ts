/**
 * Where the connections of peers come from. It shows a replica that runs twice, as after its machine was cloned, and one that
 * runs although its address does not answer, as after a move.
 *
 * Invariant: it affects only findings. The address that a peer names is a claim.
 */
import type { Clock } from '@cipherlog/core'
import type { Problem } from '../../problem.ts'

/**
 * Two processes with the same keys displace each other's connection many times a second. A single replica dials again only after
 * seconds of silence.
 */
const [displacementsMin, windowMs] = [8, 10_000]
/** A replica sends a ping every second. */
const aliveMsMax = 2_500

/** One connection. */
export interface Origin {
  readonly host: string
  /** The address at which the peer says that it listens. */
  peers?: string | undefined
  /** On the monotonic clock. */
  heardAt: number
}

export class PeerOrigins {
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #open = new Map<string, Origin>()
  /** The newest connections of each peer that another one has displaced. */
  readonly #displaced = new Map<string, { readonly origin: Origin; readonly at: number }[]>()

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  opened(peerId: string, origin: Origin): void {
    const before = this.#open.get(peerId)
    this.#open.set(peerId, origin)
    if (before === undefined) return
    const displaced = [...(this.#displaced.get(peerId) ?? []), { origin: before, at: this.#clock.monotonic() }]
    this.#displaced.set(peerId, displaced.slice(-displacementsMin))
  }

  closed(peerId: string, origin: Origin): void {
    if (this.#open.get(peerId) === origin) this.#open.delete(peerId)
  }

  /** Describes where a peer runs. Undefined unless it has just sent something. */
  of(peerId: string): string | undefined {
    const origin = this.#open.get(peerId)
    return origin !== undefined && this.#clock.monotonic() - origin.heardAt <= aliveMsMax ? describe(origin) : undefined
  }

  problems(): readonly Problem[] {
    const since = this.#clock.monotonic() - windowMs
    return [...this.#displaced].flatMap(([peerId, displaced]): Problem[] => {
      if (displaced.length < displacementsMin || displaced[0]!.at < since) return []
      // A connection may be displaced before its peer has named an address.
      const origins = displaced
        .map(({ origin }) => origin)
        .filter(
          ({ host, peers }, _, all) => peers !== undefined || all.every((each) => each.host !== host || !each.peers),
        )
      const places = [...new Set(origins.map(describe))].sort()
      return [
        {
          code: 'node-cloned',
          severity: 'critical',
          subject: `replica ${peerId}`,
          says: `replica ${peerId} runs twice, ${places.length === 1 ? 'both times ' : ''}${places.join(' and ')}`,
          action: 'stop the copy, and delete its keys and data; to get a further replica, run cipherlog cluster add',
        },
      ]
    })
  }
}

const describe = ({ host, peers }: Origin): string =>
  `on ${host}${peers === undefined ? '' : ` (peer address ${peers})`}`
