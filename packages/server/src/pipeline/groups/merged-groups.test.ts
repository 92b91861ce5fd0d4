import { toHex } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it } from 'vitest'
import type { GroupMember } from '../group-member.ts'
import { keyOf, leaderOf, ManyLogs, type MemoryNode } from '../fixtures/many-logs.fixture.ts'

useScheduler()

const names = Array.from({ length: 12 }, (_, n) => `name ${n}`)

describe('two groups of a node merge', () => {
  let many: ManyLogs
  afterEach(() => many.stop())

  /** The node whose replica leads the root log. */
  async function rootNode(): Promise<MemoryNode> {
    const leader = await leaderOf(many.up, (node) => node.groups.root)
    return many.up.find(({ groups }) => groups.root === leader)!
  }

  /** Two groups that were one, with values of both. */
  async function halves(): Promise<readonly [GroupMember, GroupMember]> {
    many = await ManyLogs.start()
    const alice = await many.writer()
    for (const name of names) await many.write(alice, name)
    const { groups } = await rootNode()
    await groups.split((await many.group()).ledger.group, routingKeyOf('orders', Uint8Array.of(0x80)))
    await until(() => many.nodes.every((node) => node.groups.members.length === 4), 'each node has both halves')
    await until(() => groups.root.ledger.directory!.entries.length === 4, 'the root log has recorded the split')
    const [, , left, right] = groups.members
    return [left!, right!]
  }

  const mergedIn = ({ groups }: MemoryNode): GroupMember | undefined => groups.members[4]

  async function merge([left, right]: readonly [GroupMember, GroupMember]): Promise<void> {
    await (await rootNode()).groups.merge(left.ledger.group, right.ledger.group)
  }

  async function expectWhole(): Promise<void> {
    await until(() => many.nodes.every((node) => mergedIn(node) !== undefined), 'each node has the new group')
    const leader = await leaderOf(many.nodes, mergedIn)
    await until(() => leader.replica.status().publishedSize >= 2, 'the group publishes')
    for (const node of many.nodes) {
      const { ledger } = mergedIn(node)!
      expect(ledger.range).toEqual({ from: new Uint8Array(0) })
      for (const name of [...names, 'before']) expect(ledger.reads.value('orders', keyOf(name))).toBeDefined()
    }
    const [first, second] = many.nodes[0]!.groups.members.map(({ ledger }) => ledger.origin)
    for (const [name, origin] of [
      ['before', first],
      [names[0]!, second],
    ] as const) {
      const { value } = await leader.replica.value({ namespace: 'orders', key: keyOf(name), linearizable: true })
      expect(value?.tlogProof).toContain(`\n${origin}\n`)
    }
    const { directory } = (await rootNode()).groups.root.ledger
    await until(() => directory!.entries.length === 5, 'the root log has recorded the merge')
    const group = toHex(leader.ledger.group)
    expect(directory!.entries.slice(2, 4).map(({ successors }) => successors!.map(toHex))).toEqual([[group], [group]])
    expect(many.faults).toEqual([])
  }

  it('with the data of both, by an order of the root log', async () => {
    await merge(await halves())
    await expectWhole()
    const [node] = many.nodes as [MemoryNode]
    await node.stop()
    await node.start()
    await expectWhole()
  })

  it('also on a node that was offline, and on one that crashes before the group is complete', async () => {
    const both = await halves()
    const leader = await rootNode()
    const [away, crashing] = many.nodes.filter((node) => node !== leader) as [MemoryNode, MemoryNode]
    await away.stop()
    crashing.crashesInBegin = true
    await merge(both)
    await until(() => crashing.faults.length > 0, 'the process ends')
    // One node of three has both states.
    expect(crashing.faults.splice(0)).toHaveLength(1)
    await crashing.stop()
    crashing.crashesInBegin = false
    await away.start()
    await until(() => mergedIn(away) !== undefined, 'the node that was away has the new group')
    await crashing.start()
    await expectWhole()
  })
})
