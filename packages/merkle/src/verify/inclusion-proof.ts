/**
 * Inclusion proofs (RFC 9162 §2.1.3.2): a leaf hash is at an index of the tree with a given size and root.
 *
 * The root does not fix the size: many proofs also hold for size + 1. Take size and root from one signed checkpoint
 * (`openCheckpoint`), and never from the party that sends the proof.
 */
import { equalBytes, toHex, VerificationError } from '@cipherlog/core'
import { isCount } from './decimal.ts'
import { hashBytes, nodeHash } from './hashing.ts'

export interface InclusionProof {
  /** Index of the leaf, from 0. */
  readonly leafIndex: number
  /** Number of leaves of the tree, from a checkpoint. */
  readonly treeSize: number
  /** 32 bytes. */
  readonly leafHash: Uint8Array
  /** The siblings on the path to the root, the leaf's own first; 32 bytes each. */
  readonly proof: readonly Uint8Array[]
}

/** One step on the path from a leaf to the root. */
export interface InclusionStep {
  readonly sibling: Uint8Array
  /** Whether the sibling is to the left of the node below. */
  readonly siblingIsLeft: boolean
  /** Hash of both. */
  readonly parent: Uint8Array
}

/**
 * The root that follows from a proof. Index and size determine the number of hashes (RFC 9162 §2.1.3.1), so it is
 * checked before anything is hashed.
 * @param onStep - called for each step, so that a caller can display the path.
 * @returns 32 bytes, to be compared with a checkpoint's root of the same `treeSize`.
 * @throws {@link VerificationError} `ERR_VERIFY_INCLUSION` if the index is outside the tree, the number of hashes is
 *   wrong, or a hash is not 32 bytes.
 */
export function rootFromInclusionProof(
  { leafIndex, treeSize, leafHash, proof }: InclusionProof,
  onStep: (step: InclusionStep) => void = () => {},
): Uint8Array {
  if (!isCount(leafIndex) || !isCount(treeSize) || leafIndex >= treeSize) {
    throw refused(`There is no leaf ${leafIndex} in a tree of size ${treeSize}`, { leafIndex, treeSize })
  }
  const expected = inclusionProofLength(leafIndex, treeSize)
  if (proof.length !== expected) {
    throw refused(`Leaf ${leafIndex} of ${treeSize} takes ${expected} hashes, the proof has ${proof.length}`, {
      leafIndex,
      treeSize,
    })
  }
  if (leafHash.length !== hashBytes || proof.some((hash) => hash.length !== hashBytes)) {
    throw refused('A hash of the proof is not 32 bytes', { leafIndex, treeSize })
  }
  // RFC 9162 calls these fn and sn. They are halved and not shifted, because sizes may exceed 32 bits.
  let index = leafIndex
  let last = treeSize - 1
  let root = leafHash
  for (const sibling of proof) {
    const siblingIsLeft = index % 2 === 1 || index === last
    root = siblingIsLeft ? nodeHash(sibling, root) : nodeHash(root, sibling)
    onStep({ sibling, siblingIsLeft, parent: root })
    if (siblingIsLeft) {
      while (index % 2 === 0 && index !== 0) {
        index /= 2
        last = Math.floor(last / 2)
      }
    }
    index = Math.floor(index / 2)
    last = Math.floor(last / 2)
  }
  return root.slice()
}

/**
 * Checks that the leaf hash is at its index in the tree with this size and root.
 * @throws {@link VerificationError} `ERR_VERIFY_INCLUSION` if it does not; `details` names the leaf and the root.
 */
export function verifyInclusion(claim: InclusionProof & { readonly rootHash: Uint8Array }): void {
  const root = rootFromInclusionProof(claim)
  if (!equalBytes(root, claim.rootHash)) {
    throw refused(`The proof for leaf ${claim.leafIndex} does not lead to the checkpoint's root`, {
      leafIndex: claim.leafIndex,
      treeSize: claim.treeSize,
      rootHash: toHex(claim.rootHash),
      computedRoot: toHex(root),
    })
  }
}

/**
 * Number of siblings from a leaf to the root: one for each level, except where its subtree is the unpaired right edge.
 */
function inclusionProofLength(leafIndex: number, treeSize: number): number {
  let length = 0
  for (
    let index = leafIndex, last = treeSize - 1;
    last > 0;
    index = Math.floor(index / 2), last = Math.floor(last / 2)
  ) {
    if (index !== last || index % 2 === 1) length++
  }
  return length
}

function refused(what: string, details: Record<string, unknown>): VerificationError {
  return new VerificationError('ERR_VERIFY_INCLUSION', `${what}; ask for the proof again, from another replica too.`, {
    details,
  })
}
