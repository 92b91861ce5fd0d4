/** The nodes and the backup from which a trail's missing or damaged files can be fetched. */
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
  /** The trail in the backup that the operator has named, if it may be used now. */
  readonly seed?: (() => TrailSource | undefined) | undefined
}

/**
 * Every peer is asked, whatever it claims, because it may still have files from before its snapshot. Those that claim the leaf
 * come first, and take turns from tile to tile.
 */
export function copiesOf({ peers, trailFromOf, source, erased, seed }: TrailHolders, leaf: number): TrailCopies {
  const all = peers()
  const turn = Math.floor(leaf / 256) % Math.max(1, all.length)
  const lacks = (peer: string): number => Number((trailFromOf(peer) ?? Infinity) > leaf)
  const sorted = [...all.slice(turn), ...all.slice(0, turn)].sort((a, b) => lacks(a) - lacks(b))
  return { sources: [...sorted.map((peer) => source(peer)), seed?.() ?? []].flat(), erased }
}
