/** The nodes and the backup from which a trail's missing or damaged files can be fetched. */
import { toHex } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import type { ErasedCommands, TrailCopies, TrailSource } from '@cipherlog/storage'

export interface TrailHolders {
  /** Peer ids. */
  readonly peers: () => readonly string[]
  /** First leaf of a peer's trail, as the peer claims; undefined: it has none, or has not said so. */
  readonly trailFromOf: (peer: string) => number | undefined
  /** @param generation - the generation of an older trail; default: the current one. */
  readonly source: (peer: string, generation?: number) => TrailSource
  /** The bodies that a backfill leaves out. */
  readonly erased?: ErasedCommands | undefined
  /** The trail in each backup that the operator has named, if they may be used now. */
  readonly seed?: ((generation?: number) => readonly TrailSource[] | undefined) | undefined
  /** The groups that can erase bodies in this trail, and have no ledger on this node that would say so. */
  readonly erasersElsewhere?: (() => readonly GroupEntry[]) | undefined
  readonly claimRoom?: TrailCopies['claimRoom']
}

/** The holders of the root log's trail from before a restore. Peers do not announce where theirs begins. */
export function olderHolders(holders: TrailHolders, generation: number): TrailHolders {
  const { peers, source, erased, seed, erasersElsewhere, claimRoom } = holders
  const ofGeneration = { source: (peer: string) => source(peer, generation), seed: () => seed?.(generation) }
  return { peers, trailFromOf: () => 0, erased, erasersElsewhere, claimRoom, ...ofGeneration }
}

/**
 * Every peer is asked, whatever it claims, because it may still have files from before its snapshot. Those that claim the leaf
 * come first, and take turns from tile to tile.
 */
export function copiesOf(holders: TrailHolders, leaf: number): TrailCopies {
  const { peers, trailFromOf, source, erased, seed, erasersElsewhere, claimRoom } = holders
  const all = peers()
  const turn = Math.floor(leaf / 256) % Math.max(1, all.length)
  const lacks = (peer: string): number => Number((trailFromOf(peer) ?? Infinity) > leaf)
  const sorted = [...all.slice(turn), ...all.slice(0, turn)].sort((a, b) => lacks(a) - lacks(b))
  const peerOf = new Map(sorted.map((peer) => [source(peer), peer]))
  const erasers = erasersElsewhere?.() ?? []
  // A node confirms an erasure only once a quorum of the group has overwritten the body, and so shows zeros.
  const isEnough = (answered: readonly TrailSource[]): boolean => {
    const named = answered.map((each) => peerOf.get(each))
    return erasers.every(
      ({ members: { members, quorum } }) =>
        members.filter(({ peerId }) => named.includes(toHex(peerId))).length >= quorum,
    )
  }
  const sources = [...peerOf.keys(), seed?.() ?? []].flat()
  return { sources, erased, claimRoom, isEnough: erasers.length > 0 ? isEnough : undefined }
}
