/** Nodes with a damaged state, with a damaged group, and with a disk that was set back. */
import { cpSync, existsSync, globSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorCode, toHex, utf8 } from '@cipherlog/core'
import { fsck, loggedChanges } from '@cipherlog/storage'
import { until } from '@cipherlog/testkit/eventually'
import { afterEach, expect, test } from 'vitest'
import { NodeCluster, type NodePlace } from '../../../../packages/server/src/host/cluster.fixture.ts'
import type { RunningNode } from '../../../../packages/server/src/host/node.ts'

let cluster: NodeCluster
afterEach(() => cluster.stop())

const dataOf = (place: NodePlace, ...path: string[]): string => join(place.folder, 'data', ...path)
const problemsOf = async (place: NodePlace) => (await fsck(dataOf(place))).problems
const scrubbing = (place: NodePlace, scrubBytesPerSecond: number) => ({
  storage: { ...cluster.config(place).storage, scrubBytesPerSecond },
})

/** Flips a bit of the newest file. Older tables are shared with other groups. */
function flip(pattern: string): void {
  const file = globSync(pattern).sort().at(-1)!
  const bytes = readFileSync(file)
  bytes[30]! ^= 1
  writeFileSync(file, bytes, { flag: 'r+' })
}

/** Waits until these groups of a node have applied a new key event, and published it. Only then is a rebuilt trail on disk. */
async function expectServing(node: RunningNode, groups: readonly string[]): Promise<void> {
  await cluster.addClient(true)
  const number = Math.max(...[...cluster.running.values()].map(({ member }) => member.ledger.registry.head.number))
  await until(
    () => groups.every((group) => memberOf(node, group)?.ledger.registry.head.number === number),
    'they serve',
  )
  for (const group of groups) {
    const { treeSize } = memberOf(node, group)!.ledger
    await until(() => memberOf(node, group)!.replica.status().publishedSize >= treeSize, 'they publish')
  }
}

const memberOf = ({ groups }: RunningNode, group: string) =>
  groups.members.find(({ ledger }) => toHex(ledger.group) === group)

async function startPublishing(): Promise<void> {
  await cluster.startAll()
  await until(
    () => [...cluster.running.values()].every(({ replica }) => replica.status().publishedSize >= 2),
    'all publish',
  )
}

/** Starts three nodes with two groups, and stops one that does not lead the root log. */
async function withGroups() {
  cluster = await NodeCluster.create(3, {}, 3)
  await startPublishing()
  await cluster.addClient(true)
  await cluster.event({ type: 'groups', membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000 })
  const nodes = [...cluster.running.values()]
  await until(() => nodes.every(({ groups }) => (groups.members[1]?.snapshotIndex ?? 0) > 0), 'the group has begun')
  const admin = await cluster.leaderClient()
  await admin.splitGroup(nodes[0]!.groups.members[1]!.ledger.group, utf8('m')).finally(() => admin.close())
  await until(
    () => nodes.every(({ groups }) => [2, 3].every((i) => (groups.members[i]?.snapshotIndex ?? 0) > 0)),
    'it is split',
  )
  const groups = nodes[0]!.groups.members.slice(2).map(({ ledger }) => toHex(ledger.group)) as [string, string]
  const { peerId } = await cluster.ready()
  const place = cluster.places.find(({ id }) => id !== peerId)!
  await expectServing(cluster.running.get(place.id)!, groups)
  await cluster.halt(place)
  return { place, groups }
}

test.each(['in the background', 'before a snapshot'])(
  'a single node finds damage %s, and rebuilds its state',
  async (when) => {
    cluster = await NodeCluster.create(1, {}, 3)
    const place = cluster.places[0]!
    await startPublishing()
    await cluster.addLeaves(3)
    await cluster.halt(place)
    const { member } = await cluster.start(place, scrubbing(place, when === 'in the background' ? 2 ** 30 : 0))
    await cluster.ready()
    flip(dataOf(place, 'state/*/*.ldb'))
    if (when === 'before a snapshot') await member.ownSnapshots.request(true)
    await expect.poll(() => cluster.faults.map(errorCode)).toEqual(['ERR_STATE_DAMAGED'])
    await cluster.halt(place)
    expect(globSync(dataOf(place, 'snapshots/*/manifest'))).toEqual([])
    expect(await problemsOf(place)).toMatchObject([{ store: 'state', remedy: 'start' }])
    const node = await cluster.start(place)
    await cluster.addLeaves(1)
    expect([node.member.ledger.registry.head.number, existsSync(dataOf(place, 'state.damaged'))]).toEqual([4, false])
  },
)

test('a node whose state and log are both damaged keeps its trail for a rescue', async () => {
  cluster = await NodeCluster.create(1, {}, 3)
  const place = cluster.places[0]!
  await startPublishing()
  await cluster.addLeaves(3)
  await cluster.halt(place)
  const pack = () => readFileSync(dataOf(place, 'trail/tile/bundle/000'))
  const before = pack()
  const signature = (await loggedChanges(dataOf(place, 'trail'), 0))!.keyEvents[0]!.signed.subarray(-32)
  for (const file of globSync(dataOf(place, 'wal/*'))) {
    const bytes = readFileSync(file)
    for (let at; (at = bytes.indexOf(signature)) >= 0;) bytes[at]! ^= 1
    writeFileSync(file, bytes, { flag: 'r+' })
  }
  flip(dataOf(place, 'state/*/MANIFEST-*'))
  for (const _ of [1, 2]) await expect(cluster.start(place)).rejects.toThrow('backup --node')
  expect(pack().equals(before)).toBe(true)
})

test('a group rebuilds its state from its snapshot or its peers, and worse damage leaves the other group serving', async () => {
  const { place, groups } = await withGroups()
  const [group, other] = groups
  const at = (path: string): string => dataOf(place, 'groups', group, path)

  let node = await cluster.start(place, scrubbing(place, 2 ** 30))
  const before = groups.map((each) => memberOf(node, each))
  flip(at('state/*/*.ldb'))
  await until(() => memberOf(node, group) !== before[0], 'the damage is found')
  await expectServing(node, groups)
  expect(memberOf(node, other)).toBe(before[1])
  await cluster.halt(place)

  for (const file of ['manifest', 'manifest.copy']) {
    flip(at(`snapshots/*/${file}`))
    expect(await problemsOf(place)).toMatchObject([{ store: 'snapshots', group, remedy: 'start' }])
    await expectServing(await cluster.start(place), groups)
    await cluster.halt(place)
    expect(await problemsOf(place)).toEqual([])
  }

  for (const path of ['state/*/MANIFEST-*', 'snapshots/*/stream']) flip(at(path))
  expect(await problemsOf(place)).toMatchObject([
    { store: 'state', group },
    { store: 'snapshots', group },
  ])
  await expectServing(await cluster.start(place), groups)
  await cluster.halt(place)
  expect([await problemsOf(place), existsSync(at('state.damaged'))]).toEqual([[], false])

  writeFileSync(at('trail/checkpoint'), Uint8Array.of(0xff))
  expect((await problemsOf(place)).at(-1)).toMatchObject({ store: 'trail', group })
  await expectServing(await cluster.start(place), groups)
  await cluster.halt(place)
  expect(await problemsOf(place)).toEqual([])

  for (const [store, damage] of [
    ['signed-head', () => flip(at('signed-head'))],
    ['signed-head', () => rmSync(at(''), { recursive: true })],
  ] as const) {
    damage()
    expect(await problemsOf(place)).toContainEqual(expect.objectContaining({ store, group }))
    node = await cluster.start(place)
    await expectServing(node, [other])
    expect(memberOf(node, group)).toBeUndefined()
    expect(node.groups.ready().reasons).toContainEqual(expect.stringContaining(`${group}: the files`))
    await cluster.halt(place)
  }
  expect(cluster.faults).toEqual([])
})

test('a node whose disk was set back recovers all its logs before it takes part again', async () => {
  const { place, groups } = await withGroups()
  const old = join(place.folder, 'old')
  cpSync(dataOf(place), old, { recursive: true })
  // Only a leader that has received the lost acknowledgements has the evidence, so no election may follow them.
  const patient = { tuning: { ...cluster.config(place).tuning, electionTicks: 100_000 } }
  for (const other of cluster.places.filter((each) => each !== place)) await cluster.halt(other)
  await cluster.startAll(patient)
  const leader = [...cluster.running.values()].find(({ peerId }) => peerId !== place.id)!.member.replicator
  await expect.poll(() => (leader.campaign(), leader.status().role), { interval: 300 }).toBe('leader')
  await cluster.addLeaves(2)
  const { commitIndex } = leader.status()
  await until(() => leader.status().members[place.id]!.matchIndex >= commitIndex, 'it has acknowledged')
  await cluster.halt(place)
  rmSync(dataOf(place), { recursive: true })
  renameSync(old, dataOf(place))

  // The heartbeat may arrive during the start or after it.
  await cluster.start(place).catch((error: unknown) => expect(errorCode(error)).toBe('ERR_WAL_SET_BACK'))
  await expect.poll(() => errorCode(cluster.faults[0])).toBe('ERR_WAL_SET_BACK')
  for (const each of cluster.places) if (cluster.running.has(each.id)) await cluster.halt(each)
  const recovering = (await fsck(dataOf(place))).wal!.groups.filter(({ doubt }) => doubt?.termUnknown)
  expect(recovering.map(({ group }) => group)).toEqual(expect.arrayContaining(['0'.repeat(32), ...groups]))
  await cluster.startAll()
  await expectServing(cluster.running.get(place.id)!, groups)
  // The leaders of several groups may bring the evidence at once.
  expect(new Set(cluster.faults.map(errorCode))).toEqual(new Set(['ERR_WAL_SET_BACK']))
})
