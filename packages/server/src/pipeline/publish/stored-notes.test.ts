import { until, useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Problem } from '../../problem.ts'
import { ManyLogs } from '../fixtures/many-logs.fixture.ts'

useScheduler()

test('a replica whose checkpoint has rotted while it lagged installs a snapshot, and reports no fault', async () => {
  const many = await ManyLogs.start(['r1', 'r2', 'r3'], [2], 4)
  onTestFinished(() => many.stop())
  const [others, third] = [many.nodes.slice(0, 2), many.nodes[2]!]
  await third.start()
  await until(() => third.groups.root.replica.publishedSize > 2, 'it has published')
  third.missesRootLog = true
  const isBehind = () =>
    others.every(
      ({ groups }) => groups.root.replicator.status().compactedIndex > third.groups.root.replicator.status().lastIndex,
    )
  for (let n = 0; !isBehind(); n++) {
    await many.toRoot(many.cluster.event(many.cluster.addClient(`client ${n}`, [])))
    for (const { groups } of others) await groups.root.ownSnapshots.compact({ keepsForPeers: false })
  }
  // Another letter in the last signature keeps the note well formed.
  third.rootTrailDisk.damage('checkpoint', (bytes) => bytes.with(-20, bytes.at(-20) === 65 ? 66 : 65))
  const { root } = third.groups
  const close = root.trail.close.bind(root.trail)
  let whileInstalling: readonly Problem[] = []
  vi.spyOn(root.trail, 'close').mockImplementationOnce(() => {
    whileInstalling = root.problems()
    return close()
  })
  third.missesRootLog = false
  // The others may not have published the new leaves yet, so their published size would end the wait at once.
  const { treeSize } = others[0]!.groups.root.ledger
  await until(() => third.faults.length > 0 || third.groups.root.replica.publishedSize >= treeSize, 'it catches up')
  expect(many.faults).toEqual([])
  expect(whileInstalling).toMatchObject([{ code: 'catching-up', severity: 'info', isUnready: true }])
  await until(() => root.problems().length === 0, 'it is ready')
})
