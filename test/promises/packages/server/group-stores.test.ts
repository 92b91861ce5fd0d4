import { readdir, rename, rm, stat } from 'node:fs/promises'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { groupHeader } from '@cipherlog/api'
import { fromHex, toHex, utf8 } from '@cipherlog/core'
import { group0, type KeyOperation } from '@cipherlog/format'
import { until } from '@cipherlog/testkit/eventually'
import { afterEach, expect, it, vi } from 'vitest'
import type { GroupMember } from '../../../../packages/server/src/pipeline/group-member.ts'
import { SnapshotPacer } from '../../../../packages/server/src/pipeline/snapshots/snapshot-pacer.ts'
import { NodeCluster } from '../../../../packages/server/src/host/cluster.fixture.ts'
import type { RunningNode } from '../../../../packages/server/src/host/node.ts'

let cluster: NodeCluster | undefined
afterEach(async () => {
  await cluster?.stop()
  cluster = undefined
  vi.restoreAllMocks()
})

const groupOf = ({ groups }: RunningNode): GroupMember | undefined => groups.members[1]
const publishes = (node: RunningNode): boolean => (groupOf(node)?.replica.status().publishedSize ?? 0) >= 2

/** The groups that have any series. */
async function measuredGroups({ metrics }: RunningNode): Promise<Set<string>> {
  return new Set((await metrics.registry.metrics()).match(/(?<=group=")\w+/g))
}

const manyLogs: KeyOperation = { type: 'groups', membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000 }

it('stores a group in its own folder, and shares table files with the predecessor log', async () => {
  cluster = await NodeCluster.create(2, {}, 3)
  await cluster.startAll()
  await cluster.addClient()
  await cluster.event(manyLogs)
  const nodes = [...cluster.running.values()]
  await until(() => nodes.every(publishes), 'the group publishes on both nodes')
  const id = toHex(groupOf(nodes[0]!)!.ledger.group)
  expect(await nodes[0]!.metrics.registry.metrics()).toMatch(
    new RegExp(`cipherlog_group_tree_size{group="${id}"} [2-9]`),
  )

  const [node] = nodes as [RunningNode]
  const checkpointOf = async (group: string): Promise<string> => {
    const answer = request(`${node.apiUrl}/trail/checkpoint`, {
      headers: { [groupHeader]: group },
      rejectUnauthorized: false,
    }).end()
    const [response] = (await once(answer, 'response')) as [IncomingMessage]
    return text(response)
  }
  const measured = async (name: string): Promise<number> =>
    Number(new RegExp(`cipherlog_group_${name}{group="${id}"} (.+)`).exec(await node.metrics.registry.metrics())?.[1])
  expect(await measured('requests_total')).toBe(0)
  expect(await checkpointOf(id)).toContain(`/${id}/1\n`)
  expect([await measured('requests_total'), await measured('requests_total')]).toEqual([1, 1])
  for (const name of ['state_bytes', 'disk_bytes', 'has_leader'])
    await expect.poll(() => measured(name)).toBeGreaterThan(0)
  await expect.poll(() => checkpointOf(id).then(() => measured('load'))).toBeGreaterThan(0)
  expect(await checkpointOf(toHex(group0))).toContain(`/${toHex(group0)}/0\n`)
  expect(await checkpointOf('f'.repeat(32))).toContain('no such group')
  await until(() => node.groups.ready().ok, 'the root log and the group have leaders')

  const admin = await cluster.leaderClient()
  const { group } = groupOf(node)!.ledger
  const middle = utf8('orders')
  await expect(admin.splitGroup(group)).rejects.toMatchObject({ code: 'ERR_GROUP_ORDER' })
  expect(await admin.findMiddle(group)).toBeUndefined()
  await expect(admin.findMiddle(group.slice(1))).rejects.toMatchObject({ code: 'ERR_REQUEST_INVALID' })
  expect(await admin.splitGroup(group, middle)).toBe(1)
  await until(() => nodes.every(({ groups }) => groups.members.length === 4), 'both halves run on both nodes')
  await expect(admin.splitGroup(group, middle)).rejects.toMatchObject({ code: 'ERR_GROUP_ORDER' })
  await expect(admin.splitGroup(group.slice(1), middle)).rejects.toMatchObject({ code: 'ERR_REQUEST_INVALID' })
  const { group: half } = node.groups.members[2]!.ledger
  const stranger = new Uint8Array(16).fill(7)
  await expect(admin.moveGroup(half, { comes: stranger })).rejects.toMatchObject({ code: 'ERR_GROUP_ORDER' })
  await expect(admin.moveGroup(half, {})).rejects.toMatchObject({ code: 'ERR_GROUP_ORDER' })
  await expect(admin.moveGroup(half, { goes: half.slice(1) })).rejects.toMatchObject({ code: 'ERR_REQUEST_INVALID' })
  const goes = fromHex(nodes[1]!.peerId)
  expect(await admin.moveGroup(half, { goes })).toBe(2)
  await until(() => nodes[1]!.groups.members.length === 3, 'the second node has left a half')
  const other = toHex(node.groups.members[3]!.ledger.group)
  expect(await Promise.all(nodes.map(measuredGroups))).toEqual([new Set([toHex(half), other]), new Set([other])])
  admin.close()

  const [place] = cluster.places as [NodeCluster['places'][number]]
  const folder = join(place.folder, 'data', 'groups', id)
  expect(await readdir(folder)).toEqual(expect.arrayContaining(['signed-head', 'snapshots', 'state', 'trail']))
  await cluster.halt(place)
  // As an operator does whose `node fsck` has found damage there.
  await rm(join(folder, 'state'), { recursive: true })
  const again = await cluster.start(place)
  await until(() => again.groups.members.length === 4, 'it has made the state anew, and goes on with both halves')
  expect((await stat(folder)).isDirectory()).toBe(true)

  // Nobody knows what a replica has signed whose data are gone.
  const client = await cluster.addClient()
  expect(client).toBeGreaterThan(0)
  await until(() => again.groups.members.at(-1)!.ledger.registry.head.number >= 3, 'its groups follow the root log')
  await cluster.halt(place)
  await rename(folder, join(place.folder, 'lost'))
  const { groups } = await cluster.start(place)
  expect(groups.members.map(({ ledger }) => toHex(ledger.group))).not.toContain(id)
  expect(groups.ready().reasons).toContainEqual(expect.stringContaining(`${id}: the files`))
})

it('paces the snapshots of its groups', async () => {
  const paced = vi.spyOn(SnapshotPacer.prototype, 'paced')
  cluster = await NodeCluster.create(1, {}, 3)
  await cluster.startAll()
  const { replica } = await cluster.ready()
  await until(() => replica.status().publishedSize >= 2, 'it publishes')
  await cluster.event(manyLogs)
  const [node] = [...cluster.running.values()] as [RunningNode]
  await expect.poll(() => groupOf(node)?.snapshotIndex ?? 0).toBeGreaterThan(0)
  expect(node.member.ledger.hasEnded).toBe(true)
  expect(paced).toHaveBeenCalled()
  expect(new Set(paced.mock.contexts).size).toBe(1)
})

it('runs no group whose members were named before the node joined', async () => {
  cluster = await NodeCluster.create(2, {}, 3)
  await cluster.startAll()
  const { replica } = await cluster.ready()
  await until(() => replica.status().publishedSize >= 2, 'it publishes')
  await cluster.event(manyLogs)
  const later = await cluster.newPlace()
  const joining = await cluster.start(later, { join: true })
  await cluster.setCosigners([...cluster.places])
  const admin = await cluster.leaderClient()
  await admin.changeMembership({
    transition: 'auto',
    changes: [{ type: 'addLearner', peer: later.id }],
    addresses: [cluster.addressOf(later)],
  })
  admin.close()
  await until(() => joining.member.ledger.successors.length > 0, 'it has the end of the root log')
  await until(() => joining.groups.ready().ok, 'it is ready')
  expect(joining.groups.members).toHaveLength(1)
})
