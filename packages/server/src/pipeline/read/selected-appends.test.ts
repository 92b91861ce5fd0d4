import { encode } from '@cipherlog/core'
import { commandArguments } from '@cipherlog/format'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, onTestFinished, test, vi } from 'vitest'
import { appliedOf, opaque, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import { createReplicaDisk, rarely, startAlone } from '../replica.fixture.ts'
import { MemoryRecords } from '../trail-index/trail.fixture.ts'

useScheduler()

const partitionOf = (tenant: number): Uint8Array => opaque(`tenant ${tenant}`, 16)
const [common, rare] = [opaque('common tag', 16), opaque('rare tag', 16)]

test("a tenant's page costs at most twice as many leaves in a log ten times as long", async () => {
  const cluster = await TestCluster.build(['r1'], 'all', 5)
  const trailIndex = new MemoryRecords().openIndex()
  const options = { ...rarely, trailIndex }
  const bench = await startAlone(cluster, { entries: [], term: 0 }, createReplicaDisk(), options)
  onTestFinished(() => bench.stop())
  const writer = new Writer(cluster)
  for (const event of [...cluster.setup, writer.open(), writer.bundle(writer.envelope())]) {
    await bench.replica.propose({ ...event, receipt: false })
  }
  /** The leaves of tenant 0, the newest first. Only the oldest has the rare tag. */
  const own: number[] = []
  let count = 0
  async function leavesOpenedAt(size: number): Promise<number[]> {
    for (; count < size; count++) {
      const args = encode(commandArguments, { tags: count === 0 ? [common, rare] : [common] })
      const bundle = writer.bundle(writer.append({ key: partitionOf(count % 20), args }))
      const { leaf } = appliedOf(await bench.replica.propose({ ...bundle, receipt: false }))
      if (count % 20 === 0) own.unshift(leaf)
    }
    await trailIndex.build(bench.trail)
    const opened: number[] = []
    for (const [tags, expected] of [
      [[], own.slice(0, 5)],
      [[common, rare], own.slice(-1)],
    ] as const) {
      const selection = { partition: partitionOf(0), tags }
      const query = { fromLeaf: 1e9, lastLeaf: 0, namespace: 'events', selection, appendLimit: 5 }
      const read = async (): Promise<number[]> => {
        const found: number[] = []
        for await (const { leaf } of bench.replica.watch(query, new AbortController().signal)) found.push(leaf)
        return found
      }
      // The first search indexes the leaves of the last pack, which is not full.
      await read()
      const reads = vi.spyOn(bench.trail, 'readEntry')
      const leaves = await read()
      expect(leaves).toEqual(expected)
      opened.push(reads.mock.calls.length)
      reads.mockRestore()
    }
    return opened
  }
  const [short, long] = [await leavesOpenedAt(120), await leavesOpenedAt(1200)]
  for (const [i, opened] of long.entries()) {
    expect(short[i]).toBeGreaterThan(0)
    expect(opened).toBeLessThanOrEqual(2 * short[i]!)
  }
})
