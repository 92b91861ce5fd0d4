import { useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, test } from 'vitest'
import {
  appliedOf,
  opaque,
  TestCluster,
  Writer,
} from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import {
  createReplicaDisk,
  rarely,
  startAlone,
  type ReplicaBench,
} from '../../../../packages/server/src/pipeline/replica.fixture.ts'
import type { MemoryReplicator } from '../../../../packages/server/src/pipeline/consensus/memory-replicator.fixture.ts'
import { countingDisk, MemoryRecords } from '../../../../packages/server/src/pipeline/trail-index/trail.fixture.ts'

useScheduler()

/** The bytes of trail and index that each call reads on a replica that has just started. */
async function bytesRead(otherPacks: number): Promise<Record<string, number>> {
  const cluster = await TestCluster.build(['r1'])
  const [log, records] = [{ entries: [], term: 0 }, new MemoryRecords()]
  const disk = { ...createReplicaDisk(), trail: countingDisk() }
  const trailIndex = records.openIndex()
  const first = await startAlone(cluster, log, disk, { ...rarely, trailIndex })
  const writer = new Writer(cluster)
  const propose = async (proposal: ReturnType<Writer['open']>, receipt = false) =>
    appliedOf(await first.replica.propose({ ...proposal, receipt })).leaf
  for (const event of [...cluster.setup, writer.open(), writer.bundle(writer.envelope())]) await propose(event)
  const older = await propose(writer.bundle(writer.put('a'), writer.append()))
  for (let i = 0; i < otherPacks * 256; i++) await propose(writer.bundle(writer.put(`b${i}`), writer.put(`c${i}`)))
  const newer = await propose(writer.bundle(writer.put('a'), writer.append()), true)
  await trailIndex.build(first.trail, () => Promise.reject(new Error('a bundle that was just applied is read again')))
  await first.stop()

  type Bench = ReplicaBench<MemoryReplicator>
  const query = { namespace: 'orders', key: opaque('key a', 33), max: 10, linearizable: true, bytesMax: 1e6 }
  const history = async ({ replica }: Bench, leaf: number): Promise<number[]> => {
    const found: number[] = []
    for (let before = { generation: 0, leaf, command: 0 }; ;) {
      const { values, next } = await replica.history({ ...query, before })
      found.push(...values.map((value) => value.leaf.leaf))
      if (next === undefined) return found
      before = next
    }
  }
  const calls = {
    history: async (bench: Bench) => expect(await history(bench, newer + 1)).toEqual([newer, older]),
    at: async (bench: Bench) => expect(await history(bench, newer)).toEqual([older]),
    async namespace({ replica }: Bench) {
      const range = replica.watch({ namespace: 'events', fromLeaf: 0, lastLeaf: newer }, new AbortController().signal)
      const found: number[] = []
      for await (const { leaf } of range) found.push(leaf)
      expect(found).toEqual([older, newer, newer + 1])
    },
  }
  const costs: Record<string, number> = {}
  for (const [name, call] of Object.entries(calls)) {
    const bench = await startAlone(cluster, log, disk, { ...rarely, trailIndex: records.openIndex() })
    disk.trail.bytesRead = records.bytesRead = 0
    await call(bench)
    costs[name] = disk.trail.bytesRead + records.bytesRead
    await bench.stop()
  }
  return costs
}

test('with ten times as many other commands, history, at and small-namespace reads cost at most twice as much', async () => {
  const [small, large] = [await bytesRead(2), await bytesRead(20)]
  for (const [call, bytes] of Object.entries(small)) {
    expect(bytes, call).toBeGreaterThan(0)
    expect(large[call], call).toBeLessThanOrEqual(2 * bytes)
  }
}, 120_000)
