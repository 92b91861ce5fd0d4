/** Retention under writes that continue for long. */
import type { Proposal } from '@cipherlog/machine'
import { poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, it } from 'vitest'
import { TestCluster, Writer } from '../../fixtures/cluster.fixture.ts'
import { leaderOf, MemoryNode } from '../../fixtures/many-logs.fixture.ts'

useScheduler()

let node: MemoryNode | undefined
afterEach(async () => {
  await node?.stop()
  node = undefined
})

/** The values that are in the trail, by leaf. */
async function bodiesIn({ groups }: MemoryNode): Promise<number[]> {
  const { trail } = groups.root
  const found: number[] = []
  for (let leaf = 0; leaf < trail.size; leaf++)
    if ((await trail.readBody(leaf)).some((byte) => byte !== 0)) found.push(leaf)
  return found
}

it('keeps values and log within a stated size, over restarts, however long writes continue', async () => {
  const cluster = await TestCluster.build(['r1', 'r2', 'r3'], 'values', 3, 256)
  const network = new Map<string, MemoryNode>()
  const nodes = ['r1', 'r2', 'r3'].map((name) => new MemoryNode(cluster, name, network))
  const logBytesMax = 512 * 1024
  for (const each of nodes) each.logBytesMax = logBytesMax
  for (const each of nodes) await each.start()
  const alice = new Writer(cluster)
  const up = (): MemoryNode[] => nodes.filter(({ isUp }) => isUp)
  const write = async (proposal: Proposal): Promise<void> => {
    const { replica } = await leaderOf(up(), ({ groups }) => groups.root)
    await replica.propose({ ...proposal, receipt: false })
  }
  const keep = cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } })
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope()), keep]) await write(proposal)
  // Two snapshots keep up to two intervals, and each tile is looked at once it is full.
  const leavesMax = 4 * 256
  for (const down of [...nodes, ...nodes]) {
    await down.stop()
    for (let i = 0; i < 400; i++)
      await write(alice.bundle(alice.put(`${i % 7}`, new Uint8Array(1024).fill(1 + (i % 99)))))
    await down.start()
    for (const other of nodes) {
      if (other === down) continue
      other.groups.root.peerStateChanged(down.id, true)
      down.groups.root.peerStateChanged(other.id, true)
    }
    await until(() => down.groups.root.trail.trailFrom === 0, 'its trail is whole')
    for (const each of nodes) {
      await until(() => each.groups.root.ledger.treeSize >= nodes[0]!.groups.root.ledger.treeSize - 50, 'it catches up')
      await poll(async () => (await bodiesIn(each)).length).toBeLessThan(leavesMax)
      await poll(() => each.logBytes).toBeLessThan(logBytesMax * 1.25)
    }
  }
  expect(nodes[0]!.groups.root.trail.size).toBeGreaterThan(2 * leavesMax)
  expect(nodes.flatMap(({ faults }) => faults)).toEqual([])
  for (const each of nodes) await each.stop()
})
