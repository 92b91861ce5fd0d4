import { sleep } from '@cipherlog/core'
import type { Proposal } from '@cipherlog/machine'
import { bodyPath } from '@cipherlog/merkle/verify'
import { clock, poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, it, vi } from 'vitest'
import { TestCluster, Writer } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, keyOf, MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'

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

it('keeps the newest value of each name and drops the others, also after a restart', async () => {
  const cluster = await TestCluster.build(['r1'], 'values', 3, 256)
  node = new MemoryNode(cluster, 'r1', new Map())
  await node.start()
  const root = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const keep = cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } })
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope()), keep]) {
    await root.replica.propose({ ...proposal, receipt: false })
  }
  const write = async (name: string, value: string): Promise<void> => {
    const { replica } = node!.groups.root
    await replica.propose({ ...alice.bundle(alice.put(name, value)), receipt: false })
  }
  const rare = 'written once'
  await write(rare, 'rare')
  for (let i = 0; i < 1_200; i++) {
    await write(`${i % 5}`, `${i}`)
    if (i % 50 === 0) await sleep(clock, 5)
  }
  const { trail, ledger, replica } = node.groups.root
  // A sweep that meets a pack while its last values are live returns after a day.
  await until(() => replica.publishedSize === ledger.treeSize, 'all leaves are published')
  await poll(async () => {
    node!.laterMs += 3_600_000
    return (await bodiesIn(node!)).length
  }).toBe(6)
  const valueOf = (name: string) =>
    node!.groups.root.replica.value({ namespace: 'orders', key: keyOf(name), linearizable: false })
  expect((await valueOf(rare)).value).toBeDefined()
  expect((await valueOf('3')).value).toBeDefined()
  const { values } = await node.groups.root.replica.history({
    namespace: 'orders',
    key: keyOf('3'),
    max: 1_000,
    before: undefined,
    linearizable: false,
    bytesMax: 1e8,
    knownLeaves: [],
  })
  expect(values.length).toBeLessThan(200)
  expect((await trail.file(bodyPath(1)))!.size).toBeGreaterThan(0)
  expect(ledger.retention.keepMsMin).toBe(0)

  await node.stop()
  await node.start()
  await until(() => node!.groups.root.replicator.leadingSince() !== undefined, 'it leads again')
  await write(rare, 'again')
  expect((await valueOf(rare)).value).toBeDefined()
  expect(node.faults).toEqual([])
})

it('drops log records after their retention, even if little is written', async () => {
  const cluster = await TestCluster.build(['r1'], 'all', 3)
  node = new MemoryNode(cluster, 'r1', new Map())
  await node.start()
  const { replica } = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const keep = cluster.event({ type: 'setRetention', namespace: 'events', retention: { keepMs: 86_400_000 } })
  const append = () => alice.bundle(alice.append())
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope('records', 'events')), keep]) {
    await replica.propose({ ...proposal, receipt: false })
  }
  for (let i = 0; i < 300; i++) await replica.propose({ ...append(), receipt: false })
  const first = (await bodiesIn(node)).filter((leaf) => leaf < 256)
  expect(first.length).toBeGreaterThan(100)
  // Two snapshots have to come, because the older one is kept too.
  for (let hours = 0; hours < 40; hours += 4) {
    node.laterMs += 4 * 3_600_000
    for (let i = 0; i < 30; i++) await replica.propose({ ...append(), receipt: false })
    await sleep(clock, 150)
  }
  await poll(async () => (await bodiesIn(node!)).filter((leaf) => leaf < 256)).toEqual([])
  expect((await bodiesIn(node)).length).toBeGreaterThan(100)
  expect(node.faults).toEqual([])
})

it('drops old values of a namespace whose retention is set later than that of another, newest first', async () => {
  const cluster = await TestCluster.build(['r1'], 'all', 3, 256)
  node = new MemoryNode(cluster, 'r1', new Map())
  await node.start()
  const { replica, trail } = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const send = (proposal: Proposal) => replica.propose({ ...proposal, receipt: false })
  const forget = (namespace: string, keepMs: number) =>
    send(cluster.event({ type: 'setRetention', namespace, retention: { keepMs } }))
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope())]) await send(proposal)
  await forget('events', 86_400_000)
  const read = vi.spyOn(trail, 'readEntry')
  for (let i = 0; i < 1_100; i++) await send(alice.bundle(alice.put(`${i % 5}`, `${i}`)))
  // The first two packs were looked at, and had nothing that could expire.
  await poll(() => read.mock.calls.some(([leaf]) => leaf === 511)).toBe(true)
  const erase = vi.spyOn(trail, 'erase')
  await forget('orders', 0)
  await poll(async () => (await bodiesIn(node!)).filter((leaf) => leaf < 512)).toEqual([])
  expect(erase.mock.calls.map(([[first]]) => first!.leaf >> 8).filter((pack) => pack < 2)).toEqual([1, 0])
  expect(node.faults).toEqual([])
})
