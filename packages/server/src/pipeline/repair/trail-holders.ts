/** The nodes and the backup from which a trail's missing or damaged files can be fetched. */
import type { BodyJudge, TrailCopies, TrailSource, TrailStore } from '@cipherlog/storage'

export interface TrailHolders {
  /** Peer ids. */
  readonly peers: () => readonly string[]
  /** First leaf of a peer's trail, as the peer claims; undefined: it has none, or has not said so. */
  readonly trailFromOf: (peer: string) => number | undefined
  /** @param generation - the generation of an older trail; default: the current one. */
  readonly source: (peer: string, generation?: number) => TrailSource
  readonly judge?: BodyJudge | undefined
  /** The trail in each backup that the operator has named. */
  readonly seed?: ((generation?: number) => readonly TrailSource[] | undefined) | undefined
  /** Whether these peers are a quorum of each successor of the trail. */
  readonly isQuorum?: ((peers: readonly string[], generation?: number) => boolean) | undefined
  readonly claimRoom?: TrailCopies['claimRoom']
}

/** The holders of the root log's trail from before a restore. Peers do not announce where theirs begins. */
export function olderHolders(holders: TrailHolders, generation: number): TrailHolders {
  const { peers, source, judge, seed, isQuorum, claimRoom } = holders
  const ofGeneration = { source: (peer: string) => source(peer, generation), seed: () => seed?.(generation) }
  return {
    peers,
    trailFromOf: () => 0,
    judge,
    isQuorum: (some) => isQuorum?.(some, generation) === true,
    claimRoom,
    ...ofGeneration,
  }
}

/**
 * Every peer is asked, whatever it claims, because it may still have files from before its snapshot. Those that claim the leaf
 * come first, and take turns from tile to tile.
 */
export function copiesOf(holders: TrailHolders, leaf: number): TrailCopies {
  const { peers, trailFromOf, source, judge, seed, isQuorum, claimRoom } = holders
  const all = peers()
  const turn = Math.floor(leaf / 256) % Math.max(1, all.length)
  const lacks = (peer: string): number => Number((trailFromOf(peer) ?? Infinity) > leaf)
  const sorted = [...all.slice(turn), ...all.slice(0, turn)].sort((a, b) => lacks(a) - lacks(b))
  const peerOf = new Map(sorted.map((peer) => [source(peer), peer]))
  return {
    sources: [...peerOf.keys(), seed?.() ?? []].flat(),
    judge,
    // A node confirms an erasure only once a quorum of the group has overwritten the body, so no quorum shows it afterwards.
    isQuorum: (sources) => isQuorum?.(sources.flatMap((each) => peerOf.get(each) ?? [])) === true,
    marksTiles: true,
    claimRoom,
  }
}

/** 0 only if a trail is known to have every required body. Peers get this number as `trailFrom`. */
export const lackingLeavesOf = ({ trailFrom, marks }: TrailStore): number =>
  trailFrom + marks.openLeaves + marks.uncheckedLeaves
