/** A node whose disk is short of space frees what it can, and never stops. */
import type { Proposal } from '@cipherlog/machine'
import { poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, it } from 'vitest'
import {
  appliedOf,
  opaque,
  TestCluster,
  Writer,
} from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'

useScheduler()

let nodes: MemoryNode[] = []
afterEach(async () => {
  for (const node of nodes) await node.stop()
  expect(nodes.flatMap(({ faults }) => faults)).toEqual([])
})

async function started(names: readonly string[]) {
  const cluster = await TestCluster.build(names, 'values', 3)
  const network = new Map<string, MemoryNode>()
  nodes = names.map((name) => new MemoryNode(cluster, name, network))
  for (const node of nodes) await node.start()
  const leader = () =>
    leaderOf(
      nodes.filter(({ isUp }) => isUp),
      ({ groups }) => groups.root,
    )
  const send = async (proposal: Proposal) =>
    appliedOf(await (await leader()).replica.propose({ ...proposal, receipt: true })).leaf
  const bob = new Writer(cluster, 'bob')
  const added = cluster.event(
    cluster.addClient('bob', [{ namespaces: '*', operations: ['envelope', 'put', 'delete', 'erase'] }]),
  )
  for (const proposal of [...cluster.setup, added, bob.open(), bob.bundle(bob.envelope())]) await send(proposal)
  return { cluster, bob, send, leader }
}

const large = (fill: number): Uint8Array => new Uint8Array(300_000).fill(fill)
const lacksRoom = ({ groups }: MemoryNode): boolean => groups.problems().some(({ says }) => says.includes('no room'))

it.each([
  ['one node', ['r1']],
  ['three nodes', ['r1', 'r2', 'r3']],
])(
  'frees deleted values in the log, the snapshots and the newest pack of %s, without further writes',
  async (_, names) => {
    const { cluster, bob, send, leader } = await started(names)
    const puts = Array.from({ length: 4 }, (_, at) => bob.put(`${at + 1}`, large(3)))
    for (const put of [...puts, bob.put('stays', large(9))]) await send(bob.bundle(put))
    await (await leader()).ownSnapshots.request(true)
    await until(() => nodes.every(({ groups }) => groups.root.stateBytes > 1.2e6), 'a snapshot holds the values')
    for (const node of nodes) [node.sizeBytes, node.freeBytes] = [100e6, 15e6]
    await send(cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } }))
    const deletions = puts.map((_, at) => bob.put(`${at + 1}`))
    await send(bob.bundle(...deletions.map((put) => ({ ...put, head: { ...put.head, op: 'delete' } }))))
    const copies = async (fill: number): Promise<string[]> => {
      for (const node of nodes) node.laterMs += 1_000
      return (await Promise.all(nodes.map((node) => node.holding(new Uint8Array(1000).fill(fill))))).flat()
    }
    await poll(() => copies(3), 500).toEqual([])
    expect((await copies(9)).filter((file) => file.startsWith('trail'))).toHaveLength(names.length)
  },
)

it('postpones a snapshot that does not fit, and finishes the erasure once there is room', async () => {
  const { bob, send } = await started(['r1'])
  const node = nodes[0]!
  const secret = opaque('secret', 80)
  await send(bob.bundle(bob.put('large', large(1)), bob.put('secret', secret)))
  await send(bob.bundle(bob.erase('secret')))
  node.freeBytes = 400_000
  await until(() => lacksRoom(node), 'the snapshot is postponed')
  expect(node.groups.root.snapshotIndex).toBe(0)
  expect((await node.holding(large(1).subarray(0, 100))).filter((file) => file.startsWith('snapshots'))).toEqual([])
  node.freeBytes = 50e9
  node.laterMs += 5_000
  await poll(() => node.holding(secret)).toEqual([])
  expect(lacksRoom(node)).toBe(false)
})

it('needs no room in a snapshot for erased bodies', async () => {
  const { bob, send } = await started(['r1'])
  const node = nodes[0]!
  await send(bob.bundle(bob.put('large', large(1))))
  await send(bob.bundle(bob.erase('large')))
  node.freeBytes = 400_000
  await poll(() => node.holding(large(1).subarray(0, 100))).toEqual([])
  expect(node.groups.root.stateBytes).toBeGreaterThan(300_000)
})

it('postpones a snapshot whose write finds the disk full', async () => {
  const { bob, send } = await started(['r1'])
  const node = nodes[0]!
  node.rootSnapshotDisk.fault = ({ kind }) => (kind === 'write' ? 'full' : undefined)
  await send(bob.bundle(bob.erase('nothing')))
  await until(() => lacksRoom(node), 'the snapshot is postponed')
  expect(node.rootSnapshotDisk.paths()).toEqual([])
  node.rootSnapshotDisk.fault = () => undefined
  node.laterMs += 11_000
  await until(() => node.groups.root.snapshotIndex > 0, 'the snapshot is taken')
})

it('waits with the snapshot of a peer until it fits', async () => {
  const { bob, send, leader } = await started(['r1', 'r2', 'r3'])
  const first = await leader()
  const late = nodes.find(({ groups }) => groups.root !== first)!
  await late.stop()
  await send(bob.bundle(bob.put('large', large(1))))
  const leaf = await send(bob.bundle(bob.erase('nothing')))
  await until(
    () => nodes.every((node) => !node.isUp || node.groups.root.erasures().statement !== undefined),
    'the log is gone',
  )
  late.freeBytes = 400_000
  let writes = 0
  late.rootSnapshotDisk.fault = ({ kind, path }) => void (kind === 'write' && path.includes('manifest') && writes++)
  await late.start()
  await until(() => writes >= 2, 'it has given up a download')
  expect(late.groups.root.ledger.treeSize).toBeLessThan(leaf)
  late.freeBytes = 50e9
  await until(() => late.groups.root.ledger.treeSize > leaf, 'it catches up')
})
