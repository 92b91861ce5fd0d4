import { sha256 } from '@cipherlog/crypto/hash'
import { utf8 } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { LeafTree } from '../../../../packages/machine/src/state/leaf-tree.ts'

/** Snapshots each 1,000 leaves, or after 10,240,000 bytes. */
const limits = (rulesVersion: number) => ({ snapshotEveryLeaves: 1_000, rulesVersion })

/** Batches of two leaves, of which the first has `bytes`; the sizes at which a snapshot was due. */
function grow(tree: LeafTree, batches: number, bytes: number, rules = 3): number[] {
  const due: number[] = []
  for (let i = 0; i < batches; i++) {
    for (const length of [bytes, 0]) {
      const record = sha256(utf8(`${tree.size}`))
      const [signed, trailBody] = [new Uint8Array(length / 4), new Uint8Array((length * 3) / 4)]
      tree.append(3, { record, signed, trailBody, digest: record, verdicts: [] })
    }
    if (tree.endBatch(limits(rules)).snapshotDue) due.push(tree.size)
  }
  return due
}

test('a snapshot is due after many bytes in few leaves, even at the start of a tile', () => {
  expect(grow(new LeafTree(), 600, 20_000)).toEqual([1_000])
  // Above the limit after 206 leaves, and 206 leaves after each snapshot.
  expect(grow(new LeafTree(), 450, 100_000)).toEqual([258, 514, 770])
  // After 412.
  expect(grow(new LeafTree(), 450, 50_000)).toEqual([514])
  expect(grow(new LeafTree(), 140, 2_000_000)).toEqual([258])
})

test('before rules 3 only the leaf count makes a snapshot due, and bytes count from the switch to rules 3 on', () => {
  expect(grow(new LeafTree(), 520, 100_000, 2)).toEqual([1_000])
  const tree = new LeafTree()
  expect(grow(tree, 100, 100_000, 2)).toEqual([])
  expect(grow(tree, 200, 100_000)).toEqual([514])
})

test('a reloaded tree continues like the original, and remembers whether a snapshot was due', () => {
  for (const rules of [2, 3]) {
    for (const stop of [1, 128, 129, 130, 256]) {
      const steady = new LeafTree()
      const due = grow(steady, stop, 100_000, rules)
      const again = new LeafTree(structuredClone(steady.stored(limits(rules))))
      expect(again.wasSnapshotDue(again.size - 2, limits(rules))).toBe(due.at(-1) === again.size)
      expect(grow(again, 200, 100_000)).toEqual(grow(steady, 200, 100_000))
      expect(again.ends()).toEqual(steady.ends())
    }
  }
})
