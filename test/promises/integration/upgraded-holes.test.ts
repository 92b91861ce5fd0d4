/** A loss that release 0.5.0 has accepted costs only that value after the upgrade. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { expect, test } from 'vitest'
import { placeOf } from '../../../packages/testkit/src/simulation/zeros/body-record.ts'
import { storedCluster } from '../../support/lossy-cluster.ts'

test('a cluster on which 0.5.0 has accepted a loss is upgraded, backed up and restored with all later writes', async () => {
  const { expected, folder, directory, attempt, cipherlog, open, losses } = await storedCluster<{ hole: string }>(
    '88f56cd7-accepted-loss',
  )
  const { hole } = expected
  async function append(value: number): Promise<void> {
    await using log = await open()
    await (await log.log('events').append(value)).receipt({ published: true })
  }

  await cipherlog('up', '--detach')
  await append(5)
  await cipherlog('backup', join(folder, 'backups'), '--keep', '1')
  await cipherlog('down')
  fs.rmSync(join(directory, 'nodes'), { recursive: true })
  await cipherlog('restore', join(folder, 'backups'), '--force', '--nodes', '1', '--yes')
  await cipherlog('up', '--detach')
  await append(6)
  await using log = await open()
  const { entries } = await log.log('events').read()
  expect(entries.map(({ problem, value }) => problem ?? value)).toEqual([1, 'ERR_DECODE_BODY', 3, 4, 5, 6])
  expect(await losses()).toMatchObject({ code: 0, positions: [hole] })

  await cipherlog('backup', join(folder, 'after'))
  const { code, out } = await attempt('--json', 'audit', 'verify', join(folder, 'after'))
  const report = JSON.parse(out) as AuditReport
  expect(code).toBe(1)
  expect(report.problems).toMatchObject([{ code: 'ERR_AUDIT_BODY', where: `leaf ${placeOf(hole).leaf}` }])
  // Both counts include the generation before the restore.
  expect(report.leavesReplayed).toBe(Object.values(report.leaves).reduce((a, b) => a + b))
}, 600_000)
