import { equalBytes, toHex } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import { has, leaderOf, ManyLogs, type MemoryNode } from '../fixtures/many-logs.fixture.ts'

useScheduler()

let many: ManyLogs
afterEach(() => many.stop())

/** The node's disk loses the last records of its log. The others have them, so it soon takes part again. */
async function loseRecords(node: MemoryNode): Promise<void> {
  await node.stop()
  node.loseLastRecords()
  await node.start()
  const isCertain = (): boolean =>
    node.groups.members.length === 2 && node.groups.members.every(({ replicator }) => !replicator.isRecovering)
  await until(isCertain, 'the others have settled the doubt')
}

test('a new group starts even if most nodes have previously lost log records of other groups', async () => {
  many = await ManyLogs.start()
  const writer = await many.writer()
  const [first, second] = many.nodes as [MemoryNode, MemoryNode]
  for (const node of [first, second]) {
    const doubtOfUnknownGroup = () => node.logOf(new Uint8Array(16).fill(1)).recovery
    // A log that has just begun a segment has no records there to lose.
    for (let attempt = 0; attempt < 5 && doubtOfUnknownGroup() === undefined; attempt++) {
      await many.write(writer, 'one more')
      await loseRecords(node)
    }
    expect(doubtOfUnknownGroup()).toBeDefined()
  }
  const root = await leaderOf(many.nodes, ({ groups }) => groups.root)
  const { groups } = many.nodes.find((node) => node.groups.root === root)!
  await groups.split(groups.members[1]!.ledger.group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(
    () => many.faults.length > 0 || many.nodes.every((node) => node.groups.members.length === 4),
    'each node has both halves',
  )
  expect(many.faults).toEqual([])
  for (const half of [2, 3]) {
    const leader = await leaderOf(many.nodes, (node) => node.groups.members[half])
    await until(() => leader.replica.status().publishedSize >= 2, 'the group publishes')
  }
  expect(many.faults).toEqual([])
})

test('a node with a damaged, read-only log stays up when a group is due to start on it', async () => {
  many = await ManyLogs.start(['r1', 'r2', 'r3'], [2])
  const writer = await many.writer()
  const third = many.nodes[2]!
  third.crashesInBegin = true
  await third.start()
  await until(() => third.faults.length > 0, 'it has the end of the root log, and begins the group')
  await third.stop()
  third.crashesInBegin = false
  third.faults.length = 0
  third.loseLastRecords()

  await third.start('alertAndContinue')
  expect(third.groups.root.replicator.isRecovering).toBe(true)
  await many.write(writer, 'meanwhile')
  expect(third.groups.root.ledger.successors, 'it would begin').toHaveLength(1)
  expect([third.faults, third.begun.length, third.group]).toEqual([[], 1, undefined])

  await third.stop()
  await third.start()
  await until(() => has(third, 'meanwhile'), 'it takes part again, and has the group')
  expect(many.faults).toEqual([])
})

test.each(['opens', 'joins'])('a node that halts while it %s a group stores no later term of it', async (how) => {
  many = await ManyLogs.start(['r1', 'r2', 'r3'], [2])
  const writer = await many.writer()
  const leader = await many.group()
  const { group } = leader.ledger
  const third = many.nodes[2]!
  const isOfGroup = (header: object): boolean =>
    'term' in header && 'group' in header && equalBytes(header.group as Uint8Array, group)
  third.misses = isOfGroup
  third.lacksData = how === 'joins'
  third.beforeOpen = () => third.groups.halt()
  await third.start()
  await until(() => third.group !== undefined || third.groups.isJoining(toHex(group)), 'it has a member of the group')
  if (how === 'joins') third.groups.halt()
  await third.distrust(group)

  let frames = 0
  third.misses = (header) => ((frames += Number(isOfGroup(header))), false)
  await many.write(writer, 'in a term that it does not know')
  await until(() => frames > 5, 'the leader has sent to it')
  expect(third.faults).toEqual([])
})
