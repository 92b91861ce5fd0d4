import { backupAnnouncedMsMax } from '@cipherlog/registry'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import { appliedOf } from '../fixtures/cluster.fixture.ts'
import { ManyLogs } from '../fixtures/many-logs.fixture.ts'
import { rootLogOf } from './root-log.ts'

useScheduler()

let many: ManyLogs | undefined
afterEach(async () => {
  await many?.stop()
  many = undefined
})

/** The logs of each node: the root log and the group. */
const logs = () => many!.up.flatMap(({ groups }) => groups.members)

test('every replica publishes the checkpoints of the backup points, while clients write', async () => {
  many = await ManyLogs.start()
  const writer = await many.writer()
  let isWriting = true
  const writes = (async () => {
    for (let n = 0; isWriting; n++) await many.write(writer, `value ${n}`)
  })()
  const backUp = async (): Promise<void> => {
    const before = logs()[0]!.ledger.registry.head.number
    await many!.toRoot(many!.cluster.event({ type: 'backup' }))
    // A later event comes to the group with a leaf of its own.
    await many!.toRoot(many!.cluster.event(many!.cluster.addClient(`zoe ${before}`, [])))
    const haveCut = (): boolean =>
      logs().every(
        ({ ledger, replica }) => ledger.backupPoint?.event === before + 1 && replica.backupPointNote() !== undefined,
      )
    await until(haveCut, 'all logs are cut')
  }
  await backUp()
  const first = logs().map(({ ledger }) => ledger.backupPoint!.size)
  await backUp()
  isWriting = false
  await writes
  const sizes = logs().map(({ replica }) => parseCheckpoint(parseNote(replica.backupPointNote()!).text).size)
  expect(sizes).toEqual(logs().map(({ ledger }) => ledger.backupPoint!.size))
  // Both logs went on in between.
  sizes.forEach((size, i) => expect(size).toBeGreaterThan(first[i]!))
  await until(
    () => logs().every(({ ledger }) => ledger.registry.head.number === logs()[0]!.ledger.registry.head.number),
    'the group has heard of everything',
  )
  // A replica still has the checkpoint after a restart.
  const [node] = many.nodes
  await node!.stop()
  await node!.start()
  await until(() => node!.groups.members.length === 2, 'the group runs again')
  for (const { ledger, replica } of node!.groups.members) {
    expect(parseCheckpoint(parseNote(replica.backupPointNote()!).text).size).toBe(ledger.backupPoint!.size)
  }
  expect(many.faults).toEqual([])
})

/** A cluster under rules 4 whose group is led by a node that does not lead the root log. */
async function withTwoLeaders({ isAnnounced }: { isAnnounced: boolean }) {
  const cluster = (many = await ManyLogs.start())
  const writer = await cluster.writer()
  const { node } = await cluster.separateLeaders()
  await cluster.synced({ type: 'setRules', rulesVersion: 4 })
  if (isAnnounced) await cluster.synced({ type: 'announceBackup' })
  return { cluster, writer, node, ledger: node.group!.ledger }
}

test('after an announcement, a leader that has not synced the backup refuses writes, which keeps them out of the backup', async () => {
  const { cluster, writer, node, ledger } = await withTwoLeaders({ isAnnounced: true })
  node.missesRootLog = true
  await cluster.toRoot(cluster.cluster.event({ type: 'backup' }))
  const effect = { ...writer.bundle(writer.put('effect')), receipt: false }
  await expect(node.group!.replica.propose(effect)).rejects.toMatchObject({ code: 'ERR_GROUP_STALE' })
  node.missesRootLog = false
  await until(() => node.groups.root.replicator.status().leaderId !== undefined, 'the node hears the root log')
  const { leaf } = appliedOf(await node.group!.replica.propose(effect))
  expect(ledger.backupPoint?.size).toBeGreaterThan(0)
  expect(leaf).toBeGreaterThanOrEqual(ledger.backupPoint!.size)
  expect(cluster.faults).toEqual([])
})

test('without an announcement, a write after the backup event can end up in the backup', async () => {
  const { cluster, writer, node, ledger } = await withTwoLeaders({ isAnnounced: false })
  node.missesRootLog = true
  await cluster.toRoot(cluster.cluster.event({ type: 'backup' }))
  const { leaf } = await cluster.write(writer, 'effect')
  node.missesRootLog = false
  await until(() => (ledger.backupPoint?.size ?? 0) > 0, 'the group has its backup point')
  expect(leaf).toBeLessThan(ledger.backupPoint!.size)
})

test('the root log is asked for a backup until a minute after its announcement', async () => {
  const announcedAt = 5_000
  const barriersAt = async (logTime: number): Promise<number> => {
    let barriers = 0
    const ledger = { logTime, registry: { lastBackup: 3, event: () => ({ logTime: announcedAt }) } }
    const member = { ledger, replica: { caughtUp: () => Promise.resolve(void barriers++) } }
    const root = rootLogOf(member as never, { find: () => undefined, recordSoon: () => undefined })
    expect(await root.newestBackup(7)).toBe(3)
    return barriers
  }
  expect(await barriersAt(announcedAt + backupAnnouncedMsMax)).toBe(1)
  expect(await barriersAt(announcedAt + backupAnnouncedMsMax + 1)).toBe(0)
})
