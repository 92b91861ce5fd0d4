/** `backup test` reads a folder that a follower changes meanwhile. */
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createCluster } from '@cipherlog/cluster'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { ClusterReplay } from '../../../packages/recovery/src/rescued-logs/cluster-replay.ts'
import { command, connect, passphrase } from '../../support/damaged-backups/commands.ts'
import { servingGroups } from '../../support/damaged-backups/workload.ts'

let folder: string, followed: string
const cipherlog = <T>(...words: string[]) => command<T>(join(folder, 'cluster'), ...words)
const follow = () => cipherlog('backup', followed, '--follow', '--once')

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-tested-'))
  followed = join(folder, 'followed')
  await createCluster(join(folder, 'cluster'), { name: 'example.test/tested', nodes: 1, passphrase, logN: 14 })
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  for (const name of ['kept', 'gone']) await cipherlog('put', 'orders', name, '1')
  await follow()
})
afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true })
})

/** Holds the test after it has listed the files, as a long history would. */
function testWhile(meanwhile: () => Promise<unknown>) {
  const spy = vi.spyOn(ClusterReplay.prototype, 'run').mockImplementationOnce(async function (this: ClusterReplay) {
    await meanwhile()
    return this.run()
  })
  onTestFinished(() => spy.mockRestore())
  return cipherlog<{ backup: string; leaves: number }>('backup', 'test', followed)
}

test('the test passes if a group splits and its successor erases a value, and counts the leaves of all logs', async () => {
  const { leaves } = await testWhile(async () => {
    const log = await connect(join(folder, 'cluster'))
    await cipherlog('cluster', 'groups', 'split', (await servingGroups(log))[0]!, '--at', 'orders')
    await log.kv('orders').erase('gone')
    await log.close()
    await follow()
  })
  const { logs } = JSON.parse(await readFile(join(followed, 'backup.json'), 'utf8')) as { logs: { size: number }[] }
  expect([logs.length, leaves]).toEqual([4, logs.reduce((sum, { size }) => sum + size, 0)])
})

test('the test goes on with the files that a follower sets aside after a restore', async () => {
  await cipherlog('down')
  await cipherlog('restore', followed, '--nodes', '1')
  await cipherlog('up', '--detach')
  expect((await testWhile(follow)).backup).toContain('before-restore-')
})
