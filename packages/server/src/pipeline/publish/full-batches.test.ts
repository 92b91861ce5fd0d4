import { batchLeavesMax } from '@cipherlog/registry'
import { patienceMs } from '@cipherlog/testkit/eventually'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { MemoryLog, MemoryReplicator } from '../consensus/memory-replicator.fixture.ts'
import { TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import { createReplicaDisk, startAlone, type ReplicaBench, type ReplicaDisk } from '../replica.fixture.ts'
import type { ReplicaOptions } from '../replica.ts'

useScheduler()

describe('a batch that closes because it is full', () => {
  let cluster: TestCluster
  let log: MemoryLog
  let disk: ReplicaDisk
  let bench: ReplicaBench<MemoryReplicator>
  let writer: Writer
  /** The sizes that were signed, and the number of writes of the state, after the set-up. */
  let signed: number[]
  let stateWrites: number

  /** No idle marks, and timers of half a second only if `ticks` is set. */
  const withoutMarks = (ticks: boolean): Partial<ReplicaOptions> => ({
    idleMarkMs: 1_000_000,
    clock: { ...clock, after: (ms, run) => clock.after(ms === 500 && !ticks ? 1_000_000 : ms, run) },
  })

  async function start(ticks = false): Promise<void> {
    bench = await startAlone(cluster, log, disk, withoutMarks(ticks))
    for (const proposal of [...cluster.setup, writer.open(), writer.bundle(writer.envelope())]) {
      await bench.replica.propose({ ...proposal, receipt: false })
    }
    await bench.replica.receipt(bench.ledger.treeSize - 1, patienceMs)
    disk.signedHead.before = (size) => Promise.resolve(void signed.push(size))
    stateWrites = 0
  }

  async function put(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await bench.replica.propose({ ...writer.bundle(writer.put('a')), receipt: false })
  }

  beforeEach(async () => {
    cluster = await TestCluster.build(['r1'])
    writer = new Writer(cluster)
    log = { entries: [], term: 0 }
    signed = []
    disk = createReplicaDisk()
    disk.writeState = (write) => {
      stateWrites++
      write()
    }
  })
  afterEach(() => bench.stop())

  it('is written and signed at the next mark, and a receipt request triggers that mark', async () => {
    await start()
    const first = bench.ledger.treeSize
    await put(batchLeavesMax + 3)
    expect([signed, stateWrites]).toEqual([[], 0])
    await bench.replica.receipt(first, patienceMs)
    expect([signed, stateWrites]).toEqual([[first + batchLeavesMax + 1 + 3 + 1], 1])
  })

  it('is signed for a receipt although no leaf follows it', async () => {
    await start()
    const first = bench.ledger.treeSize
    await put(batchLeavesMax)
    await bench.replica.receipt(first, patienceMs)
    expect(signed).toEqual([first + batchLeavesMax + 1])
  })

  it('is signed without any mark if no leaf follows it', async () => {
    await start(true)
    await put(batchLeavesMax)
    const entries = log.entries.length
    await until(() => bench.replica.status().publishedSize === bench.ledger.treeSize, 'the batch is published')
    expect(log.entries).toHaveLength(entries)
  })

  it('still gets a mark for a receipt after this replica alone has signed it', async () => {
    await start(true)
    const first = bench.ledger.treeSize
    // The checkpoint cannot be published until the signature is recorded.
    const { promise: recorded, resolve: release } = Promise.withResolvers<void>()
    disk.signedHead.after = () => recorded
    await put(batchLeavesMax)
    await until(() => signed.length > 0, 'the batch is signed')
    const entries = log.entries.length
    const receipt = bench.replica.receipt(first, patienceMs)
    await until(() => log.entries.length > entries, 'a mark is appended')
    release()
    await receipt
  })

  it('does not wait when it is replayed after a restart', async () => {
    await start()
    const first = bench.ledger.treeSize
    await put(batchLeavesMax + 1)
    await bench.stop()
    bench = await startAlone(cluster, log, disk, withoutMarks(false))
    const size = first + batchLeavesMax + 1
    await until(() => bench.replica.status().publishedSize >= size, 'the batch is published')
    expect(signed[0]).toBe(size)
    expect(bench.faults).toEqual([])
  })
})
