/** The nodes of a cluster with groups are replaced while automatic placement is paused. Real processes. */
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs, nodeFiles, openAdmin, peerIdOf, readProfile, replaceLocal, stopRunning } from '@cipherlog/cluster'
import { inMemory } from '@cipherlog/client'
import type { GroupInfo } from '@cipherlog/operator'
import { afterEach, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

const passphrase = 'of the tests'
let folder: string
afterEach(async () => {
  await attempt('down')
  await rm(folder, { recursive: true, force: true })
})

async function attempt(...args: string[]): Promise<{ code: number; text: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', join(folder, 'cluster'), ...args], io)
  return { code, text: io.out() + io.err() }
}

async function cipherlog<T>(...args: string[]): Promise<T> {
  const { code, text } = await attempt('--json', ...args)
  expect(code, text).toBe(0)
  return JSON.parse(text) as T
}

test('an interrupted replacement continues, and afterwards any node may fail', async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-replaced-groups-'))
  const directory = join(folder, 'cluster')
  const node = (number: number) => nodeFiles(directory, number)
  await cipherlog('up', '-n', '3', '--base-port', '0', '--detach')
  for (const name of ['left', 'right']) await cipherlog('namespaces', 'create', name, '--machine', 'kv')
  await cipherlog('put', 'left', 'old', '1')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  await cipherlog('cluster', 'groups', 'pause')
  const [first] = await cipherlog<GroupInfo[]>('cluster', 'groups').then((all) => all.slice(-1))
  await cipherlog('cluster', 'groups', 'split', first!.group, '--at', 'right')
  await cipherlog('put', 'right', 'new', '2')

  // The command ends after the root log has the new node, and before any group has.
  const log = await connectAs(await readProfile(directory), passphrase, { memory: inMemory() })
  const admin = await openAdmin(directory, log)
  admin.moveGroup = () => Promise.reject(new Error('killed'))
  await expect(replaceLocal(node(3), directory, log, admin, () => {})).rejects.toThrow('killed')
  admin.close()
  await log.close()
  const next = await peerIdOf(node(3))

  const refused = await attempt('cluster', 'replace', '2')
  expect(refused.code).not.toBe(0)
  expect(refused.text).toMatch(/would have no majority.*--force/s)
  expect(existsSync(node(2).keysFile.replace('.pem', '.0.pem'))).toBe(false)
  expect((await attempt('status')).text).toContain('which has left the cluster')

  expect(await cipherlog('cluster', 'replace', '3')).toMatchObject({ peerId: next })
  await cipherlog('cluster', 'replace', '2')
  await stopRunning(node(1))
  await cipherlog('put', 'right', 'last', '3')
  expect(await cipherlog('get', 'left', 'old')).toMatchObject({ value: 1 })
  expect(await cipherlog('get', 'right', 'new')).toMatchObject({ value: 2 })
}, 300_000)
