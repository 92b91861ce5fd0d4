import { expect, test } from 'vitest'
import { leafHash, verifyInclusion } from '../verify/index.ts'
import { CompactRange } from './compact-range.ts'
import { smallTree } from './small-tree.ts'

test('a small tree has the root of a compact range, and a valid proof for each leaf', () => {
  const hashes = Array.from({ length: 70 }, (_, i) => leafHash(Uint8Array.of(i)))
  const range = new CompactRange()
  for (const [last, hash] of hashes.entries()) {
    range.append(hash)
    const treeSize = last + 1
    const { root, proofs } = smallTree(hashes.slice(0, treeSize))
    expect([root, proofs.length]).toEqual([range.root(), treeSize])
    for (const [leafIndex, proof] of proofs.entries()) {
      verifyInclusion({ leafIndex, treeSize, leafHash: hashes[leafIndex]!, proof, rootHash: root })
    }
  }
})
