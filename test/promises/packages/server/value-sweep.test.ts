import { auditTrail, trailFiles } from '@cipherlog/audit'
import { encode, silentLogger } from '@cipherlog/core'
import { commandArguments, group0 } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import type { Command } from '@cipherlog/testkit/paper-cluster'
import { poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import { appliedOf, TestCluster, Writer } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, ManyLogs, MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'
import { LogProgress } from '../../../../packages/server/src/pipeline/retention/sweep-progress.ts'
import { DiskReserve } from '../../../../packages/server/src/pipeline/space/disk-reserve.ts'
import { ValueSweep } from '../../../../packages/server/src/pipeline/retention/value-sweep.ts'

useScheduler()

const dayMs = 86_400_000
let node: MemoryNode
afterEach(() => node.stop())

const ofNewSweep = () => ({ progress: new LogProgress(), reserve: new DiskReserve(), logger: silentLogger })

/** A node whose namespace `orders` keeps values for a week, and that takes no snapshots by itself. */
async function started(bodiesMax: number) {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  node = new MemoryNode(cluster, 'r1', new Map())
  await node.start()
  const root = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const send = (proposal: Proposal) => root.replica.propose({ ...proposal, receipt: true })
  const keep = cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 7 * dayMs } })
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope()), keep]) await send(proposal)
  const leaves = new Map<string, number>()
  const write = async (label: string, command: Command): Promise<void> => {
    leaves.set(label, appliedOf(await send(alice.bundle(command))).leaf)
  }
  const fillPack = async (): Promise<void> => {
    for (const end = root.trail.size + 256; root.trail.size < end;) {
      await root.replica.propose({ ...alice.bundle(alice.put('filler')), receipt: false })
    }
    await send(alice.bundle(alice.put('filler')))
  }
  /** The labels of the bodies that a new sweep, as after a restart, leaves on that day. */
  const keptOn = async (day: number): Promise<string[]> => {
    node.laterMs = day * dayMs
    const { leaf: newest } = appliedOf(await send(alice.bundle(alice.put('clock'))))
    const { ledger, trail, replica, ownSnapshots } = root
    await until(() => replica.status().publishedSize > newest, 'the time is published')
    const faults: unknown[] = []
    const sweep = new ValueSweep(
      { ledger, trail, replica, ownSnapshots, isEnded: true, areVotersConnected: true },
      { ...ofNewSweep(), olderTrails: () => new Map(), onFatal: (error) => faults.push(error), bodiesMax },
    )
    await sweep.tick()
    expect([...faults, ...node.faults]).toEqual([])
    const kept: string[] = []
    for (const [label, leaf] of leaves) if ((await trail.readBody(leaf)).some((byte) => byte !== 0)) kept.push(label)
    return kept
  }
  return { alice, write, fillPack, keptOn }
}

const changed = (command: Command, head: Partial<Command['head']>): Command => ({
  ...command,
  head: { ...command.head, ...head },
})

test.each([1, 1000])(
  'a value stays for its retention after its replacement, deletion or expiry, with room for %i in memory',
  async (bodiesMax) => {
    const { alice, write, fillPack, keptOn } = await started(bodiesMax)
    const args = encode(commandArguments, { expiry: { type: 'after', ms: 34 * dayMs } })
    for (const name of ['current', 'replaced', 'deleted']) await write(name, alice.put(name))
    await write('expires', changed(alice.put('expires'), { args }))
    await fillPack()
    await write('hot 1', alice.put('hot', '1'))
    await fillPack()
    const first = ['current', 'replaced', 'deleted', 'expires', 'hot 1']
    expect(await keptOn(30)).toEqual(first)

    await write('replacement', alice.put('replaced', 'by mistake'))
    await write('hot 2', alice.put('hot', '2'))
    expect(await keptOn(32)).toEqual([...first, 'replacement', 'hot 2'])
    await write('deletion', changed(alice.put('deleted'), { op: 'delete' }))
    await write('rejected', changed(alice.put('current', 'no'), { args: encode(commandArguments, { condition: {} }) }))
    expect(await keptOn(36.9)).toEqual([...first, 'replacement', 'hot 2', 'deletion', 'rejected'])

    await write('hot 3', alice.put('hot', '3'))
    const newest = ['replacement', 'hot 2', 'deletion', 'rejected', 'hot 3']
    expect(await keptOn(37.1)).toEqual(['current', 'deleted', 'expires', ...newest])
    expect(await keptOn(39.1)).toEqual(['current', 'expires', 'replacement', 'hot 2', 'hot 3'])
    expect(await keptOn(41.1)).toEqual(['current', 'replacement', 'hot 2', 'hot 3'])
    expect(await keptOn(44)).toEqual(['current', 'replacement', 'hot 3'])
  },
)

test('a running node drops a replaced value only when its retention has passed since the replacement', async () => {
  const cluster = await TestCluster.build(['r1'], 'values', 3, 256)
  node = new MemoryNode(cluster, 'r1', new Map())
  await node.start()
  const { replica, trail } = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const send = (proposal: Proposal) => replica.propose({ ...proposal, receipt: true })
  const keep = cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: dayMs } })
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope()), keep]) await send(proposal)
  const put = async (name: string): Promise<number> => appliedOf(await send(alice.bundle(alice.put(name)))).leaf
  const isThere = async (leaf: number) => (await trail.readBody(leaf)).some((byte) => byte !== 0)
  const [early, late] = [await put('early'), await put('late')]
  await put('early')
  node.laterMs = 5 * dayMs
  await put('late')
  for (let i = 0; i < 1_100; i++) await replica.propose({ ...alice.bundle(alice.put('filler')), receipt: false })
  await poll(() => isThere(early)).toBe(false)
  expect(await isThere(late)).toBe(true)
  node.laterMs += 1.1 * dayMs
  await put('filler')
  await poll(() => isThere(late)).toBe(false)
  expect(node.faults).toEqual([])
})

test('a value in the trail of a predecessor stays for its retention after a group has replaced it', async () => {
  const many = await ManyLogs.start(['r1'])
  node = many.nodes[0]!
  const { trail } = node.groups.root
  const hasValue = async (): Promise<boolean> => {
    const bodies = await Promise.all(Array.from({ length: trail.size }, (_, leaf) => trail.readBody(leaf)))
    return bodies.some((body) => body.some((byte) => byte !== 0))
  }
  const writer = await many.writer()
  const group = await many.group()
  const writeOn = async (day: number, name: string): Promise<void> => {
    node.laterMs = day * dayMs
    // A group takes writes only under a recent attestation.
    await many.synced({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 7 * dayMs } })
    const { leaf } = await many.write(writer, name)
    await until(() => group.replica.status().publishedSize > leaf, 'the write is published')
  }
  await writeOn(30, 'before')
  await writeOn(36, 'clock')
  const onFatal = (error: unknown) => void node.faults.push(error)
  await new ValueSweep(group, { ...ofNewSweep(), olderTrails: () => new Map([[0, trail]]), onFatal }).tick()
  expect(await hasValue()).toBe(true)
  await writeOn(38, 'clock')
  await poll(hasValue).toBe(false)
  expect(node.faults).toEqual([])
})

test.each([4, 5])('an audit under rules %i reports bodies that were dropped too early', async (rules) => {
  const cluster = await TestCluster.build(['r1'], 'all', rules)
  node = new MemoryNode(cluster, 'r1', new Map())
  await node.start()
  const { replica, trail } = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const keep = (namespace: string) => cluster.event({ type: 'setRetention', namespace, retention: { keepMs: dayMs } })
  for (const proposal of [
    ...cluster.setup,
    alice.open(),
    alice.bundle(alice.envelope()),
    keep('orders'),
    keep('events'),
  ]) {
    await replica.propose({ ...proposal, receipt: false })
  }
  const writeOn = async (day: number, command: Command): Promise<number> => {
    node.laterMs = day * dayMs
    const { leaf } = appliedOf(await replica.propose({ ...alice.bundle(command), receipt: true }))
    await until(() => replica.status().publishedSize > leaf, 'the write is published')
    return leaf
  }
  const reported = async (): Promise<string[]> => {
    const disk = node.rootTrailDisk
    const files = await Promise.all(disk.paths().map(async (path) => [path, (await disk.readFile(path))!] as const))
    const trustPolicy = {
      version: 1,
      cluster: cluster.id,
      group: group0,
      generation: 0,
      witnesses: [] as string[],
      witnessesRequired: 0,
    } as const
    const { problems } = await auditTrail(trailFiles(new Map(files)), { trustPolicy, replay: false })
    return problems.map(({ code, where }) => `${code} ${where}`)
  }
  const value = await writeOn(0, alice.put('price'))
  const record = await writeOn(5, alice.append())
  await writeOn(5, alice.put('price', 'by mistake'))
  await trail.erase([value, record].map((leaf) => ({ leaf, commands: [0] })))
  // Software that follows rules 4 may have counted from the write of the value.
  const early = rules === 4 ? [record] : [value, record]
  expect(await reported()).toEqual(early.map((leaf) => `ERR_AUDIT_BODY leaf ${leaf}`))
  await writeOn(6.1, alice.put('clock'))
  expect(await reported()).toEqual([])
})
