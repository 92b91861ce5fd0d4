/** A group of three whose members run out of space. No test depends on which member leads. */
import { errorCode, fromHex, sleep } from '@cipherlog/core'
import type { Proposal } from '@cipherlog/machine'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, it } from 'vitest'
import { has, ManyLogs, type MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'
import type { SpaceReport } from '../../../../packages/server/src/pipeline/space/peer-disks.ts'

useScheduler()

let many: ManyLogs
afterEach(async () => {
  await many.stop()
  expect(many.faults).toEqual([])
})

/** Free bytes of a disk whose reserve has 537 MB. */
const [short, full, exhausted, roomy] = [400e6, 200e6, 20e6, 50e9]

async function started() {
  many = await ManyLogs.start()
  await many.synced(many.cluster.addClient('bob', [{ namespaces: '*', operations: ['envelope', 'delete'] }]))
  const [alice, other] = [await many.writer(), await many.writer('bob')]
  const first = await many.group()
  const [leader, second, third] = many.nodes.toSorted((a, b) => Number(b.group === first) - Number(a.group === first))
  const heard = new Map<string, SpaceReport>()
  for (const node of many.nodes) {
    node.misses = (header, from) => {
      if (header.type === 'spaceReport') heard.set(`${from} ${node.id}`, header)
      return false
    }
  }
  const reported = (node: MemoryNode, holds: (report: SpaceReport | undefined) => boolean) =>
    until(() => many.up.every((to) => to === node || holds(heard.get(`${node.id} ${to.id}`))), 'the report has arrived')
  const leave = async (freeBytes: number, ...nodes: MemoryNode[]): Promise<void> => {
    for (const node of nodes) node.freeBytes = freeBytes
    for (const node of nodes) await reported(node, (report) => report?.isShort === (freeBytes !== roomy))
  }
  const deletion = (): Proposal => {
    const put = other.put('before')
    return other.bundle({ ...put, head: { ...put.head, op: 'delete' } })
  }
  const put = (name: string): Proposal => alice.bundle(alice.put(name))
  return { leader: leader!, second: second!, third: third!, leave, reported, put, deletion }
}

/** Sends the same bytes until a leader decides, as a client does. */
async function send(proposal: Proposal): Promise<void> {
  try {
    await (await many.group()).replica.propose({ ...proposal, receipt: false })
  } catch (error) {
    if (!['ERR_BUSY', 'ERR_NOT_LEADER', 'ERR_OUTCOME_UNKNOWN'].includes(errorCode(error) ?? '')) throw error
    await sleep(clock, 5)
    await send(proposal)
  }
}

it('refuses data while both followers are full, names them, and commits a deletion', async () => {
  const { second, third, leave, put, deletion } = await started()
  await leave(full, second, third)
  const refused = put('a')
  await expect(send(refused)).rejects.toMatchObject({ code: 'ERR_DISK_FULL' })
  for (const { id } of [second, third]) await expect(send(refused)).rejects.toThrow(`node ${id} has`)
  await send(deletion())
  await leave(roomy, second, third)
  await send(refused)
})

it('ends the streams and reads that wait on a full follower, and still serves its stored leaves', async () => {
  const { leave, put, second } = await started()
  await leave(full, second)
  await send(put('a'))
  const { replica, trail } = second.group!
  const leaves: number[] = []
  const stream = async (range: { lastLeaf?: number }): Promise<void> => {
    const query = { fromLeaf: 0, namespace: undefined, generation: undefined, ...range }
    for await (const { leaf } of replica.watch(query, new AbortController().signal)) leaves.push(leaf)
  }
  const ends = await Promise.allSettled([stream({}), stream({ lastLeaf: 1000 }), replica.caughtUp()])
  const reason = { code: 'ERR_UNAVAILABLE', details: { because: 'not-following' } }
  expect(ends).toMatchObject([{ reason }, { reason }, { reason }])
  expect(leaves).toHaveLength(trail.size)
})

it.each(['leader', 'second'] as const)('continues without a full %s node, which later catches up', async (which) => {
  const { leave, put, [which]: node } = await started()
  await leave(full, node)
  await send(put('a'))
  await until(() => node.groups.problems().some(({ code }) => code === 'waiting-for-space'), 'it waits')
  expect(has(node, 'a')).toBe(false)
  node.freeBytes = roomy
  await until(() => has(node, 'a'), 'it catches up')
})

it('ignores whatever one member claims', async () => {
  const { leader, second, third, put } = await started()
  const lie = { freeBytes: 0, reservedBytes: 2 ** 50, isShort: true, isFull: true, stuck: [leader.group!.ledger.group] }
  for (const node of [leader, second]) {
    node.misses = ({ type }) => type === 'spaceReport'
    node.groups.receive(third.id, { type: 'spaceReport', ...lie }, new Uint8Array(0))
  }
  await send(put('a'))
  await until(() => has(second, 'a'), 'the value is stored')
})

it('commits a deletion with a full follower that was waiting, once the other one is down', async () => {
  const { second, third, leave, put, deletion } = await started()
  await leave(full, second)
  await send(put('a'))
  await third.stop()
  await expect(send(put('b'))).rejects.toThrow(new RegExp(`node ${second.id} has.*start node ${third.id}`))
  await send(deletion())
})

it('refuses even a deletion if the follower that it needs cannot catch up', async () => {
  const { leader, second, third, leave, reported, put, deletion } = await started()
  await leave(exhausted, second)
  await send(put('a'))
  await third.stop()
  const { group } = second.group!.ledger
  await reported(second, (report) => report?.stuck.some((each) => each.join() === group.join()) === true)
  // After an election the leader cannot commit its first entry, and so never decides about the deletion.
  const outcome = await leader.group!.replica.propose({ ...deletion(), receipt: false }).catch(errorCode)
  expect(outcome).toBeOneOf(['ERR_DISK_FULL', 'ERR_UNAVAILABLE', 'ERR_NOT_LEADER'])
})

it('refuses a split or a merge without a majority that has room, and a move to a node without room', async () => {
  const { leader, second, third, leave } = await started()
  await leave(short, second, third)
  const { groups } = leader
  const { group } = leader.group!.ledger
  const refusal = { code: 'ERR_DISK_FULL' }
  await expect(groups.split(group, Uint8Array.of(0x70))).rejects.toMatchObject(refusal)
  await expect(groups.merge(group, new Uint8Array(16))).rejects.toMatchObject(refusal)
  await expect(groups.move(group, { comes: fromHex(third.id) })).rejects.toMatchObject(refusal)
})
