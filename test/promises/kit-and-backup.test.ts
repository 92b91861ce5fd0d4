/** The short form of the worst day: the commands of docs/operating/disasters.md restore a cluster from a kit and a backup alone. */
import { cp, mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { machineAt } from '../support/manual-machine.ts'
import { codeBlocksOf } from '../support/manual.ts'
import { disasterSteps } from '../support/procedures.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

test('a kit and a backup restore a value whose key is newer than the kit, and the cluster takes writes again', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-kit-and-backup-'))
  const [lost, safe] = [join(folder, 'lost'), join(folder, 'safe')]
  for (const each of [lost, safe]) await mkdir(each)
  const [before, after] = [machineAt(lost, 'forgotten'), machineAt(safe, 'a new one')]
  onTestFinished(async () => {
    for (const machine of [before, after]) await machine.stop()
    await rm(folder, { recursive: true, force: true })
  })
  const [make] = await codeBlocksOf('docs/operating/backup.md', 'Make a recovery kit')
  const recover = (await disasterSteps('Every machine is lost')).slice(0, 3).join('\n')

  await before.cipherlog(
    'init',
    '--mode',
    'production',
    '--name',
    'example.test/kit',
    '--nodes',
    '1',
    '--base-port',
    '0',
  )
  await quickenKeyring(before.directory, 'forgotten')
  await before.cipherlog('up', '--detach')
  await before.cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  await before.cipherlog('put', 'orders', 'older', '1')
  await before.shell(make!.code)
  await cp(join(lost, 'olga.kit'), join(safe, 'olga.kit'))
  await before.cipherlog('keys', 'rotate', 'orders', '--grace', '0s')
  await before.cipherlog('put', 'orders', 'newer', '2')
  await before.cipherlog('backup', join(safe, 'backups'), '--keep', '14')
  await before.cipherlog('down')
  await rm(lost, { recursive: true })

  const [, client] = /Its client is (\w+)/.exec(
    await after.shell(recover.replace(' --erasures erasures.txt', ' --yes')),
  )!
  expect(await after.cipherlog('get', 'orders', 'older')).toBe('1')
  expect(await after.cipherlog('get', 'orders', 'newer')).toBe('2')
  await after.cipherlog('clients', 'grant', client!, '--grant', '*')
  await after.cipherlog('put', 'orders', 'restored', '3')
})
