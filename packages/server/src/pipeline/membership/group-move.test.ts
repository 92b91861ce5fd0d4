import { silentLogger, toHex, utf8 } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import { idOf } from '../fixtures/cluster.fixture.ts'
import { RaftCluster, type RaftNode } from '../consensus/raft-cluster.fixture.ts'
import type { PeerFetch } from '../snapshots/peer-fetches.ts'
import { GroupMove, type GroupMoveOptions, type MoveOrder } from './group-move.ts'

useScheduler()

const peer = (name: string): string => toHex(idOf(name))
const peers = (...names: string[]): string[] => names.map(peer).sort()

const order = (number: number, { comes, goes }: { comes?: string; goes?: string }): MoveOrder => ({
  number,
  change: { type: 'move', ...(comes && { comes: idOf(comes) }), ...(goes && { goes: idOf(goes) }) },
})

let raft: RaftCluster
afterEach(() => raft.stop())

interface Surroundings {
  readonly connected?: () => boolean
  readonly open?: () => MoveOrder
  /** Default: all that is committed. */
  readonly applied?: () => number
  readonly fetch?: () => PeerFetch
}

function moveOf(
  { replicator }: RaftNode,
  { connected = () => true, open, applied, fetch }: Surroundings = {},
): GroupMove {
  const ledger = () => ({
    group: idOf('group'),
    appliedIndex: applied?.() ?? replicator.status().commitIndex,
    role: { openOrder: open?.() },
  })
  return new GroupMove({
    replicator,
    ledger: ledger as unknown as GroupMoveOptions['ledger'],
    fetches: { of: () => fetch?.(), forget() {} },
    addressOf: (peerId) => ({ peerId, peers: 'node:7001', api: 'https://node:7000' }),
    connected,
    clock: raft.clock,
    logger: silentLogger,
  })
}

/** Lets messages pass, and applies what is committed. */
async function turn(): Promise<void> {
  await raft.settle()
  raft.tick()
  for (const { replicator } of raft.nodes.values()) replicator.appliedUpTo(replicator.status().commitIndex)
}

/** Lets messages pass until a step has ended. */
async function step<T>(taken: Promise<T>): Promise<T> {
  let isOver = false
  void taken.finally(() => (isOver = true))
  for (let n = 0; n < 100 && !isOver; n++) await turn()
  return taken
}

/** Makes a node the leader. */
async function lead(name: string): Promise<RaftNode> {
  const { replicator, id } = await raft.elect()
  if (id !== peer(name)) await step(replicator.transferLeadership(peer(name)))
  return raft.elect([name])
}

/** Takes steps until the group has an answer. */
async function answerOf(move: GroupMove, asked: MoveOrder): Promise<boolean> {
  for (let n = 0; n < 50; n++) {
    const answer = await step(move.prepare(asked))
    if (answer !== undefined) return answer
    await turn()
  }
  throw new Error('the group has no answer')
}

const write = ({ replicator }: RaftNode) => step(replicator.propose(entryKinds.commandBundle, utf8('a')))

test('a node replaces another, and both memberships decide until the move is finished', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  const leader = await lead('r1')
  await write(leader)
  await raft.startNode('r4')
  const move = moveOf(leader)
  expect(await answerOf(move, order(1, { comes: 'r4', goes: 'r2' }))).toBe(true)
  const { configuration } = leader.replicator.status()
  expect([configuration.voters, configuration.votersOutgoing].map((names) => [...names].sort())).toEqual([
    peers('r1', 'r3', 'r4'),
    peers('r1', 'r2', 'r3'),
  ])
  expect(configuration.autoLeave).toBe(false)
  expect(await write(leader)).toMatchObject({ outcome: 'committed' })
  await step(move.finish(peers('r1', 'r3', 'r4')))
  await turn()
  for (const name of ['r1', 'r3', 'r4']) {
    const { voters, votersOutgoing } = raft.nodes.get(name)!.replicator.status().configuration
    expect([[...voters].sort(), votersOutgoing]).toEqual([peers('r1', 'r3', 'r4'), []])
  }
})

test('the next order ends the joint configuration of the previous one, also under another leader', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  const first = await lead('r1')
  await raft.startNode('r4')
  expect(await answerOf(moveOf(first), order(1, { comes: 'r4' }))).toBe(true)
  const second = await lead('r3')
  const move = moveOf(second)
  expect(await answerOf(move, order(2, { goes: 'r1' }))).toBe(true)
  await step(move.finish(peers('r2', 'r3', 'r4')))
  const { voters, votersOutgoing } = second.replicator.status().configuration
  expect([[...voters].sort(), votersOutgoing]).toEqual([peers('r2', 'r3', 'r4'), []])
})

test('the group declines a move and removes the new node if it has made no progress for ten minutes', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  const leader = await lead('r1')
  const move = moveOf(leader)
  const asked = order(3, { comes: 'r4', goes: 'r1' })
  for (let n = 0; n < 3; n++) expect(await step(move.prepare(asked))).toBeUndefined()
  expect(leader.replicator.status().configuration).toMatchObject({ learners: [peer('r4')], votersOutgoing: [] })
  raft.clock.ms += 10 * 60_000 + 1000
  expect(await step(move.prepare(asked))).toBe(false)
  await step(move.finish(peers('r1', 'r2', 'r3')))
  const { voters, learners } = leader.replicator.status().configuration
  expect([[...voters].sort(), learners]).toEqual([peers('r1', 'r2', 'r3'), []])
})

test('the group declines a move once the new node has been unreachable for half a minute', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  let isConnected = true
  const move = moveOf(await lead('r1'), { connected: () => isConnected })
  const asked = order(3, { comes: 'r4', goes: 'r1' })
  const after = (ms: number) => {
    raft.clock.ms += ms
    return step(move.prepare(asked))
  }
  expect([await after(0), await after(60_000)]).toEqual([undefined, undefined])
  isConnected = false
  expect([await after(29_000), await after(2_000)]).toEqual([undefined, false])
})

test('only the leader advances a move', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  await lead('r1')
  const move = moveOf(raft.nodes.get('r2')!)
  expect(await step(move.prepare(order(1, { goes: 'r3' })))).toBeUndefined()
  await step(move.finish([]))
  expect([...raft.nodes.get('r2')!.replicator.status().configuration.voters].sort()).toEqual(peers('r1', 'r2', 'r3'))
})

test('a member that was told to cancel a move declines it as the next leader, although the new node has caught up', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  await raft.startNode('r4')
  const asked = order(3, { comes: 'r4', goes: 'r1' })
  await step(moveOf(await lead('r1')).prepare(asked))
  const move = moveOf(raft.nodes.get('r2')!, { open: () => asked })
  move.cancel(3)
  const leader = await lead('r2')
  expect(await answerOf(move, asked)).toBe(false)
  expect(leader.replicator.status().configuration).toMatchObject({ learners: [peer('r4')], votersOutgoing: [] })
})

test('a cancellation has no effect on a later move, or once the configuration is joint', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  await raft.startNode('r4')
  let open = order(3, { comes: 'r4' })
  const move = moveOf(await lead('r1'), { open: () => open })
  for (const number of [3, 4]) move.cancel(number)
  open = order(4, { comes: 'r4' })
  move.cancel(3)
  expect(await answerOf(move, open)).toBe(true)
  move.cancel(4)
  expect([await answerOf(move, open), move.state?.stage]).toEqual([true, 'switching'])
})

test('a new leader takes no step before it has applied the entries of earlier leaders, which may hold a refusal', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  const leader = await lead('r1')
  await write(leader)
  const move = moveOf(leader, { applied: () => leader.replicator.leadingSince()! - 1 })
  await step(move.prepare(order(1, { goes: 'r3' })))
  expect(leader.replicator.status().configuration.votersOutgoing).toEqual([])
})

test('a move that has been copying for an hour is reported, with the command that cancels it', async () => {
  raft = await RaftCluster.start(['r1', 'r2', 'r3'])
  const asked = order(3, { comes: 'r4' })
  const move = moveOf(await lead('r1'), { open: () => asked, fetch: () => ({ starts: 1 }) as PeerFetch })
  for (let minutes = 0; minutes < 63; minutes += 9) {
    expect([await step(move.prepare(asked)), move.problems()]).toEqual([undefined, []])
    raft.clock.ms += 9 * 60_000
  }
  expect(move.problems()).toMatchObject([{ code: 'move-slow', action: expect.stringContaining('cancel') as string }])
})
