/** Tests which bodies the sweeps of retention read and drop, on a trail in memory whose ticks the test gives. */
import { silentLogger } from '@cipherlog/core'
import type { Proposal } from '@cipherlog/machine'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import type { Command } from '@cipherlog/testkit/paper-cluster'
import { until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { appliedOf, TestCluster, Writer } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, manyLogs, MemoryNode } from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'
import { inMemoryMarker } from '../../../../packages/server/src/pipeline/marker.ts'
import { checkpointIn } from '../../../../packages/merkle/src/verify/index.ts'
import { DiskReserve } from '../../../../packages/server/src/pipeline/space/disk-reserve.ts'
import { RetentionSweeps } from '../../../../packages/server/src/pipeline/retention/retention-sweeps.ts'
import { SweepProgress, type StoredSweeps } from '../../../../packages/server/src/pipeline/retention/sweep-progress.ts'

useScheduler()

const dayMs = 86_400_000
let node: MemoryNode
afterEach(async () => {
  await node.stop()
  expect(node.faults).toEqual([])
})

/**
 * Writes values to the root log and replaces each, over three packs. With groups, the root log then hands its data over,
 * so the values are in the trail of a predecessor.
 */
async function started(keepMs: number, hasGroups: boolean, { count = 20, valueBytes = 100 } = {}) {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  node = new MemoryNode(cluster, 'r1', new Map())
  node.pausesRetention = true
  await node.start()
  const root = await leaderOf([node], ({ groups }) => groups.root)
  let [log, alice] = [root, new Writer(cluster)]
  const send = async (proposal: Proposal, to = log) =>
    appliedOf(await to.replica.propose({ ...proposal, receipt: false })).leaf
  const write = (command: Command) => send(alice.bundle(command))
  const keep = async (ms: number): Promise<void> => {
    await send(cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: ms } }), root)
    await until(() => log.ledger.registry.head.number === root.ledger.registry.head.number, 'the log has the event')
  }
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope())]) await send(proposal)
  await keep(keepMs)
  const names = Array.from({ length: count }, (_, at) => `name ${at}`)
  const putAll = async (): Promise<number[]> => {
    const leaves: number[] = []
    for (const name of names) leaves.push(await write(alice.put(name, new Uint8Array(valueBytes).fill(7))))
    for (const end = root.trail.size + 256; root.trail.size < end;) await write(alice.put('filler'))
    return leaves
  }
  const [first, second] = [await putAll(), await putAll()]
  await root.ownSnapshots.request(true)
  await until(() => root.snapshotIndex > 0, 'a snapshot has passed the values')
  if (hasGroups) {
    await send(cluster.event(manyLogs))
    log = await leaderOf([node], ({ group }) => group)
    await until(() => log.replica.publishedSize >= 2, 'the group publishes')
    const { size: treeSize, rootHash } = checkpointIn((await log.replica.checkpoint()).checkpoint)
    alice = new Writer(cluster, 'alice', log.ledger)
    await send(alice.open({ seen: { treeSize, rootHash } }))
    await write(alice.envelope())
  }
  const passDays = async (days: number): Promise<void> => {
    node.laterMs += days * dayMs
    await keep(keepMs)
    await write(alice.put('clock'))
  }
  const marker = inMemoryMarker<StoredSweeps>()
  /** The sweeps of a new process. */
  const restart = () => {
    const progress = new SweepProgress({ marker, clock: { monotonic: () => 0 }, logger: silentLogger })
    const onFatal = (error: unknown): void => void node.faults.push(error)
    const of = { progress: progress.of(log.ledger.origin), reserve: new DiskReserve(), logger: silentLogger, onFatal }
    const sweeps = new RetentionSweeps(log, of)
    const run = async (ticks = 300): Promise<void> => {
      await until(() => log.replica.publishedSize === log.ledger.treeSize, 'all leaves are published')
      for (let tick = 0; tick < ticks; tick++) {
        sweeps.tick()
        await new Promise((resolve) => setImmediate(resolve))
      }
      await progress.save()
    }
    return { progress, run }
  }
  const present = async (leaves: readonly number[]): Promise<number> => {
    const bodies = await Promise.all(leaves.map((leaf) => root.trail.readBody(leaf)))
    return bodies.filter((body) => body.some((byte) => byte !== 0)).length
  }
  const deleteAll = async (): Promise<void> => {
    for (const put of names.map((name) => alice.put(name))) await write({ ...put, head: { ...put.head, op: 'delete' } })
  }
  return { root, first, second, keep, passDays, restart, present, deleteAll }
}

describe.each([
  ['its own trail', false],
  ['the trail of a predecessor', true],
])('the sweeps of a log in %s', (_, hasGroups) => {
  it.each([0, dayMs])('read no pack after a restart, but one that was fetched again (kept %i ms)', async (keepMs) => {
    const { root, first, second, passDays, restart, present } = await started(keepMs, hasGroups)
    await passDays(2)
    const original = (await node.rootTrailDisk.readFile(bodyPath(0)))!
    await restart().run()
    expect([await present(first), await present(second)]).toEqual([0, 20])

    const reads = vi.spyOn(root.trail, 'file')
    const later = restart()
    await later.run()
    expect(reads).not.toHaveBeenCalled()

    node.rootTrailDisk.damage(bodyPath(0), () => original)
    await later.progress.invalidate(0, 0, 256)
    await restart().run()
    expect([await present(first), await present(second)]).toEqual([0, 20])
  })

  it.each([0, dayMs])('continue past a damaged pack, and return to it later (kept %i ms)', async (keepMs) => {
    const { first, second, passDays, restart, present } = await started(keepMs, hasGroups)
    await passDays(2)
    const original = (await node.rootTrailDisk.readFile(bundlePath(0)))!
    node.rootTrailDisk.damage(bundlePath(0), (bytes) => bytes.fill(9, bytes.length - 4000))
    const { run } = restart()
    await run()
    expect([await present(first), await present([second.at(-1)! + 5])]).toEqual([20, 0])
    node.rootTrailDisk.damage(bundlePath(0), () => original)
    await run(900)
    expect([await present(first), await present(second)]).toEqual([0, 20])
  })

  it('scan again when a retention becomes shorter, also after a restart', async () => {
    const { first, keep, restart, present } = await started(7 * dayMs, hasGroups)
    await restart().run()
    expect(await present(first)).toBe(20)
    await keep(0)
    await restart().run()
    expect(await present(first)).toBe(0)
  })

  it('begin a round when deletions may have freed much, although no snapshot has passed them', async () => {
    const { second, restart, present, deleteAll } = await started(0, hasGroups, { count: 60, valueBytes: 300_000 })
    const { run } = restart()
    await run()
    expect(await present(second)).toBe(60)
    await deleteAll()
    await run()
    expect(await present(second)).toBe(0)
  })
})
