/** The announcement of a backup expires. */
import { backupAnnouncedMsMax } from '@cipherlog/registry'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import { ManyLogs } from '../../fixtures/many-logs.fixture.ts'

useScheduler()

let many: ManyLogs | undefined
afterEach(async () => {
  await many?.stop()
  many = undefined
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

test('a group resumes writing without the root log a minute after an announced backup fails to follow', async () => {
  const { cluster, writer, node, ledger } = await withTwoLeaders({ isAnnounced: true })
  const announcedAt = node.groups.root.ledger.logTime
  for (const each of cluster.nodes) each.laterMs += backupAnnouncedMsMax + 1
  await cluster.synced(cluster.cluster.addClient('zoe', []))
  // Cosignatures have whole seconds.
  expect(ledger.role.attestedAt).toBeGreaterThan(announcedAt + backupAnnouncedMsMax - 1_000)
  node.missesRootLog = true
  expect(await cluster.write(writer, 'later')).toMatchObject({ verdicts: [0] })
  expect(ledger.registry.announcedBackup).toBeDefined()
  expect(cluster.faults).toEqual([])
})
