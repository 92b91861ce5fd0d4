/** The nodes of a group neither keep nor serve the bodies of rejected and aborted commands. */
import { emptyBytes, isAllZero } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { until, useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, onTestFinished, test, vi } from 'vitest'
import { edgeAsOf } from '../retention/edge-as-of.ts'
import { appliedOf, idOf } from '../fixtures/cluster.fixture.ts'
import { ManyLogs, type MemoryNode } from '../fixtures/many-logs.fixture.ts'
import { readLeaf } from '../trail-leaves.ts'
import { AbortedBodies } from './aborted-bodies.ts'

useScheduler()

async function started(rulesVersion: number, names?: string[]) {
  const many = await ManyLogs.start(names)
  onTestFinished(() => many.stop())
  const { cluster } = many
  const tina = cluster.addClient('tina', [{ namespaces: '*', operations: ['envelope', 'put', 'transact'] }])
  await many.synced({ type: 'setRules', rulesVersion }, tina)
  const writer = await many.writer('tina')
  const group = await many.group()
  let count = 0
  /** Sends a part. A second one for the same name is rejected. */
  async function part(...names: string[]) {
    const { ledger, replica } = group
    const descriptor = { nonce: idOf(`nonce ${count++}`), deadline: ledger.logTime + transactionMsMax }
    const named = { ...descriptor, registry: ledger.registry.head.number, groups: [ledger.group] }
    const proposal = writer.part(named, ...names.map((name) => writer.put(name)))
    const { leaf, verdicts: decided } = appliedOf(await replica.propose({ ...proposal, receipt: false }))
    return { leaf, verdict: decided[0], body: proposal.body }
  }
  /** A key event aborts every open transaction. */
  const abortAll = () => many.synced(cluster.addClient(`client ${count++}`, []))
  return { many, group, part, abortAll }
}

async function verdictOn({ groups, group }: MemoryNode, leaf: number) {
  const { record: entry, bundle } = await readLeaf(group!.trail, leaf)
  return (await groups.successors.judge.judgeLeaf({ leaf, entry, bundle: bundle!, commands: [0] }))[0]
}

async function untilHolds(check: () => Promise<boolean>): Promise<void> {
  let holds = false
  await until(() => {
    void check().then((result) => (holds ||= result))
    return holds
  }, 'the files have changed')
}

async function untilZeros(nodes: readonly MemoryNode[], leaf: number): Promise<void> {
  for (const { group } of nodes) await untilHolds(async () => isAllZero(await group!.trail.readBody(leaf)))
}

test('an aborted prepare is withheld at once and then overwritten on every node, without a snapshot', async () => {
  const { many, group, part, abortAll } = await started(8)
  const { leaf, verdict, body } = await part('a')
  expect([verdict, await verdictOn(many.nodes[0]!, leaf)]).toEqual([verdicts.prepared, 'required'])
  const snapshots = many.nodes.map((node) => vi.spyOn(node.group!.ownSnapshots, 'request'))
  await abortAll()
  expect(await group.trail.readBody(leaf)).toEqual(body)
  expect(await group.replica.leaf(leaf)).toMatchObject({ body: emptyBytes, withheld: [0] })
  await untilZeros(many.nodes, leaf)
  for (const node of many.nodes) {
    expect(await verdictOn(node, leaf)).toBe('erased')
    expect((await node.holding(body)).filter((file) => !file.startsWith('log '))).toEqual([])
  }
  expect([snapshots.flatMap(({ mock }) => mock.calls), many.faults]).toEqual([[], []])
})

test('a rejected body is in no trail, state or snapshot of any node', async () => {
  const { many, group, part } = await started(8)
  await part('a')
  const { leaf, verdict, body } = await part('a', 'c')
  expect([verdict, await group.replica.leaf(leaf)]).toMatchObject([verdicts.locked, { withheld: [0, 1] }])
  const kept = (await part('b')).body
  await group.ownSnapshots.request(true)
  for (const node of many.nodes) {
    await untilHolds(async () => (await node.holding(kept)).some((file) => file.startsWith('snapshots')))
    expect((await node.holding(body)).filter((file) => !file.startsWith('log '))).toEqual([])
  }
})

test('a node that stops before the overwrite makes it after its start', async () => {
  const { many, group, part, abortAll } = await started(8, ['r1'])
  const { leaf, body } = await part('a')
  await abortAll()
  expect(await group.trail.readBody(leaf)).toEqual(body)
  await many.nodes[0]!.stop()
  await many.nodes[0]!.start()
  await many.group()
  await untilZeros(many.nodes, leaf)
})

test('a backup gets an aborted prepare as zeros without waiting for a round', async () => {
  const { many, group, part, abortAll } = await started(8, ['r1'])
  const { leaf, body } = await part('a')
  await abortAll()
  const { trail, replica, ledger } = group
  const { treeSize } = ledger
  await until(() => replica.publishedSize >= treeSize, 'the abort is published')
  expect(await trail.readBody(leaf)).toEqual(body)
  await many.nodes[0]!.groups.mendTile(ledger.origin, 0)
  expect(isAllZero(await trail.readBody(leaf))).toBe(true)
})

test('an abort is carried out once, and the scrubber repeats an overwrite that was lost', async () => {
  const { group, part, abortAll } = await started(8, ['r1'])
  const { leaf } = await part('a')
  await abortAll()
  const { trail, replica, ledger } = group
  const { treeSize } = ledger
  await until(() => replica.publishedSize >= treeSize, 'the abort is published')
  const aborted = new AbortedBodies({ monotonic: () => 0 }, () => expect.unreachable())
  const erase = vi.spyOn(trail, 'erase').mockResolvedValue()
  await aborted.catchUp(trail)
  await aborted.catchUp(trail)
  expect(erase.mock.calls).toEqual([[[{ leaf, commands: [0] }]]])
  erase.mockRestore()
  await aborted.repeat(trail, 0)
  expect(isAllZero(await trail.readBody(leaf))).toBe(true)
})

test('the edge of a snapshot does not depend on when a replica overwrites a prepare', async () => {
  const { many, group, part, abortAll } = await started(8, ['r1'])
  const { trail, ledger } = group
  const { leaf, body } = await part('a')
  const whileOpen = edgeAsOf(trail, ledger, trail.size)
  await abortAll()
  expect(await trail.readBody(leaf)).toEqual(body)
  expect(isAllZero(await edgeAsOf(trail, ledger, trail.size).readBody(leaf))).toBe(true)
  await untilZeros(many.nodes, leaf)
  expect(await whileOpen.readBody(leaf)).toEqual(body)
})

test('bodies from before the raise are served and required until then, and afterwards stay on disk', async () => {
  const { many, group, part, abortAll } = await started(7, ['r1'])
  const [node, prepare, rejected] = [many.nodes[0]!, await part('a'), await part('a')]
  const served = async () => (await group.replica.leaf(rejected.leaf)).body
  await abortAll()
  expect([await served(), await verdictOn(node, rejected.leaf)]).toEqual([rejected.body, 'required'])
  await many.synced({ type: 'setRules', rulesVersion: 8 })
  expect([await served(), await verdictOn(node, rejected.leaf)]).toEqual([emptyBytes, 'expired'])
  expect(await group.trail.readBody(rejected.leaf)).toEqual(rejected.body)
  expect(await verdictOn(node, prepare.leaf)).toBe('required')
})
