import { CipherlogError, decode, sleep, toHex } from '@cipherlog/core'
import { erasureStatement, signedErasureStatement } from '@cipherlog/format'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { clock, poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, it } from 'vitest'
import { appliedOf, idOf, opaque } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { keepEndedMs } from '../../../../packages/server/src/pipeline/groups/ended-group.ts'
import type { GroupMember } from '../../../../packages/server/src/pipeline/group-member.ts'
import {
  keyOf,
  leaderOf,
  ManyLogs,
  type MemoryNode,
} from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'

useScheduler()

let many: ManyLogs
afterEach(() => many.stop())

const valueOf = (name: string): Uint8Array => opaque(`value ${name}`, 80)

/** The files that hold the value of a name, on all nodes. */
async function placesOf(name: string): Promise<string[]> {
  const found = await Promise.all(many.nodes.map((node) => node.holding(valueOf(name))))
  return found.flatMap((places, i) => places.map((place) => `r${i + 1} ${place}`))
}

async function leading(): Promise<MemoryNode> {
  const root = await leaderOf(many.up, (node) => node.groups.root)
  return many.up.find(({ groups }) => groups.root === root)!
}

async function letErase(name: string): Promise<void> {
  const { cluster } = many
  await many.toRoot(cluster.event(cluster.addClient(name, [{ namespaces: '*', operations: ['erase'] }])))
}

/** Erases a name in a group. @returns the leaf of the erasure. */
async function erase(of: (node: MemoryNode) => GroupMember | undefined, name: string): Promise<number> {
  const leader = await leaderOf(many.up, of)
  await until(() => leader.replica.status().publishedSize >= 2, 'the group publishes')
  await until(() => leader.ledger.registry.client(idOf('dpo')) !== undefined, 'the group knows the client')
  const dpo = await many.writerIn(leader, 'dpo')
  const { leaf, verdicts } = appliedOf(await leader.replica.propose({ ...dpo.bundle(dpo.erase(name)), receipt: false }))
  expect(verdicts).toEqual([0])
  return leaf
}

/** Whether a replica has signed that what was erased up to a leaf is gone. */
function isDone(member: GroupMember | undefined, leaf = 0): boolean {
  const signed = member?.erasures().statement
  return signed !== undefined && decode(erasureStatement, decode(signedErasureStatement, signed)[0]).leaf >= leaf
}

it('a value written before a group existed is erased on all nodes, including one outside the group', async () => {
  many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
  const fourth = many.nodes[3]!
  const alice = await many.writer()
  await many.write(alice, 'kept')
  const { group } = (await many.group()).ledger
  await (await leading()).groups.move(group, { goes: idOf('r4') })
  await until(() => fourth.groups.members.length === 1, 'the fourth has left the group')
  expect((await placesOf('before')).some((place) => place.startsWith('r4 trail'))).toBe(true)
  await letErase('dpo')
  const leaf = await erase((node) => node.group, 'before')
  const members = many.nodes.slice(0, 3)
  await until(() => members.every((node) => isDone(node.group, leaf)), 'each replica says that it is done', 40_000)
  expect(await placesOf('before')).toEqual([])
  expect(await placesOf('kept')).not.toEqual([])
  expect(many.faults).toEqual([])
})

it.each([
  ['own', 'after', 'lost'],
  ['own', 'after', 'lost with the checkpoint'],
  ['own', 'before', 'kept'],
  ['before', 'before', 'kept'],
])(
  'a node that is down and loses its group is named until its copy is gone (value %s, erased %s the move, state %s)',
  async (name, when, state) => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
    const [members, fourth] = [many.nodes.slice(0, 3), many.nodes[3]!]
    await many.write(await many.writer(), 'own')
    await letErase('dpo')
    await poll(async () => (await placesOf('own')).some((place) => place.startsWith('r4 trail'))).toBe(true)
    await fourth.stop()
    let leaf = 0
    if (when === 'before') {
      leaf = await erase((node) => node.group, name)
      await until(
        () => members.every(({ group }) => isDone(group, leaf) || group!.erasures().step === 'earlier logs'),
        'the others have erased it',
      )
    }
    await (await leading()).groups.move((await many.group()).ledger.group, { goes: idOf('r4') })
    await until(
      () => members.every(({ group }) => group!.replicator.status().configuration.voters.length === 3),
      'the group has moved',
    )
    if (when === 'after') leaf = await erase((node) => node.group, name)
    await members[0]!.stop()
    await members[0]!.start()
    const waiting = {
      statement: undefined,
      step: name === 'own' ? 'other nodes' : 'earlier logs',
      holders: [fourth.id],
    }
    for (const node of members) await poll(() => node.group?.erasures()).toMatchObject(waiting)
    const finding = () => members[0]!.groups.problems().find(({ code }) => code === 'erasure-waits')
    await poll(() => finding()?.says).toContain(fourth.id)

    if (state !== 'kept') {
      // It learns of the move in one run, so that it does not try to join the group in the next.
      fourth.loseGroupStates()
      if (state !== 'lost') await fourth.loseCheckpoint(members[0]!.group!.ledger.group)
      fourth.beforeJoin = () => Promise.reject(new CipherlogError('ERR_GROUP_DAMAGED', 'The disk fails.'))
      await fourth.start()
      const { treeSize } = (await leading()).groups.root.ledger
      await until(() => fourth.groups.root.replica.publishedSize >= treeSize, 'it knows the directory')
      await fourth.stop()
    }
    await fourth.start()
    await until(() => members.some(({ group }) => isDone(group, leaf)), 'a member signs')
    expect(await placesOf(name)).toEqual([])
    await until(() => members.every(({ group }) => isDone(group, leaf)), 'all members sign')
    await fourth.stop()
    expect(members.every(({ group }) => isDone(group, leaf))).toBe(true)
    await members[0]!.stop()
    await members[0]!.start()
    await until(() => isDone(members[0]!.group, leaf), 'a member remembers the answer after a restart')
    expect(finding()).toBeUndefined()
    expect(many.faults).toEqual([])
  },
)

it('the halves of a split group apply its erasures and their own, also to the files of the original group', async () => {
  many = await ManyLogs.start()
  const alice = await many.writer()
  const names = Array.from({ length: 6 }, (_, n) => `name ${n}`)
  for (const name of names) await many.write(alice, name)
  await letErase('dpo')
  const { group } = (await many.group()).ledger
  await erase((node) => node.group, 'name 0')
  await (await leading()).groups.split(group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(() => many.nodes.every(({ groups }) => groups.members.length === 4), 'each node has both halves')
  const halfOf = (name: string) => (node: MemoryNode) =>
    node.groups.members.find(
      ({ ledger }) => ledger.range && rangeContains(ledger.range, routingKeyOf('orders', keyOf(name))),
    )
  const leaf = await erase(halfOf('name 1'), 'name 1')
  await sleep(clock, 2_000)
  // The replicas of the ended group still have their logs.
  expect(many.nodes.some((node) => isDone(halfOf('name 1')(node), leaf))).toBe(false)

  const [first] = many.nodes as [MemoryNode]
  await first.stop()
  await first.start()
  for (const node of many.nodes) node.laterMs += 2 * keepEndedMs
  await letErase('another')
  await until(() => many.nodes.every((node) => node.left.has(toHex(group))), 'each node has left the ended group')
  const areDone = (): boolean =>
    many.nodes.every((node) => isDone(halfOf('name 0')(node)) && isDone(halfOf('name 1')(node), leaf))
  await until(areDone, 'each replica says that it is done', 40_000)
  expect([await placesOf('name 0'), await placesOf('name 1')]).toEqual([[], []])
  expect(await placesOf('name 2')).not.toEqual([])
  expect(many.faults).toEqual([])
})

it('an erasure after a split completes on an idle cluster, also after a backup, and leaves nothing in the shared log', async () => {
  many = await ManyLogs.start(['r1'])
  const [node] = many.nodes as [MemoryNode]
  const alice = await many.writer()
  await letErase('dpo')
  for (const name of ['secret', 'kept']) await many.write(alice, name)
  const { ledger } = await many.group()
  await many.toRoot(many.cluster.event({ type: 'backup' }))
  await until(() => ledger.backupPoint !== undefined, 'the group follows the backup')
  await node.groups.split(ledger.group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(() => node.groups.members.length === 4, 'the node has both halves')
  const half = ({ groups }: MemoryNode) =>
    groups.members.find(
      ({ ledger: { range } }) => range && rangeContains(range, routingKeyOf('orders', keyOf('secret'))),
    )
  const leaf = await erase(half, 'secret')
  await until(() => half(node)!.erasures().step === 'earlier logs', 'only the ended group has the value', 40_000)
  // Nothing is written to the root log any more.
  node.laterMs += 2 * keepEndedMs
  await until(() => isDone(half(node), leaf), 'the replica says that it is done', 40_000)
  expect(await placesOf('secret')).toEqual([])
  expect(await placesOf('kept')).not.toEqual([])
  expect(many.faults).toEqual([])
})

it('a replaced value is dropped from the last pack of an ended log, which never fills', async () => {
  many = await ManyLogs.start(['r1'])
  const [node] = many.nodes as [MemoryNode]
  const alice = await many.writer()
  const { ledger, replica } = await many.group()
  for (const value of ['replaced', 'newest']) {
    await replica.propose({ ...alice.bundle(alice.put('name', value)), receipt: false })
  }
  await node.groups.split(ledger.group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(() => node.groups.members.length === 4, 'the node has both halves')
  const isInTrail = async (value: string) => (await placesOf(value)).some((place) => place.includes('trail'))
  expect(await isInTrail('replaced')).toBe(true)
  await many.toRoot(many.cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } }))
  await poll(() => isInTrail('replaced')).toBe(false)
  expect(await isInTrail('newest')).toBe(true)
  expect(many.faults).toEqual([])
})

it('values from before a split are dropped from a namespace that keeps the newest ones', async () => {
  many = await ManyLogs.start()
  const alice = await many.writer()
  const { ledger, replica } = await many.group()
  const { group } = ledger
  const write = (name: string, value: string) =>
    replica.propose({ ...alice.bundle(alice.put(name, value)), receipt: false })
  await write('rare', 'rare')
  for (let i = 0; i < 600; i++) await write(`${i % 5}`, `${i}`)
  await (await leading()).groups.split(group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(() => many.nodes.every(({ groups }) => groups.members.length === 4), 'each node has both halves')
  const kept = async ({ groups }: MemoryNode): Promise<number> => {
    const trail = groups.trailOf(toHex(group))!
    let count = 0
    for (let leaf = 0; leaf < 512; leaf++) if ((await trail.readBody(leaf)).some((byte) => byte !== 0)) count++
    return count
  }
  expect(await kept(many.nodes[0]!)).toBeGreaterThan(300)
  await many.toRoot(many.cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } }))
  await poll(() => Promise.all(many.nodes.map(kept))).toEqual([1, 1, 1])
  expect((await placesOf('rare')).length).toBeGreaterThan(2)
  expect(many.faults).toEqual([])
})

/** The leaf of the root log with the value `before`, as a reader gets it. */
async function leafBefore({ ledger, replica }: GroupMember, leaf: number) {
  const query = {
    fromLeaf: leaf,
    lastLeaf: leaf,
    namespace: undefined,
    singleBodies: true,
    ...(ledger.generation > 0 && { generation: 0 }),
  }
  for await (const watched of replica.watch(query, new AbortController().signal)) return watched
  throw new Error('there is no such leaf')
}

async function indexOfBefore({ groups: { root } }: MemoryNode): Promise<number> {
  let leaf = 0
  while (!Buffer.from(await root.trail.readBody(leaf)).includes(Buffer.from(valueOf('before')))) leaf++
  return leaf
}

it('a node outside a group serves no value of the ended log, because it cannot know what is erased', async () => {
  many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
  const [first, , , fourth] = many.nodes as [MemoryNode, MemoryNode, MemoryNode, MemoryNode]
  const { group } = (await many.group()).ledger
  await (await leading()).groups.move(group, { goes: idOf('r4') })
  await until(() => fourth.groups.members.length === 1, 'the fourth has left the group')
  const leaf = await indexOfBefore(fourth)
  await expect(leafBefore(fourth.groups.root, leaf)).rejects.toMatchObject({ code: 'ERR_GROUP_ENDED' })
  expect(Buffer.from((await leafBefore(first.groups.root, leaf)).body).includes(Buffer.from(valueOf('before')))).toBe(
    true,
  )
})

it('a node that has only the other half of a split group refuses an old value while it cannot ask, and withholds it as soon as it is erased', async () => {
  many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
  const fourth = many.nodes[3]!
  await letErase('dpo')
  await (await leading()).groups.split((await many.group()).ledger.group, routingKeyOf('orders', Uint8Array.of(0x80)))
  await until(() => many.nodes.every(({ groups }) => groups.members.length === 4), 'each node has both halves')
  const key = routingKeyOf('orders', keyOf('before'))
  const half = (hasKey: boolean) => (node: MemoryNode) =>
    node.groups.members.find(({ ledger: { range } }) => range && rangeContains(range, key) === hasKey)
  const { group } = half(true)(fourth)!.ledger
  await until(() => (fourth.groups.root.ledger.directory?.entries.length ?? 0) >= 4, 'the directory has both halves')
  await (await leading()).groups.move(group, { goes: idOf('r4') })
  await until(() => half(true)(fourth) === undefined, 'the fourth has left the half with the value')
  const leaf = await indexOfBefore(fourth)
  const [{ root }, other] = [fourth.groups, half(false)(fourth)!]
  const withheld = async () => {
    const leaves = [leafBefore(other, leaf), leafBefore(root, leaf), other.replica.leaf(leaf, 0)]
    return (await Promise.all(leaves)).map((each) => each.withheld)
  }
  expect(await withheld()).toEqual([[], [], []])

  // The other half keeps its majority, but the half with the value loses it.
  await (await leading()).groups.move(other.ledger.group, { goes: idOf('r1') })
  await until(() => half(false)(many.nodes[0]!) === undefined, 'the first has left the other half')
  const away = many.nodes.slice(0, 2)
  for (const node of away) await node.stop()
  for (const read of [() => leafBefore(other, leaf), () => leafBefore(root, leaf), () => other.replica.leaf(leaf, 0)])
    await expect(read()).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_(UNAVAILABLE|NOT_LEADER)$/) })
  for (const node of away) await node.start()
  await poll(() => withheld().catch(String)).toEqual([[], [], []])

  await erase(half(true), 'before')
  // More readers than a member answers at once.
  const readers = await Promise.all(Array.from({ length: 100 }, withheld))
  expect(readers).toEqual(readers.map(() => [[1], [1], [1]]))
  expect(many.faults).toEqual([])
})

it('zeros in an ended log count as erased only if a group has erased the value', async () => {
  many = await ManyLogs.start(['r1'])
  const [node] = many.nodes as [MemoryNode]
  const readers = [await many.group(), node.groups.root]
  const leaf = await indexOfBefore(node)
  const withheld = () => Promise.all(readers.map(async (member) => (await leafBefore(member, leaf)).withheld))
  await node.groups.root.trail.erase([{ leaf, commands: [1] }])
  for (const member of readers)
    await expect(leafBefore(member, leaf)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  await letErase('dpo')
  await erase(({ group }) => group, 'before')
  expect(await withheld()).toEqual([[1], [1]])
  expect(many.faults).toEqual([])
})
