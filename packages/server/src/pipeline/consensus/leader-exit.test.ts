/** A group of three whose leaders stop on purpose. No test depends on which member leads. */
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { ManyLogs, type MemoryNode } from '../fixtures/many-logs.fixture.ts'

useScheduler()

let many: ManyLogs
let leader: MemoryNode, second: MemoryNode, third: MemoryNode
beforeEach(async () => {
  many = await ManyLogs.start()
  await many.write(await many.writer(), 'a')
  const group = await many.group()
  ;[leader, second, third] = many.nodes.toSorted((a, b) => Number(b.group === group) - Number(a.group === group)) as [
    MemoryNode,
    MemoryNode,
    MemoryNode,
  ]
})
afterEach(async () => {
  await many.stop()
  expect(many.faults).toEqual([])
})

const drain = ({ groups }: MemoryNode) => Promise.all(groups.members.map((member) => member.drain()))
const leadersKnownTo = ({ groups }: MemoryNode) => groups.members.map(({ replicator }) => replicator.status().leaderId)

it('hands over each log that the node leads, and waits until the successor is elected', async () => {
  for (const node of [leader, second, third]) {
    await drain(node)
    const others = many.nodes.filter((each) => each !== node).map(({ id }) => id)
    expect(leadersKnownTo(node)).not.toContain(node.id)
    expect(others).toContain(node.group!.replicator.status().leaderId)
  }
})

it('keeps leading if the others would be no majority', async () => {
  await third.stop()
  const { term } = leader.group!.replicator.status()
  await leader.group!.drain()
  expect(leader.group!.replicator.status()).toMatchObject({ role: 'leader', term })
})

it('tries the next voter if one does not take over', async () => {
  let ignoring: MemoryNode | undefined
  for (const node of [second, third]) node.misses = ({ type }) => type === 'timeoutNow' && (ignoring ??= node) === node
  await leader.group!.drain()
  expect(leader.group!.replicator.status().leaderId).toBe((ignoring === second ? third : second).id)
})

it('gives up if no voter takes over', async () => {
  for (const node of [second, third]) node.misses = ({ type }) => type === 'timeoutNow'
  await leader.group!.drain()
  expect(leader.group!.replicator.status().role).toBe('leader')
})
