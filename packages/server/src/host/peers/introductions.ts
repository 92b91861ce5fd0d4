/**
 * Knows listed replicas that joined the group at an entry which this replica has not received yet. Raft lets a server
 * accept requests of a leader that its own configuration does not list (§4.2). Otherwise a replica that was away while
 * others joined would refuse them, and would never receive the entries that add them.
 *
 * Invariants:
 * - A replica counts as a member only if k operators have signed its TLS key.
 * - It counts as one only until this replica's log is as long as the other's was. Then this replica's own configuration
 *   decides.
 */
import { equalBytes, toHex, type Logger } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import { openListing, type Registry } from '@cipherlog/registry'
import { parseAddress } from '../config/config.ts'
import type { Introduction } from './peer-link.ts'
import type { TransportMember } from './peers.ts'

export interface IntroductionsOptions {
  readonly registry: () => Registry
  readonly commitIndex: () => number
  readonly logger: Logger
}

export class Introductions {
  readonly #options: IntroductionsOptions
  readonly #ahead = new Map<string, TransportMember & { readonly commitIndex: number }>()

  constructor(options: IntroductionsOptions) {
    this.#options = options
  }

  /**
   * @param tlsKey - the key that the replica has shown.
   * @returns whether it counts as a member.
   * @throws CipherlogError `ERR_REGISTRY_*` if its listing is invalid, `ERR_CONFIG_*` if its address is.
   */
  introduce(peerId: string, tlsKey: Uint8Array, { generation, commitIndex, listing, peers }: Introduction): boolean {
    // A replica from before a restore. Listings of that time may have higher numbers than current ones.
    if (generation < this.#options.registry().generation) return false
    if (commitIndex <= this.#options.commitIndex() || !this.#isListed(peerId, tlsKey, listing)) return false
    const address = peers === undefined ? undefined : parseAddress(peers)
    if (!this.#ahead.has(peerId)) {
      this.#options.logger.info(
        { peer: peerId, commitIndex },
        'accepted a listed replica whose log is ahead of this one',
      )
    }
    this.#ahead.set(peerId, { peerId, tlsKey, address, commitIndex })
    return true
  }

  /** Listed replicas whose logs reach further than this one's. */
  members(): readonly TransportMember[] {
    return [...this.#ahead.values()]
  }

  /** Forgets the replicas that this one has caught up with. @returns whether there were any. */
  forget(): boolean {
    const before = this.#ahead.size
    for (const [peerId, { commitIndex }] of this.#ahead) {
      if (commitIndex <= this.#options.commitIndex()) this.#ahead.delete(peerId)
    }
    return this.#ahead.size < before
  }

  #isListed(peerId: string, tlsKey: Uint8Array, listing: Uint8Array | undefined): boolean {
    const registry = this.#options.registry()
    // A replica that is missing from a newer set may take part until it is removed.
    const known = registry.presentCosignerSets.slice(-2)
    if (known.some(({ set }) => lists(set, peerId, tlsKey))) return true
    if (listing === undefined) return false
    const { eventNumber, set } = openListing(listing, registry)
    return eventNumber > known.at(-1)!.eventNumber && lists(set, peerId, tlsKey)
  }
}

const lists = ({ members }: CosignerSet, peerId: string, tlsKey: Uint8Array): boolean =>
  members.some((member) => toHex(member.peerId) === peerId && equalBytes(member.tlsKey, tlsKey))
