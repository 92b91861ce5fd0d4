import { sleep, toHex } from '@cipherlog/core'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, it } from 'vitest'
import { keepEndedMs } from '../../../../packages/server/src/pipeline/groups/ended-group.ts'
import {
  keyOf,
  leaderOf,
  ManyLogs,
  type MemoryNode,
} from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'

useScheduler()

let many: ManyLogs
afterEach(() => many.stop())

/** Time passes, and the root log records it. */
async function wait(): Promise<void> {
  for (const node of many.nodes) node.laterMs += 2 * keepEndedMs
  const { cluster } = many
  await many.toRoot(cluster.event(cluster.addClient(`client ${many.nodes[0]!.laterMs}`, [])))
}

const groupsOf = ({ groups }: MemoryNode): string[] => groups.members.map(({ ledger }) => toHex(ledger.group))

it('a node deletes the state of an ended group once every member has reached its end, and keeps its trail', async () => {
  many = await ManyLogs.start()
  const [first, second, third] = many.nodes as [MemoryNode, MemoryNode, MemoryNode]
  const alice = await many.writer()
  await many.write(alice, 'a')
  const { group } = (await many.group()).ledger
  await third.stop()
  const root = await leaderOf(many.up, (node) => node.groups.root)
  await many.up
    .find(({ groups }) => groups.root === root)!
    .groups.split(group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(() => many.up.every((node) => node.groups.members.length === 4), 'two nodes have both halves')
  await wait()
  // The third could not begin the halves without them.
  await sleep(clock, 2_500)
  expect([first, second].map((node) => node.left.size)).toEqual([0, 0])

  await third.start()
  await until(() => third.groups.members.length >= 3, 'the third begins the halves')
  await wait()
  const name = toHex(group)
  await until(() => many.nodes.every((node) => node.left.has(name)), 'each node has left the ended group')
  for (const node of many.nodes) {
    expect(groupsOf(node)).toHaveLength(3)
    expect(node.logOf(group)).toMatchObject({ refs: [], hardState: { term: expect.any(Number) as number } })
    expect(node.signedSizeOf(group)).toBeGreaterThan(0)
  }

  // After a restart the group stays away, and its trail still proves what was written there.
  await first.stop()
  await first.start()
  await until(() => first.groups.members.length === 3, 'the first has the halves again')
  expect([first.begun.length, first.arrivals]).toEqual([3, 0])
  const half = first.groups.members
    .slice(1)
    .find(({ ledger }) => rangeContains(ledger.range!, routingKeyOf('orders', keyOf('a'))))!
  const { value } = await half.replica.value({ namespace: 'orders', key: keyOf('a'), linearizable: false })
  expect(value?.tlogProof).toContain(`/${name}/`)
  expect(first.groups.trailOf(name)?.trailFrom).toBe(0)
  expect(many.faults).toEqual([])
})
