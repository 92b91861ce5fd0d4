import { decode, every, toHex } from '@cipherlog/core'
import { group0, receipt as receiptCodec } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import { verifyReceipt } from '@cipherlog/registry'
import { clock, poll, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { RaftCluster } from '../consensus/raft-cluster.fixture.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'
import { appliedOf, nodeKeysOf, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import { PositionWaiters } from '../position-waiters.ts'
import { Marks } from '../propose/marks.ts'
import {
  CosigningNetwork,
  createReplicaDisk,
  startReplica,
  type ReplicaBench,
  type ReplicaDisk,
} from '../replica.fixture.ts'
import type { InterimMessage } from './interims.ts'

useScheduler()

type Bench = ReplicaBench<RaftReplicator>
const names = ['r1', 'r2', 'r3']
const idOf = (name: string) => toHex(nodeKeysOf(name).peerId)

let cluster: TestCluster
let raft: RaftCluster
let network: CosigningNetwork
let disks: Record<string, ReplicaDisk>
let benches: Bench[]
let leader: Bench
let writer: Writer
let stopBeat: () => void
let alter: (message: InterimMessage) => InterimMessage | undefined
let sent: InterimMessage['type'][]

const start = (name: string) =>
  startReplica({
    cluster,
    name,
    network,
    disk: disks[name]!,
    replicator: () => Promise.resolve(raft.nodes.get(name)!.replicator),
    overrides: {
      idleMarkMs: 3_600_000,
      requestMark: () => leader.replica.markRequested(),
      sendInterim(message, to) {
        sent.push(message.type)
        const altered = alter(message)
        for (const other of names.filter((each) => altered && (to ?? idOf(each)) === idOf(each)))
          network.deliver(name, other, (replica) => replica.receiveInterim(idOf(name), altered!))
      },
    },
  })

async function elect() {
  await raft.elect()
  leader = benches.find(({ replicator }) => replicator.leadingSince() !== undefined)!
}

async function crashAll(meanwhile?: () => Promise<unknown>) {
  for (const bench of benches) await bench.stop()
  await meanwhile?.()
  for (const name of names) {
    const { wal, disk } = raft.nodes.get(name)!
    await wal.close()
    await raft.startNode(name, disk)
  }
  benches = await Promise.all(names.map(start))
}

const propose = async (proposal: Proposal) =>
  appliedOf(await leader.replica.propose({ ...proposal, receipt: false })).leaf
const put = () => propose(writer.bundle(writer.put('a')))
const ask = ({ replica }: Bench, leaf: number, waitMs = 30_000) =>
  replica.newestReceipt({ leaf, waitMs, knownSize: 2, bare: false })
const withoutMarks = () => vi.spyOn(Marks.prototype, 'want').mockReturnValue()
const verified = (receipt: Uint8Array) =>
  verifyReceipt({
    receipt,
    trustPolicy: { version: 1, cluster: cluster.id, group: group0, generation: 0, witnesses: [], witnessesRequired: 0 },
  })

beforeEach(async () => {
  cluster = await TestCluster.build(names, 'values')
  raft = await RaftCluster.start(names)
  network = new CosigningNetwork()
  disks = Object.fromEntries(names.map((name) => [name, createReplicaDisk()]))
  alter = (message) => message
  sent = []
  benches = await Promise.all(names.map(start))
  await elect()
  stopBeat = every(clock, 5, () => leader.replicator.leadingSince() !== undefined && leader.replicator.tick())
  for (const event of cluster.setup) await propose(event)
  writer = new Writer(cluster)
  await propose(writer.open())
  const leaf = await propose(writer.bundle(writer.envelope()))
  for (const { replica } of [leader, ...benches]) await replica.receipt(leaf, 30_000)
})

afterEach(async () => {
  vi.restoreAllMocks()
  stopBeat()
  for (const bench of benches) await bench.stop()
  await raft.stop()
})

test('each replica proves a new leaf without an entry, a leaf or a file, and only to a client that asks for it', async () => {
  withoutMarks()
  const { publishedSize } = leader.replica
  for (const bench of benches) {
    const leaf = await put()
    const { lastIndex } = leader.replicator.status()
    const { receipt, interim } = await ask(bench, leaf)
    expect([interim, verified(receipt).checkpoint.size]).toEqual([true, leaf + 1])
    expect([leader.replicator.status().lastIndex, bench.replica.publishedSize]).toEqual([lastIndex, publishedSize])
    expect((await bench.replica.checkpoint()).checkpoint).toContain(`\n${publishedSize}\n`)
    await expect(bench.replica.receipt(leaf, 0)).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
  }
})

test('one round serves all who wait, a write alone causes none, and the files follow by themselves', async () => {
  // The leader starts a second round after a timeout. A long timeout prevents that on a busy machine.
  const { wait } = PositionWaiters.prototype
  vi.spyOn(PositionWaiters.prototype, 'wait').mockImplementation(function (this: PositionWaiters, size, ms, signal) {
    return wait.call(this, size, size === Infinity ? ms : 30_000, signal)
  })
  const leaves = [await put(), await put(), await put()]
  expect(sent).toEqual([])
  await Promise.all(leaves.map((leaf) => ask(leader, leaf)))
  expect(sent.filter((type) => type === 'signAt')).toHaveLength(1)
  for (const { replica } of benches) expect(await replica.published(leaves[2]! + 1, 30_000)).toBe(true)
})

test('the files also follow the proof of a read, if no idle mark comes', async () => {
  const leaf = await put()
  await leader.replica.newestReceipt({ leaf, waitMs: 30_000, knownSize: 2, bare: true })
  for (const { replica } of benches) expect(await replica.published(leaf + 1, 30_000)).toBe(true)
})

test('a follower gets a round for a leaf whose signatures it has dropped since', async () => {
  withoutMarks()
  const [first, second] = benches.filter((bench) => bench !== leader)
  const leaf = await put()
  await ask(first!, leaf)
  for (let round = 0; round < 6; round++) await ask(leader, await put())
  expect((await ask(second!, leaf)).interim).toBe(true)
})

test('no replica signs before its head is durable', async () => {
  withoutMarks()
  const disk = Promise.withResolvers<void>()
  const before = vi.fn<() => Promise<void>>(() => disk.promise)
  for (const name of names) disks[name]!.interimHead.before = before
  const answer = ask(leader, await put())
  await poll(() => before.mock.calls.length).toBe(3)
  const early = [...sent]
  disk.resolve()
  expect(early).not.toContain('interimSignature')
  expect((await answer).interim).toBe(true)
})

test.each<[string, typeof alter]>([
  ['do not know the messages', () => undefined],
  ['send lines that are no signatures', (message) => ({ ...message, cosignerLine: 'x' })],
  ['name another root', (message) => ({ ...message, rootHash: new Uint8Array(32) })],
])('a mark serves the callers of every replica if the peers %s', async (_, conduct) => {
  alter = conduct
  for (const bench of benches) {
    const leaf = await put()
    const { receipt, interim } = await ask(bench, leaf)
    expect([interim, verified(receipt).leafIndex]).toEqual([false, leaf])
  }
})

test.each([
  ['a change of cosigners', () => cluster.cosignerSet(['r1', 'r2'])],
  ['a new client', () => cluster.addClient('bob', [])],
])('nothing interim is signed before %s is published', async (_, operation) => {
  await propose(cluster.event(operation()))
  const { interim } = await ask(leader, await put())
  expect([interim, sent]).toEqual([false, []])
})

test.each<[string, (bench: Bench) => Promise<unknown>]>([
  ['a clean stop', ({ replica }) => replica.drain()],
  ['a request for the file `checkpoint`', ({ replica }) => replica.trailFile('checkpoint')],
])('%s publishes the leaf of a receipt first', async (_, act) => {
  for (const bench of benches.filter((each) => each !== leader)) {
    const marks = withoutMarks()
    const leaf = await put()
    await ask(bench, leaf)
    marks.mockRestore()
    await act(bench)
    expect(bench.replica.publishedSize).toBeGreaterThan(leaf)
  }
})

test('after a crash of all replicas, a signer does not deny the leaf of a receipt, and publishes it later', async () => {
  const marks = withoutMarks()
  const leaf = await put()
  const { receipt } = await ask(leader, leaf)
  await crashAll()
  const signer = benches.find(({ name }) => name === leader.name)!
  expect(signer.trail.size).toBeLessThanOrEqual(leaf)
  await expect(signer.replica.receipt(leaf, 0)).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
  marks.mockRestore()
  await elect()
  expect(decode(receiptCodec, await leader.replica.receipt(leaf, 30_000)).leafRecord).toEqual(
    decode(receiptCodec, receipt).leafRecord,
  )
  expect(benches.flatMap(({ faults }) => faults)).toEqual([])
})

test('a replica stops if its replay finds another root than it has signed', async () => {
  const leaf = await put()
  await crashAll(() => disks['r3']!.interimHead.write(leaf + 1, new Uint8Array(32)))
  await elect()
  await poll(() => String(benches[2]!.faults[0])).toContain('signed another root')
})

test('a replica signs no new batch while its replay is short of the tree that it has signed', async () => {
  const leaf = await put()
  await crashAll(() => disks['r3']!.interimHead.write(leaf + 10, new Uint8Array(32)))
  await elect()
  for (const { replica } of [leader, ...benches]) await replica.receipt(leaf, 30_000)
  expect(names.map((name) => disks[name]!.signedHead.read()!.size)).toEqual([leaf + 2, leaf + 2, leaf])
})
