import { CipherlogError, sleep } from '@cipherlog/core'
import type { Proposal } from '@cipherlog/machine'
import { byForm } from '@cipherlog/testkit/long-form'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { TestCluster, Writer } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, ManyLogs, MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'
import type { Replica } from '../../../../packages/server/src/pipeline/replica.ts'

useScheduler()

/** Everything here has a 256th of its usual size: the default limit is 256 MB. */
const logBytesMax = 1024 * 1024

async function startLone(): Promise<{ node: MemoryNode; alice: Writer }> {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  const node = new MemoryNode(cluster, 'r1', new Map())
  node.logBytesMax = logBytesMax
  await node.start()
  const root = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const first = [...cluster.setup, alice.open(), alice.bundle(alice.envelope())]
  for (const proposal of first) await root.replica.propose({ ...proposal, receipt: false })
  return { node, alice }
}

/** Writes, and lets the node work as long as a disk would take that writes 10 MB in a second. */
async function write(node: MemoryNode, replica: Replica, bundle: Proposal): Promise<void> {
  await replica.propose({ ...bundle, receipt: false })
  const ms = Math.ceil((bundle.body.length / logBytesMax) * 25_600)
  node.laterMs += ms
  node.recordsLaterMs += ms
  if (ms > 50 || node.laterMs % 50 < ms) await sleep(clock, 5)
}

describe('the write-ahead log', () => {
  let node: MemoryNode | undefined
  afterEach(async () => {
    await node?.stop()
    node = undefined
  })

  it.each(byForm([16 * 1024], [1024, 4 * 1024, 16 * 1024]))(
    'stays near its limit with bundles of %i bytes',
    async (bytes) => {
      const lone = await startLone()
      node = lone.node
      const { replica } = node.groups.root
      const longest = Math.max(logBytesMax, 256 * bytes)
      let most = 0
      for (let i = 0; i * bytes < 2.5 * longest; i++) {
        await write(node, replica, lone.alice.bundle(lone.alice.put(`${i % 100}`, new Uint8Array(bytes).fill(i))))
        most = Math.max(most, node.logBytes)
      }
      expect(most).toBeGreaterThan(logBytesMax / 2)
      expect(most).toBeLessThan(longest * 1.25)
      expect(node.faults).toEqual([])
    },
  )

  it('requests no snapshot and does not stop the node while its trail is closed to install a snapshot from a peer', async () => {
    ;({ node } = await startLone())
    const { root } = node.groups
    await until(() => root.ledger.openLeaves === 0, 'the batch is closed')
    vi.spyOn(root.trail, 'file').mockRejectedValue(new CipherlogError('ERR_STORAGE_CLOSED', 'The trail is closed.'))
    expect(await root.ownSnapshots.request()).toBe(false)
  })

  it('a snapshot request returns even if its proposal never completes, as happens without a quorum', async () => {
    ;({ node } = await startLone())
    const { root } = node.groups
    await until(() => root.ledger.openLeaves === 0, 'the batch is closed')
    const propose = vi.spyOn(root.replicator, 'propose').mockReturnValueOnce(new Promise(() => undefined))
    expect(await root.ownSnapshots.request()).toBe(true)
    expect(propose).toHaveBeenCalledOnce()
  })

  it('takes a snapshot to start from, even if an earlier snapshot already covers all leaves', async () => {
    const lone = await startLone()
    node = lone.node
    const { root } = node.groups
    const { snapshotIndex, commitIndex } = root.replicator.status()
    await until(() => root.ledger.openLeaves === 0, 'the batch is closed')
    expect(await root.ownSnapshots.request()).toBe(true)
    await until(() => root.replicator.status().snapshotIndex >= commitIndex, 'the snapshot is there')
    expect([snapshotIndex, root.ownSnapshots.neededLogBytes < 2000]).toEqual([0, true])
    await node.stop()
    await node.start()
    await until(() => node!.groups.root.replicator.leadingSince() !== undefined, 'it goes on from there')
    expect(node.faults).toEqual([])
  })
})

describe('the write-ahead log of a node with many groups', () => {
  it('stays near its limit even if an idle group needs its oldest entries', async () => {
    const many = await ManyLogs.start(['r1'], [], undefined, logBytesMax)
    const [node] = many.nodes as [MemoryNode]
    const alice = await many.writer()
    const { replica } = await many.group()
    let most = 0
    for (let i = 0; i < 800; i++) {
      await write(node, replica, alice.bundle(alice.put(`${i % 100}`, new Uint8Array(4096).fill(i))))
      most = Math.max(most, node.logBytes)
    }
    await many.stop()
    expect(most).toBeLessThan(logBytesMax * 1.25)
    // Each log continues from what is left of it.
    await node.start()
    await many.write(alice, 'after')
    expect(many.faults).toEqual([])
    await many.stop()
  })
})
