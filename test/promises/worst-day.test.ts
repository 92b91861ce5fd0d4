/**
 * The worst day, on real processes: after a year of rotations, a backup and a revocation, all nodes and keyrings are lost.
 * The commands of docs/operating/backup.md and disasters.md run word for word, and bring the cluster back from the kit and the backup.
 */
import { cp, mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect, onTestFinished, test } from 'vitest'
import { machineAt } from '../support/manual-machine.ts'
import { codeBlocksOf } from '../support/manual.ts'
import { disasterSteps } from '../support/procedures.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

test('a kit and a backup bring back all data, and a revoked client stays out', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-worst-day-'))
  const [lost, safe] = [join(folder, 'lost'), join(folder, 'safe')]
  for (const each of [lost, safe]) await mkdir(each)
  const [before, after] = [machineAt(lost, 'forgotten'), machineAt(safe, 'a new one')]
  onTestFinished(async () => {
    for (const machine of [before, after]) await machine.stop()
    await rm(folder, { recursive: true, force: true })
  })
  const [kit] = await codeBlocksOf('docs/operating/backup.md', 'Make a recovery kit')
  const [make, check] = kit!.code.split('\n')
  const [list] = await codeBlocksOf('docs/operating/backup.md', 'Keep a list of erasures')
  const exportList = list!.code.replace('erasures.txt', join(safe, 'erasures.txt'))
  const steps = await disasterSteps('Every machine is lost')
  const [recover, afterwards] = [steps.slice(0, 3).join('\n'), steps.slice(3).join('\n')]

  await before.cipherlog('init', '--name', 'example.test/worst-day', '--base-port', '0')
  await quickenKeyring(before.directory, 'forgotten')
  await before.cipherlog('up', '--detach')
  await before.cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  await before.cipherlog('put', 'orders', 'month-0', '0')
  await before.cipherlog('keys', 'rotate', 'orders', '--grace', '0s')
  await before.shell(make!)
  await cp(join(lost, 'olga.kit'), join(safe, 'olga.kit'))

  await before.cipherlog('namespaces', 'create', 'revenue', '--machine', 'counter')
  const secretOf = (name: string) => before.cipherlog('clients', 'add', name, '--secret', '--read', '--grant', 'orders')
  const [shop, former] = [await secretOf('shop'), await secretOf('former')]
  await before.cipherlog('keys', 'rotation-policy', 'orders', '--rotate-after-entries', '1')
  for (let month = 1; month <= 12; month++) {
    await before.cipherlog('put', 'orders', `month-${month}`, String(month), '--subject', `customer-${month}`)
    // The job has a copy of the directory, which is then thrown away.
    const job = machineAt(join(folder, 'job'), 'forgotten')
    await cp(before.directory, job.directory, { recursive: true, filter: (path) => !path.endsWith('nodes') })
    const rotateDue = async () =>
      expect(await job.cipherlog('keys', 'rotate-due', '--grace', '0s')).toContain('is active')
    await eventually(rotateDue, { intervalMs: 500 })
    await rm(job.directory, { recursive: true })
    if (month % 6 !== 0) continue
    await before.cipherlog('add', 'revenue', String(100 * month))
    await before.cipherlog('keys', 'rotate', 'revenue', '--grace', '0s')
    await before.cipherlog('keys', 'rotate-names')
  }
  await before.shell(check!)
  await before.cipherlog('backup', join(safe, 'backups'), '--keep', '14')
  await before.shell(exportList)
  await before.cipherlog('clients', 'revoke', 'former', '--reason', 'left', '--yes')
  await before.shell(exportList)

  await before.cipherlog('down')
  await rm(lost, { recursive: true })

  const [, client] = /Its client is (\w+)/.exec(await after.shell(recover))!
  const readAll = async (): Promise<void> => {
    const log = await Cipherlog.open(after.directory, { passphrase: 'a new one' })
    onTestFinished(() => log.close())
    for (let month = 0; month <= 12; month++) expect((await log.kv('orders').get(`month-${month}`))?.value).toBe(month)
    expect((await log.counter('revenue').read())?.value).toBe(1800n)
  }
  await readAll()
  const { replicas } = JSON.parse(await after.cipherlog('status', '--json')) as { replicas: { endpoint: string }[] }
  const connect = async (secret: string) => {
    const log = await Cipherlog.fromSecret(secret, {
      endpoints: replicas.map(({ endpoint }) => endpoint),
      memory: inMemory(),
    })
    onTestFinished(() => log.close())
    return log.kv('orders')
  }
  await (await connect(shop)).put('restored', 13)
  expect(await after.cipherlog('get', 'orders', 'restored')).toBe('13')
  await expect(connect(former).then((orders) => orders.put('back', 1))).rejects.toMatchObject({
    code: 'ERR_POLICY_REVOKED',
  })
  await expect(connect(former).then((orders) => orders.get('restored'))).rejects.toMatchObject({
    code: expect.stringMatching(/^ERR_(KEY_MISSING|POLICY_REVOKED)$/) as string,
  })

  await after.shell(afterwards.replace('CLIENT', client!))
  await after.cipherlog('put', 'orders', 'operated', '14')
  await after.cipherlog('kit', 'check', join(safe, 'new.kit'))
  await after.cipherlog('cluster', 'add', '--backup', join(safe, 'backups'))
  const tested = JSON.parse(await after.cipherlog('backup', 'test', join(safe, 'backups'), '--json')) as object
  expect(tested).toMatchObject({ missingKeys: [], kitFindings: [] })
  await readAll()
}, 900_000)
