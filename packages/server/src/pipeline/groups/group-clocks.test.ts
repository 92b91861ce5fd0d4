import { toHex } from '@cipherlog/core'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import { createdAt } from '../fixtures/cluster.fixture.ts'
import { ManyLogs, type MemoryNode } from '../fixtures/many-logs.fixture.ts'

useScheduler()

const day = 86_400_000
let many: ManyLogs
afterEach(() => many.stop())

const dayOf = (ms: number): number => Math.round((ms - createdAt) / day)

/** The three nodes count as members of five. The two others answer only with their clocks, if `today` is given. */
function learnClocks(nodes: readonly MemoryNode[], today?: number): void {
  const now = clock.now()
  for (const { time, id } of nodes) {
    time.setVoters(id, [...many.nodes.map((node) => node.id), 'd', 'e'])
    for (const peer of many.up) time.record(peer.id, now + peer.laterMs, true)
    if (today !== undefined) for (const peer of 'de') time.record(peer, now + today * day, true)
  }
}

async function start() {
  many = await ManyLogs.start()
  const writer = await many.writer()
  await until(() => many.nodes.every(({ group }) => group !== undefined), 'all nodes have the group')
  const group = await many.group()
  const leader = many.nodes.find((node) => node.group === group)!
  return { writer, group, leader, followers: many.nodes.filter((node) => node !== leader) }
}

/** Waits until the leader has the present clocks of its followers. */
async function hearFollowers(leader: MemoryNode): Promise<void> {
  let answers = 0
  leader.misses = ({ type }) => {
    if (type === 'heartbeatResp') answers++
    return false
  }
  await until(() => answers > 20, 'the followers answer')
}

test.each([9, -9])(
  'two clocks of five that are %i days off move no stamp and no cosignature of a group',
  async (days) => {
    const { group, leader, followers } = await start()
    for (const node of many.nodes) node.laterMs = (node === followers[1] ? 20 : 20 + days) * day
    learnClocks(many.nodes, 20)
    await hearFollowers(leader)
    await many.synced(many.cluster.addClient('carol', []))
    expect(leader.groups.members.map(({ ledger }) => dayOf(ledger.logTime))).toEqual([20, 20])
    await until(() => group.replica.publishedSize === group.ledger.treeSize, 'the group publishes')
    const lines = (await group.replica.checkpoint()).checkpoint.split('\n').filter((line) => line.startsWith('—'))
    const signatures = lines.map((line) => Buffer.from(line.split(' ').at(-1)!, 'base64'))
    const seconds = signatures.filter(({ length }) => length === 76).map((each) => Number(each.readBigUInt64BE(4)))
    expect(new Set(seconds.map((each) => dayOf(each * 1000)))).toEqual(new Set([20]))
  },
)

test('followers that report their own wrong clocks, as older nodes do, move no stamp', async () => {
  const { writer, group, leader, followers } = await start()
  for (const node of followers) node.laterMs = 3 * day
  learnClocks([leader], 0)
  await hearFollowers(leader)
  await many.write(writer, 'a')
  expect(dayOf(group.ledger.logTime)).toBe(0)
})

test('a group refuses commands until its leader knows enough clocks that agree', async () => {
  const { writer, group, leader, followers } = await start()
  for (const node of [leader, followers[0]!]) node.laterMs = 3 * day
  learnClocks(many.nodes)
  const proposal = { ...writer.bundle(writer.put('a')), receipt: false }
  await expect(group.replica.propose(proposal)).rejects.toThrow('too few clocks')
  learnClocks(many.nodes, 0)
  await group.replica.propose(proposal)
  expect(dayOf(group.ledger.logTime)).toBe(0)
})

test('a group whose log time makes it reject writes is a critical finding', async () => {
  const { group, leader } = await start()
  for (const node of many.nodes) node.laterMs = day
  await many.synced(many.cluster.addClient('carol', []))
  for (const node of many.nodes) node.laterMs = 0
  expect(leader.groups.problems().filter(({ code }) => code === 'log-time-ahead')).toMatchObject([
    { subject: 'cluster', severity: 'warning' },
    { subject: `group ${toHex(group.ledger.group)}`, severity: 'critical' },
  ])
})
