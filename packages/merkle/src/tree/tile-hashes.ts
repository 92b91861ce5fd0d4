/**
 * Positions of the tree's nodes in tiles (https://c2sp.org/tlog-tiles).
 *
 * Tile level L holds the nodes of tree level 8·L, 256 in each tile. The levels between are computed from them.
 */
import { hashBytes } from '../verify/hashing.ts'
import { tileWidthMax } from '../verify/tile-path.ts'

/** Tree levels that one tile spans. */
export const tileHeight = 8

export interface TileSlot {
  readonly tileLevel: number
  readonly tileIndex: number
  /** Number of the hash in the tile, 0 to 255. */
  readonly slot: number
}

/** The position of node (`level`, `index`) in a tile; undefined if tiles do not hold its level. */
export function tileSlot(level: number, index: number): TileSlot | undefined {
  if (level % tileHeight !== 0) return undefined
  return { tileLevel: level / tileHeight, tileIndex: Math.floor(index / tileWidthMax), slot: index % tileWidthMax }
}

/** Number of hashes that a tile has in a tree of `treeSize` leaves: 0 (it does not exist) to 256 (it is full). */
export function tileWidth(tileLevel: number, tileIndex: number, treeSize: number): number {
  const nodes = Math.floor(treeSize / tileWidthMax ** tileLevel)
  return Math.max(0, Math.min(tileWidthMax, nodes - tileIndex * tileWidthMax))
}

/** Bytes of a tile with `width` hashes. */
export function tileBytes(width: number): number {
  return width * hashBytes
}
