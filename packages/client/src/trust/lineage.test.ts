import { expect, test } from 'vitest'
import { GroupLineage, RootLineage, type GroupOfLineage, type Lineage, type RootGenerations } from './lineage.ts'

const end = (treeSize: number) => ({ treeSize, rootHash: new Uint8Array(32) })

/** The root log after restores at these sizes. */
function rootAfter(...sizes: readonly number[]): RootGenerations {
  const groupStarts = sizes.map((size, i) => ({ start: { generation: i + 1, startedAt: i, end: end(size) } }))
  return { groupStarts, originOf: (generation) => `root/${generation}`, endOf: (generation) => groupStarts[generation] }
}

const generationOf = (origin: string): number => Number(origin.split('/')[1])

/** @param sizes - the sizes of its predecessors, by origin. */
function group(origin: string, sizes: Readonly<Record<string, number>>): GroupOfLineage {
  const generation = generationOf(origin)
  const predecessors = Object.entries(sizes).map(([each, size]) => ({ origin: each, end: end(size) }))
  const before = Object.keys(sizes)
    .map(generationOf)
    .sort((a, b) => a - b)
  return { generation, origin, before, start: async () => ({ generation, startedAt: 9, predecessors }) }
}

const sizesOf = (lineage: Lineage) =>
  Promise.all(lineage.generations.map(async (generation) => (await lineage.endOf(generation))?.treeSize))

test('a group that began before a restore descends from the root log generation of that time', async () => {
  const root = new RootLineage(rootAfter(20, 30), 1)
  const first = new GroupLineage(root, [group('first/2', { 'root/1': 12 })])
  expect(first.generations).toEqual([0, 1, 2])
  expect([0, 1, 2].map((generation) => first.originOf(generation))).toEqual(['root/0', 'root/1', 'first/2'])
  expect(await sizesOf(first)).toEqual([20, 12, undefined])
  expect([0, 1, 2].map((generation) => first.before(generation))).toEqual([[], [0], [1]])
  const next = new GroupLineage(root, [group('next/5', { 'first/2': 40 }), group('first/2', { 'root/1': 12 })])
  expect(next.generations).toEqual([0, 1, 2, 5])
  expect(await sizesOf(next)).toEqual([20, 12, 40, undefined])
})

test('a group of a cluster that was not restored succeeds the newest root log', async () => {
  const first = new GroupLineage(new RootLineage(rootAfter(), 0), [group('first/1', { 'root/0': 12 })])
  expect(first.generations).toEqual([0, 1])
  expect(await sizesOf(first)).toEqual([12, undefined])
})

test('each of two merged groups ends at the size that their successor records', async () => {
  const merged = new GroupLineage(new RootLineage(rootAfter(), 0), [
    group('first/1', { 'root/0': 12 }),
    group('right/2', { 'first/1': 7 }),
    group('left/3', { 'first/1': 7 }),
    group('both/4', { 'left/3': 30, 'right/2': 20 }),
  ])
  expect(await sizesOf(merged)).toEqual([12, 7, 20, 30, undefined])
})
