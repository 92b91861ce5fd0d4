/**
 * Finds out why a replica does not answer: it is down, or the network between the two is partitioned. Every replica
 * tells the others which replicas it reaches. If one of them reaches the silent replica, only the link between the two
 * has failed.
 *
 * Invariant: what a peer says about others affects only findings.
 */
import { fromHex, toHex, type Clock } from '@cipherlog/core'
import { reachedPeersMax, type PeerHeader } from '@cipherlog/format/peer-frame'
import { otherMembers } from '../../pipeline/membership/members.ts'
import { replicaName, subjectOfTwo, type Problem } from '../../problem.ts'
import type { Configuration } from '../../replicator.ts'

const tellEveryMs = 5_000
/** A peer's claim is ignored after this time. */
const claimMsMax = 3 * tellEveryMs

type ReachHeader = Extract<PeerHeader, { readonly type: 'reaches' }>

export interface PeerReachOptions {
  readonly selfId: string
  readonly clock: Pick<Clock, 'monotonic'>
  readonly configuration: () => Configuration
  /** Base URL of a replica's API; empty if unknown. */
  readonly apiOf: (peerId: string) => string
  readonly connected: (peerId: string) => boolean
  /** Where a replica runs, if it is sending to this one. */
  readonly originOf: (peerId: string) => string | undefined
  readonly send: (to: string, header: ReachHeader) => void
}

export class PeerReach {
  readonly #options: PeerReachOptions
  readonly #claims = new Map<string, { readonly reached: ReadonlySet<string>; readonly at: number }>()
  #toldAt = -Infinity
  /** The replicas that the last message listed as reachable. */
  #told = ''

  constructor(options: PeerReachOptions) {
    this.#options = options
  }

  /** Call this often. */
  tick(): void {
    const { clock, connected, send } = this.#options
    const now = clock.monotonic()
    const reached = this.#others().filter(connected)
    // A change is sent at once. Otherwise others would blame the link to a replica that is down.
    if (now - this.#toldAt < tellEveryMs && reached.join() === this.#told) return
    this.#toldAt = now
    this.#told = reached.join()
    const peers = reached.slice(0, reachedPeersMax).map(fromHex)
    for (const peerId of reached) send(peerId, { type: 'reaches', peers })
  }

  receive(from: string, { peers }: ReachHeader): void {
    this.#claims.set(from, { reached: new Set(peers.map(toHex)), at: this.#options.clock.monotonic() })
  }

  problems(): readonly Problem[] {
    const { selfId, apiOf, connected, originOf, clock } = this.#options
    const others = this.#others()
    const silent = others.filter((peerId) => !connected(peerId))
    if (silent.length === 0) return []
    if (silent.length === others.length && others.length > 1) {
      const says = 'this replica reaches none of the others'
      const action = 'repair its network, or start the others'
      return [{ code: 'isolated', severity: 'critical', subject: `replica ${selfId}`, says, action }]
    }
    const claims = others
      .filter(connected)
      .flatMap((peerId) => this.#claims.get(peerId) ?? [])
      .filter(({ at }) => clock.monotonic() - at <= claimMsMax)
    return silent.map((peerId): Problem => {
      const name = replicaName(peerId, apiOf(peerId))
      if (claims.some(({ reached }) => reached.has(peerId))) {
        return {
          code: 'link-cut',
          severity: 'warning',
          subject: subjectOfTwo(selfId, peerId),
          says: `this replica cannot reach ${name}, which others reach`,
          action: 'check the network and firewalls between the two, and the address of that replica in node.toml',
        }
      }
      const origin = originOf(peerId)
      if (origin !== undefined) {
        return {
          code: 'node-moved',
          severity: 'warning',
          subject: `replica ${peerId}`,
          says: `${name} runs ${origin}, but does not answer at the address that this replica has for it`,
          action:
            'if it has moved, put its new addresses into [[peers]] of every other node.toml, and reload; otherwise open its peer port',
        }
      }
      return {
        code: 'node-down',
        severity: 'warning',
        subject: `replica ${peerId}`,
        says: `${name} does not answer`,
        action: 'start it; if its disk is lost, run cipherlog cluster replace',
      }
    })
  }

  #others(): readonly string[] {
    return otherMembers(this.#options.configuration(), this.#options.selfId)
  }
}
