/**
 * Computes each root a second time before it is signed. merkletreejs computes the root of the leaves since the last
 * multiple of 256, which must equal that of the compact range. Every completed tile is checked in the same way.
 */
import { equalBytes, invariant, toHex } from '@cipherlog/core'
import type { ClosedBatch } from '@cipherlog/machine'
import { batchRoot, crossCheckTile } from '@cipherlog/merkle/batch'

/** @throws InvariantViolation if the two trees differ: this size must not be signed. */
export function crossCheckTree({
  size,
  tail,
  tailRoot,
  completedTiles,
}: Pick<ClosedBatch, 'size' | 'tail' | 'tailRoot' | 'completedTiles'>): void {
  invariant(tail.length === size % 256, 'The tail does not reach from the last full tile to the end.', { size })
  if (tail.length > 0) {
    const twin = batchRoot(tail)
    invariant(tailRoot !== undefined && equalBytes(twin, tailRoot), 'Two computations of the tree differ.', {
      size,
      twin: toHex(twin),
    })
  }
  for (const { leafHashes, hash } of completedTiles) {
    invariant(equalBytes(crossCheckTile(leafHashes), hash), 'Two computations of a tile differ.', { size })
  }
}
