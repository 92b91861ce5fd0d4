/** Retention in logs that get no writes. The tests search the disks for the bytes of values. */
import { encode, toHex } from '@cipherlog/core'
import { bodyVerdicts, commandArguments } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import { rulesVersionMax } from '@cipherlog/registry'
import type { Command } from '@cipherlog/testkit/paper-cluster'
import { poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test, vi } from 'vitest'
import { idOf, opaque, TestCluster, Writer } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, manyLogs, MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'

useScheduler()

const dayMs = 86_400_000
let nodes: MemoryNode[]
afterEach(async () => {
  for (const node of nodes) await node.stop()
  expect(nodes.flatMap(({ faults }) => faults)).toEqual([])
})

const logs = () => nodes.flatMap(({ groups }) => groups.members)
const isPublished = (): boolean =>
  logs().every(({ ledger, replica }) =>
    logs().every((other) => other.ledger.origin !== ledger.origin || other.ledger.treeSize === replica.publishedSize),
  )

/** A record stays for 20 days. One value is replaced at once, and another expires on day 30. */
async function start(names: string[], keepMs: number, rules = 3) {
  const cluster = await TestCluster.build(names, 'all', rules)
  const network = new Map<string, MemoryNode>()
  nodes = names.map((name) => new MemoryNode(cluster, name, network))
  for (const node of nodes) await node.start()
  const alice = new Writer(cluster)
  const send = async (proposal: Proposal) =>
    (await leaderOf(nodes, ({ groups }) => groups.root)).replica.propose({ ...proposal, receipt: false })
  const write = (...commands: Command[]) => send(alice.bundle(...commands))
  const keep = (namespace: string, ms: number) =>
    send(cluster.event({ type: 'setRetention', namespace, retention: { keepMs: ms } }))
  for (const proposal of [...cluster.setup, alice.open()]) await send(proposal)
  await keep('events', 20 * dayMs)
  await keep('orders', keepMs)
  await write(alice.envelope('records', 'events'))
  const record = alice.append()
  await write(record, alice.envelope())
  const brief = alice.put('brief')
  const args = encode(commandArguments, { expiry: { type: 'after', ms: 30 * dayMs } })
  await write(alice.put('price', 'replaced'), { ...brief, head: { ...brief.head, args } })
  await write(alice.put('price', 'live'))
  const refused = alice.put('price', 'refused')
  await write({ ...refused, head: { ...refused.head, args: encode(commandArguments, { condition: {} }) } })
  const bytes = new Map(['replaced', 'brief', 'live'].map((name) => [name, opaque(`value ${name}`, 80)]))
  bytes.set('record', record.bodies.ciphertext!)
  /** The values that are in some file. */
  const stored = async (): Promise<string[]> => {
    const found = new Set<string>()
    for (const [name, value] of bytes)
      for (const node of nodes) if ((await node.holding(value)).length > 0) found.add(name)
    return [...found]
  }
  return { cluster, alice, send, write, keep, stored }
}

async function goToDay(day: number): Promise<void> {
  await until(isPublished, 'all leaves are published')
  for (const node of nodes) node.laterMs = day * dayMs
}

/** Enough for a round of every sweep on a single node. */
async function giveTicks(node = nodes[0]!): Promise<void> {
  for (let tick = 0; tick < 400; tick++) {
    node.groups.tick()
    await new Promise((resolve) => setImmediate(resolve))
  }
}

/** Requests for snapshots are seconds apart, which pass faster here. */
const soon = <T>(read: () => Promise<T>) =>
  poll(() => {
    for (const node of nodes) node.laterMs += 1000
    return read()
  })

test.each(
  ['the newest pack', 'an older pack', 'a predecessor'].flatMap((place) =>
    [0, 8].map((days) => [place, days] as const),
  ),
)(
  'bodies in %s leave every file when they are due, and nothing is appended before (kept %i days)',
  async (place, days) => {
    const { cluster, alice, send, write, stored } = await start(['r1'], days * dayMs)
    const node = nodes[0]!
    if (place === 'an older pack') for (let at = 0; at < 256; at++) await write(alice.put(`filler ${at}`))
    if (place === 'a predecessor') {
      await send(cluster.event(manyLogs))
      await leaderOf(nodes, ({ group }) => group)
    }
    const staysQuietOn = async (day: number): Promise<void> => {
      await until(isPublished, 'all leaves are published')
      await giveTicks()
      const look = async () => [logs().at(-1)!.replicator.status().commitIndex, await stored()]
      const before = await look()
      await goToDay(day)
      await giveTicks()
      expect(await look()).toEqual(before)
    }
    if (days > 0) await staysQuietOn(7)
    await goToDay(9)
    await soon(stored).toEqual(['brief', 'live', 'record'])
    await staysQuietOn(19)
    await node.stop()
    node.laterMs = 22 * dayMs
    await node.start()
    await soon(stored).toEqual(['brief', 'live'])
    await staysQuietOn(29 + days)
    await goToDay(32 + days)
    await soon(stored).toEqual(['live'])
    await staysQuietOn(400)
  },
)

test('the snapshots of all replicas are equal, although one of them has dropped nothing', async () => {
  const { stored } = await start(['r1', 'r2', 'r3'], dayMs)
  const [first, , paused] = nodes as [MemoryNode, MemoryNode, MemoryNode]
  await until(isPublished, 'all leaves are published')
  await paused.stop()
  paused.pausesRetention = true
  await paused.start()
  await goToDay(50)
  await soon(() => first.holding(opaque('value brief', 80))).toEqual([])
  await soon(() => first.groups.root.ownSnapshots.request(true)).toBe(true)
  const digests = new Map<string, string>()
  for (const node of nodes) {
    node.misses = (header, from) => {
      if (header.type === 'snapshotAnswer') digests.set(from, toHex(header.digest))
      return false
    }
  }
  await until(() => logs().every(({ ownSnapshots }) => ownSnapshots.statements.length > 1), 'all have a later snapshot')
  await poll(() => {
    for (const { ownSnapshots, ledger, snapshotIndex: index } of logs())
      ownSnapshots.receive(first.id, { type: 'snapshotQuery', group: ledger.group, index })
    return [digests.size, new Set(digests.values()).size]
  }).toEqual([3, 1])
  expect(await stored()).toHaveLength(4)
})

/** The kinds of files of a node that have a value. */
const placesOf = async (node: MemoryNode, name: string): Promise<string[]> =>
  (await node.holding(opaque(`value ${name}`, 80))).map((place) => place.split(' ')[0]!)

test('a node outside a group drops its inherited bodies, but only if a quorum calls them expired', async () => {
  const { cluster, send, stored } = await start(['r1', 'r2', 'r3'], 8 * dayMs, rulesVersionMax)
  const [first, , outside] = nodes as [MemoryNode, MemoryNode, MemoryNode]
  await send(cluster.event(manyLogs))
  const { group } = (await leaderOf(nodes, (node) => node.group)).ledger
  await until(() => nodes.every(({ groups }) => groups.root.ledger.directory?.entries.length === 2), 'it is listed')
  const root = await leaderOf(nodes, ({ groups }) => groups.root)
  await nodes.find(({ groups }) => groups.root === root)!.groups.move(group, { goes: idOf('r3') })
  await until(() => outside.group === undefined, 'the node has left')
  let expired = 0
  outside.misses = (header, from) => {
    if (header.type !== 'bodyAnswer') return false
    if (from !== first.id) header.verdicts.fill(bodyVerdicts.indexOf('required'))
    else if (header.verdicts.some((verdict) => bodyVerdicts[verdict % 4] === 'expired')) expired++
    return false
  }
  await goToDay(22)
  await soon(() => placesOf(first, 'replaced')).not.toContain('trail')
  await goToDay(24)
  await until(() => expired > 0, 'one member calls it expired')
  await giveTicks(outside)
  expect(await placesOf(outside, 'replaced')).toContain('trail')
  outside.misses = undefined
  await goToDay(27)
  await soon(stored).toEqual(['brief', 'live'])
  for (const name of ['brief', 'live']) expect(await placesOf(outside, name)).toContain('trail')
})

test.each(['a large state', 'a lagging member'])('copies wait for %s, but only for a day', async (reason) => {
  await start(['r1'], dayMs)
  const node = nodes[0]!
  const { root } = node.groups
  const status = root.replicator.status.bind(root.replicator)
  const slow = {
    state: 'probe',
    matchIndex: 1,
    nextIndex: 2,
    paused: true,
    inflight: 0,
    alive: true,
    pendingSnapshot: 0,
  } as const
  if (reason === 'a large state') vi.spyOn(root, 'stateBytes', 'get').mockReturnValue(2 ** 30)
  else vi.spyOn(root.replicator, 'status').mockImplementation(() => ({ ...status(), members: { slow } }))
  await goToDay(3)
  await soon(() => placesOf(node, 'replaced')).not.toContain('trail')
  await goToDay(3.5)
  await giveTicks()
  expect(await placesOf(node, 'replaced')).toContain('log')
  await goToDay(4.1)
  await soon(() => placesOf(node, 'replaced')).toEqual([])
})

test.each(['is lost', 'is of 0.4.0'])('copies are removed although the progress %s', async (fate) => {
  await start(['r1'], dayMs)
  const node = nodes[0]!
  vi.spyOn(node.groups.root, 'forgetDropped').mockResolvedValue(false)
  await goToDay(3)
  await soon(() => placesOf(node, 'replaced')).not.toContain('trail')
  await node.stop()
  expect(await placesOf(node, 'replaced')).toContain('log')
  const released = node.sweepMarker.read()!.logs.map(({ origin, valueRound, trails }) => ({
    origin,
    valueRound,
    trails: trails.map((trail) => ({ ...trail, copies: undefined })),
  }))
  await node.sweepMarker.write({ version: 1, logs: fate === 'is lost' ? [] : released })
  await node.start()
  await soon(() => placesOf(node, 'replaced')).toEqual([])
})
