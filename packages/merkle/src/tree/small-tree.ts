/** The root and all inclusion proofs of a tree that fits into memory (RFC 9162 §2.1). */
import { nodeHash } from '../verify/hashing.ts'

/** @param leafHashes - at least one. @returns a proof for each leaf, with its own sibling first. */
export function smallTree(leafHashes: readonly Uint8Array[]): { root: Uint8Array; proofs: Uint8Array[][] } {
  const proofs = leafHashes.map((): Uint8Array[] => [])
  let level = leafHashes
  for (let height = 0; level.length > 1; height++) {
    for (let leaf = 0; leaf < proofs.length; leaf++) {
      const sibling = level[(leaf >> height) ^ 1]
      if (sibling !== undefined) proofs[leaf]!.push(sibling)
    }
    const above: Uint8Array[] = []
    // A last node without a sibling moves up unchanged.
    for (let i = 0; i < level.length; i += 2) {
      above.push(i + 1 < level.length ? nodeHash(level[i]!, level[i + 1]!) : level[i]!)
    }
    level = above
  }
  return { root: level[0]!, proofs }
}
