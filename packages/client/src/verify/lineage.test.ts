import { type SuccessorStart } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { GroupLineage, predecessorsOf, type Lineage, type LogStart } from './lineage.ts'
import { generationsOf } from './positions.ts'

const end = (treeSize: number) => ({ treeSize, rootHash: new Uint8Array(32) })

/** The root log after restores at these sizes. */
function rootAfter(...sizes: readonly number[]): Lineage {
  const groupStarts = sizes.map((size, i): LogStart => ({
    start: { generation: i + 1, startedAt: i, end: end(size) },
  }))
  return {
    generation: sizes.length,
    origin: `root/${sizes.length}`,
    groupStarts,
    originOf: (generation) => `root/${generation}`,
    endOf: (generation) => groupStarts[generation],
  }
}

function startOf(generation: number, predecessors: SuccessorStart['predecessors']): SuccessorStart {
  const ids = {
    cluster: new Uint8Array(32),
    group: new Uint8Array(16),
    registryHead: { number: 0, digest: new Uint8Array(32) },
  }
  return {
    version: 2 as const,
    ...ids,
    generation,
    height: 1,
    from: new Uint8Array(0),
    order: 0,
    predecessors,
    startedAt: 9,
  }
}

test('a group that began before a restore succeeds the root log as it was then', () => {
  const root = rootAfter(20, 30)
  const first = new GroupLineage([root], 'first/2', startOf(2, [{ origin: 'root/1', end: end(12) }]))
  expect(generationsOf(first)).toEqual([0, 1, 2])
  expect([0, 1, 2].map((generation) => first.originOf(generation))).toEqual(['root/0', 'root/1', 'first/2'])
  expect([0, 1, 2].map((generation) => first.endOf(generation)?.start.end.treeSize)).toEqual([20, 12, undefined])
  expect([0, 1, 2].map((generation) => predecessorsOf(first, generation))).toEqual([[], [0], [1]])
  const next = new GroupLineage([first], 'next/5', startOf(5, [{ origin: 'first/2', end: end(40) }]))
  expect(generationsOf(next)).toEqual([0, 1, 2, 5])
  expect(next.endOf(2)!.start.end.treeSize).toBe(40)
})

test('a group of a cluster that was not restored succeeds the newest root log', () => {
  const group = new GroupLineage([rootAfter()], 'first/1', startOf(1, [{ origin: 'root/0', end: end(12) }]))
  expect(generationsOf(group)).toEqual([0, 1])
  expect(group.endOf(0)!.start.end.treeSize).toBe(12)
})
