/** A loss that release 0.5.0 has accepted costs only that value after the upgrade. */
import { spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { expect, test } from 'vitest'
import { placeOf } from '../../../packages/testkit/src/simulation/zeros/body-record.ts'
import { releases } from '../../released/releases.ts'
import { unpackSoftware } from '../../released/software.ts'
import { clusterOf } from '../../support/lossy-cluster.ts'

test('a cluster on which 0.5.0 has accepted a loss is upgraded, backed up and restored with all later writes', async () => {
  const { folder, directory, env, ofNode, cipherlog, bodyAt, open, losses } = await clusterOf(1)
  const release = releases.find(({ version }) => version === '0.5.0')!
  const { command } = await unpackSoftware(release, join(folder, 'release'))
  function released(exitCode: number, ...words: string[]): string {
    const options = { env: { ...process.env, ...env, NODE_OPTIONS: '' }, encoding: 'utf8' } as const
    const { status, stdout, stderr } = spawnSync(process.execPath, [command, '--dir', directory, ...words], options)
    expect(status, `${words.join(' ')}: ${stderr}`).toBe(exitCode)
    return stdout
  }
  async function append(...values: number[]): Promise<string[]> {
    await using log = await open()
    const written = []
    for (const value of values) written.push(await log.log('events').append(value))
    await written.at(-1)!.receipt({ published: true })
    return written.map(({ position }) => position)
  }
  fs.rmSync(directory, { recursive: true })
  released(0, 'init', '--nodes', '1', '--base-port', '0')
  released(0, 'up', '--detach')
  released(0, 'namespaces', 'create', 'events', '--machine', 'log')
  const [, hole] = (await append(1, 2, 3)) as [string, string]
  released(0, 'down')
  bodyAt(1, hole).overwrite()
  fs.rmSync(ofNode(1, 'data/trail/trail-open'), { force: true })
  released(0, 'up', '--detach')
  released(0, 'cluster', 'accept-loss', /Loss (\w+)/.exec(released(1, 'cluster', 'losses'))![1]!)
  await append(4)
  released(0, 'down')

  await cipherlog('up', '--detach')
  await append(5)
  await cipherlog('backup', join(folder, 'backups'), '--keep', '1')
  await cipherlog('down')
  fs.rmSync(join(directory, 'nodes'), { recursive: true })
  await cipherlog('restore', join(folder, 'backups'), '--force', '--nodes', '1')
  await cipherlog('up', '--detach')
  await append(6)
  await using log = await open()
  const { entries } = await log.log('events').read()
  expect(entries.map(({ problem, value }) => problem ?? value)).toEqual([1, 'ERR_DECODE_BODY', 3, 4, 5, 6])
  expect(await losses()).toMatchObject({ code: 0, positions: [hole] })

  await cipherlog('backup', join(folder, 'after'))
  const report = JSON.parse(released(1, '--json', 'audit', 'verify', join(folder, 'after'))) as AuditReport
  expect(report.problems).toMatchObject([{ code: 'ERR_AUDIT_BODY', where: `leaf ${placeOf(hole).leaf}` }])
  expect(report.leavesReplayed).toBe(report.treeSize)
}, 600_000)
