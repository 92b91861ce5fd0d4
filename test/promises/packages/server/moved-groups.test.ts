import { NotLeaderError, sleep, toHex } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { clock, poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it } from 'vitest'
import { idOf, type Writer } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import type { GroupMember } from '../../../../packages/server/src/pipeline/group-member.ts'
import {
  has,
  keyOf,
  leaderOf,
  ManyLogs,
  type MemoryNode,
} from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'

useScheduler()

let many: ManyLogs | undefined
afterEach(async () => {
  await many?.stop()
  many = undefined
})

/** The root log's leader, which gives the orders. */
async function leading(): Promise<MemoryNode> {
  const root = await leaderOf(many!.up, (node) => node.groups.root)
  return many!.up.find(({ groups }) => groups.root === root)!
}

/** Has the leader give an order. A replica that leads no longer when it gets one has written nothing. */
async function ordered(give: (leader: MemoryNode) => Promise<number>): Promise<MemoryNode> {
  for (;;) {
    const leader = await leading()
    const isGiven = await give(leader).then(
      () => true,
      (error: unknown) => {
        if (error instanceof NotLeaderError) return false
        throw error
      },
    )
    if (isGiven) return leader
    await sleep(clock, 20)
  }
}

const entryOf = (node: MemoryNode, group: Uint8Array): GroupEntry =>
  node.groups.root.ledger.directory!.entries.find((entry) => toHex(entry.group) === toHex(group))!

/** Exchanges nodes of a group, and waits until the directory has its new members. */
async function move(group: Uint8Array, { comes, goes }: { comes?: string; goes?: string }): Promise<void> {
  const change = { ...(comes && { comes: idOf(comes) }), ...(goes && { goes: idOf(goes) }) }
  const leader = await ordered(({ groups }) => groups.move(group, change))
  const isDone = (): boolean => {
    const members = membersOf(entryOf(leader, group))
    return (comes === undefined || members.has(toHex(idOf(comes)))) && !(goes && members.has(toHex(idOf(goes))))
  }
  await until(isDone, `the directory has the group without ${goes} and with ${comes}`)
}

/** Splits a group in the middle of the hidden keys. @returns the entries of both halves. */
async function split(group: Uint8Array, at: number): Promise<[GroupEntry, GroupEntry]> {
  const leader = await ordered(({ groups }) => groups.split(group, routingKeyOf('orders', new Uint8Array(16).fill(at))))
  await until(() => entryOf(leader, group).successors !== undefined, 'the group has ended')
  const [lower, upper] = entryOf(leader, group).successors!.map((next) => entryOf(leader, next))
  return [lower!, upper!]
}

const replicaOf = (node: MemoryNode, { group }: GroupEntry): GroupMember | undefined => node.groups.find(toHex(group))
const membersOf = (entry: GroupEntry): Set<string> => new Set(entry.members.members.map(({ peerId }) => toHex(peerId)))

describe('a node joins a group', () => {
  it('without having had its predecessor log, and proves the values written there', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'], [3])
    const [first, , , fourth] = many.nodes as [MemoryNode, MemoryNode, MemoryNode, MemoryNode]
    const alice: Writer = await many.writer()
    const names = Array.from({ length: 8 }, (_, n) => `name ${n}`)
    for (const name of names) await many.write(alice, name)
    const { group } = (await many.group()).ledger
    await move(group, { goes: 'r4' })
    const [lower, upper] = await split(group, 0x80)
    const [, last] = await split(upper.group, 0xc0)
    await fourth.start()
    await until(() => fourth.groups.root.ledger.directory?.entries.length === 6, 'it has the directory')
    expect(fourth.groups.members).toHaveLength(1)
    for (const entry of [lower, last]) await move(entry.group, { comes: 'r4', goes: 'r1' })
    await until(() => [lower, last].every((entry) => replicaOf(fourth, entry) !== undefined), 'it has both groups')
    expect([fourth.begun, fourth.groups.members.length]).toEqual([[], 3])
    await until(() => [lower, last].every((entry) => replicaOf(first, entry) === undefined), 'the first has left them')
    let found = 0
    for (const entry of [lower, last]) {
      const { replica, ledger } = replicaOf(fourth, entry)!
      for (const name of [...names, 'before']) {
        if (!rangeContains(ledger.range!, routingKeyOf('orders', keyOf(name)))) continue
        const { value } = await replica.value({ namespace: 'orders', key: keyOf(name), linearizable: false })
        expect(value?.tlogProof).toContain(name === 'before' ? '/0\n' : `/${toHex(group)}/1\n`)
        found++
      }
    }
    expect(found).toBeGreaterThan(0)
    expect(many.faults).toEqual([])
  })

  it('once, also if its state arrives while the node begins to fetch another group', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
    const fourth = many.nodes[3]!
    const { group } = (await many.group()).ledger
    await move(group, { goes: 'r4' })
    const halves = await split(group, 0x80)
    const before = fourth.arrivals
    fourth.misses = ({ type }) => type === 'chunk'
    fourth.beforeJoin = async () => {
      if (fourth.arrivals !== before + 2) return
      fourth.misses = undefined
      await until(() => !halves.some((half) => fourth.groups.isJoining(toHex(half.group))), 'the first half is here')
    }
    for (const half of halves) await ordered(({ groups }) => groups.move(half.group, { comes: idOf('r4') }))
    await until(() => halves.every((half) => replicaOf(fourth, half)) || fourth.faults.length > 0, 'it has both halves')
    expect([many.faults, fourth.arrivals - before]).toEqual([[], 2])
  })

  it('whose log it had begun before a crash', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3'], [2])
    const third = many.nodes[2]!
    await many.write(await many.writer(), 'a')
    third.crashesInBegin = true
    await third.start()
    await until(() => third.faults.length > 0, 'it has begun the log of the group')
    await third.stop()
    third.faults.length = 0
    third.lacksData = true
    await third.start()
    await until(() => has(third, 'a') || third.faults.length > 0, 'it has the data of the group')
    expect(many.faults).toEqual([])
  })
})

it('a node joins a group although most members from its last snapshot are gone', async () => {
  many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4', 'r5', 'r6'])
  const [, , third, , , sixth] = many.nodes as [MemoryNode, MemoryNode, MemoryNode, MemoryNode, MemoryNode, MemoryNode]
  const alice = await many.writer()
  await many.write(alice, 'a')
  const { group } = (await many.group()).ledger
  for (const away of ['r4', 'r5', 'r6']) await move(group, { goes: away })
  // The first snapshot of the half names the first three nodes, and it gets no other.
  const [half] = await split(group, 0x80)
  await move(half.group, { comes: 'r4', goes: 'r1' })
  await move(half.group, { comes: 'r5', goes: 'r2' })
  await third.stop()
  await move(half.group, { comes: 'r6', goes: 'r3' })
  await until(() => replicaOf(sixth, half) !== undefined, 'it has the data')
  expect(many.faults).toEqual([])
})

describe('a node that has left a group', () => {
  it('rejoins only on a later order, keeps its term and vote, and never signs two roots for one size', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
    const [first] = many.nodes as [MemoryNode]
    const alice = await many.writer()
    const { group } = (await many.group()).ledger
    const name = toHex(group)
    await move(group, { goes: 'r4' })
    for (const round of [0, 1]) {
      await many.write(alice, `with the first ${round}`)
      const before = first.logOf(group).hardState!
      const signed = first.signedSizeOf(group)
      expect(before.term).toBeGreaterThan(1)
      await move(group, { goes: 'r1' })
      await until(() => first.left.has(name) && first.group === undefined, 'the first has left')
      await until(() => first.logOf(group).refs.length === 0, 'its log is empty')
      const { term, votedFor } = first.logOf(group).hardState!
      expect(term).toBeGreaterThanOrEqual(before.term)
      if (term === before.term) expect(votedFor).toBe(before.votedFor)
      expect(first.signedSizeOf(group)).toBeGreaterThanOrEqual(signed)
      for (const restart of [first, many.nodes[1]!]) {
        await restart.stop()
        await restart.start()
      }
      await many.write(alice, `without it ${round}`)
      expect(first.group).toBeUndefined()
      await move(group, { comes: 'r1' })
      await until(() => has(first, `without it ${round}`), 'it has the data again')
      expect(first.logOf(group).hardState!.term).toBeGreaterThanOrEqual(term)
      expect([first.left.has(name), first.begun.length]).toEqual([false, 1])
      await first.stop()
      await first.start()
    }
    // It counts: the group continues with it alone beside one other.
    const isJoint = (): boolean => first.group!.replicator.status().configuration.votersOutgoing.length > 0
    await until(() => !isJoint(), 'the move is finished')
    await many.nodes[1]!.stop()
    await many.write(alice, 'last')
    await until(() => has(first, 'last'), 'it follows')
    expect(many.faults).toEqual([])
  })

  it('learns of its removal although it and all nodes that it knew were offline when the move ended', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4', 'r5', 'r6'])
    const [first, ...others] = many.nodes as [MemoryNode, ...MemoryNode[]]
    const alice = await many.writer()
    await many.write(alice, 'a')
    const { group } = (await many.group()).ledger
    for (const away of ['r4', 'r5', 'r6']) await move(group, { goes: away })
    await first.stop()
    await move(group, { comes: 'r4', goes: 'r1' })
    await move(group, { comes: 'r5', goes: 'r2' })
    await move(group, { comes: 'r6', goes: 'r3' })
    await first.start()
    expect(first.group).toBeDefined()
    await until(() => first.group === undefined && first.left.has(toHex(group)), 'it has left')
    await many.write(alice, 'b')
    await until(() => others.slice(2).every((node) => has(node, 'b')), 'the new members have it')
    await until(() => others.slice(0, 2).every((node) => node.group === undefined), 'the other old members have left')
    expect(many.faults).toEqual([])
  })

  it('keeps its part of the trail until the new members have it', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'], [3], 260)
    const [first, , , fourth] = many.nodes as [MemoryNode, MemoryNode, MemoryNode, MemoryNode]
    const alice = await many.writer()
    const { group } = (await many.group()).ledger
    const name = toHex(group)
    await move(group, { goes: 'r4' })
    // Enough that a snapshot does not hold the first leaves.
    for (let n = 0; n < 270; n++) await many.write(alice, `name ${n}`)
    await move(group, { goes: 'r2' })
    await fourth.start()
    await move(group, { comes: 'r4', goes: 'r3' })
    await move(group, { goes: 'r1' })
    await until(() => fourth.group !== undefined && first.left.has(name), 'the fourth has the group alone')
    const { replica } = fourth.group!
    const { value } = await replica.value({ namespace: 'orders', key: keyOf('name 0'), linearizable: false })
    expect(value?.tlogProof).toContain(`/${name}/1\n`)
    await until(() => fourth.group!.trail.trailFrom === 0, 'it has the whole trail')
    await until(() => first.removedTrails.includes(name), 'the first has deleted its part')
    expect(many.faults).toEqual([])
  })
})

describe('a move', () => {
  it('is refused if the incoming node is dead, and another node can join instead', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4', 'r5'], [3, 4])
    const alice = await many.writer()
    const { group } = (await many.group()).ledger
    const name = toHex(group)
    for (const away of ['r4', 'r5']) await move(group, { goes: away })
    const leader = await leading()
    await leader.groups.move(group, { comes: idOf('r4'), goes: idOf('r1') })
    await until(() => entryOf(leader, group).order !== undefined, 'the directory has the order')
    await expect(leader.groups.move(group, { comes: idOf('r5') })).rejects.toMatchObject({ code: 'ERR_GROUP_ORDER' })
    await until(
      () => many!.up.every(({ group: log }) => log!.ledger.role.openOrder !== undefined),
      'the group knows it',
    )
    await until(
      () => many!.up.some((node) => node.group!.replicator.status().configuration.learners.length > 0),
      'it waits',
    )
    for (const node of many.up) node.laterMs += 11 * 60_000
    await until(() => entryOf(leader, group).order === undefined, 'the group has said no')
    expect(membersOf(entryOf(leader, group)).size).toBe(3)

    const [, , , fourth, fifth] = many.nodes as MemoryNode[]
    await fifth!.start()
    await move(group, { comes: 'r5', goes: 'r1' })
    await many.write(alice, 'a')
    await until(() => has(fifth!, 'a'), 'the fifth has the data')
    await fourth!.start()
    await until(() => fourth!.groups.root.ledger.directory !== undefined, 'the fourth is back')
    expect([fourth!.group, fourth!.left.has(name)]).toEqual([undefined, false])
    expect(many.faults).toEqual([])
  })
})

/** A group of eight chunks that has been ordered to a fourth node, whose line delivers only the chunks that a test allows. */
async function slowMove() {
  many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'], [], 100)
  const fourth = many.nodes[3]!
  const alice = await many.writer()
  const { group } = (await many.group()).ledger
  await move(group, { goes: 'r4' })
  await until(() => fourth.left.has(toHex(group)), 'the fourth has left')
  const leader = await many.group()
  for (let n = 0; n < 16; n++) {
    const bundle = alice.bundle(alice.put(`large ${n}`, new Uint8Array(500_000).fill(n + 1)))
    await leader.replica.propose({ ...bundle, receipt: false })
  }
  for (let n = 0; leader.ledger.treeSize < 102; n++) await many.write(alice, `small ${n}`)
  await until(() => many!.up.every((node) => node === fourth || node.group!.stateBytes > 8e6), 'it has a snapshot')
  const line = { delivers: 0, sentByLeader: -1 }
  fourth.misses = (header, from) => {
    if (header.type !== 'chunk' || header.chunk === undefined) return false
    if (from === leader.replicator.status().leaderId) line.sentByLeader = Math.max(line.sentByLeader, header.chunk)
    return header.chunk >= line.delivers
  }
  const root = await ordered(({ groups }) => groups.move(group, { comes: idOf('r4'), goes: idOf('r1') }))
  await until(() => line.sentByLeader >= 0, 'the fourth asks for its first chunk')
  const pass = (minutes: number): void => {
    for (const node of many!.up) node.laterMs += minutes * 60_000
  }
  return { group, fourth, alice, line, pass, entry: () => entryOf(root, group) }
}

describe('a move behind a slow line', () => {
  it('finishes although it takes longer than ten minutes', async () => {
    const { fourth, line, pass, entry } = await slowMove()
    for (let step = 0; step < 2; step++) {
      const sent = line.sentByLeader
      line.delivers = sent + 1
      await until(() => line.sentByLeader > sent, 'the fourth asks for a further chunk')
      pass(9)
      await sleep(clock, 600)
    }
    line.delivers = Infinity
    await until(() => entry().order === undefined, 'the group has answered')
    expect(membersOf(entry())).toContain(fourth.id)
    expect(many!.faults).toEqual([])
  })

  it('keeps the snapshot that the node fetches beside two newer ones, until the node stops advancing', async () => {
    const { fourth, alice, pass } = await slowMove()
    const leader = await many!.group()
    const { ownSnapshots, ledger } = leader
    const { digest } = ownSnapshots.fetches.of(fourth.id)!
    // The fourth node would give up a fetch that gets no chunks, and begin a newer snapshot, which would be kept instead.
    await fourth.stop()
    ownSnapshots.receive(toHex(idOf('r9')), { type: 'chunkRequest', group: ledger.group, digest, chunk: 0 })
    const writeUpTo = async (treeSize: number): Promise<void> => {
      while (ledger.treeSize < treeSize) await many!.write(alice, `leaf ${ledger.treeSize}`)
    }
    await writeUpTo(300)
    const before = leader.snapshotIndex
    await writeUpTo(402)
    await until(() => leader.replicator.status().compactedIndex > before, 'the log is compacted after the pruning')
    expect(Math.floor(ownSnapshots.oldestTreeSize / 100)).toBe(1)
    pass(6)
    await until(() => ownSnapshots.oldestTreeSize >= 200, 'the snapshot is removed, although the group is idle')
    expect(many!.faults).toEqual([])
  })

  it('is given up if no chunk arrives', async () => {
    const { fourth, pass, entry } = await slowMove()
    const leader = await many!.group()
    // The requests for its first few chunks still count as progress.
    while (leader.move!.state?.stage === 'copying') {
      pass(11)
      await sleep(clock, 600)
    }
    await until(() => entry().order === undefined, 'the group has answered')
    expect(membersOf(entry())).not.toContain(fourth.id)
    await until(() => leader.move!.state?.stage === 'declined', 'the learner is removed')
    expect([leader.move!.state?.reason, many!.faults]).toEqual(['stalled', []])
  })
})

it('a node that has lost the record of its earlier part in a group says why the group does not come back', async () => {
  many = await ManyLogs.start()
  const { group } = (await many.group()).ledger
  const third = many.nodes[2]!
  await move(group, { goes: 'r3' })
  await until(() => third.left.has(toHex(group)) && third.group === undefined, 'the node has left')
  await third.stop()
  third.left.set(toHex(group), Number.MAX_SAFE_INTEGER)
  await third.start()
  await ordered(({ groups }) => groups.move(group, { comes: idOf('r3') }))
  const advice = () => third.groups.problems().find(({ code }) => code === 'move-slow')?.action
  await poll(advice).toContain(`groups cancel ${toHex(group)}`)
})
