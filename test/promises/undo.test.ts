/** The commands of docs/operating/restore.md that leave the cluster running work word for word, apart from their times and the name of a backup. */
import { existsSync } from 'node:fs'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { machineAt } from '../support/manual-machine.ts'
import { codeBlocksOf, linkPackage } from '../support/manual.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

const passphrase = 'of the tests'
const blocksUnder = async (heading: string) =>
  (await codeBlocksOf('docs/operating/restore.md', heading)).map(({ code }) => code)
const [undo, exportBefore] = await blocksUnder('Undo a bad import')
const [separate, importTenant] = await blocksUnder('Recover an erased tenant')
const program = `import { Cipherlog } from 'cipherlog'

const log = await Cipherlog.open()
const [since, until] = process.argv.slice(2).map((time) => Temporal.Instant.from(time).epochMilliseconds)
const { changes } = await log.undo('orders', { since, until })
console.log(changes.length, 'names are undone')
await log.close()
`
const folder = await mkdtemp(join(tmpdir(), 'cipherlog-undo-'))
const machine = machineAt(folder, passphrase)
let log: Cipherlog

beforeAll(async () => {
  await machine.cipherlog(
    'init',
    '--mode',
    'production',
    '--name',
    'example.test/undo',
    '--nodes',
    '1',
    '--base-port',
    '0',
  )
  await quickenKeyring(machine.directory, passphrase)
  await machine.cipherlog('up', '--detach')
  await machine.cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  await machine.cipherlog('namespaces', 'create', 'events', '--machine', 'log')
  log = await Cipherlog.open(machine.directory, { passphrase, memory: inMemory() })
})
afterAll(async () => {
  await log?.close()
  await machine.stop()
  if (existsSync(join(folder, 'separate'))) await run(['--dir', join(folder, 'separate'), 'down'], testIo())
  await rm(folder, { recursive: true, force: true })
})

async function now(): Promise<string> {
  await sleep(20)
  return sleep(20, new Date().toISOString())
}

async function orders(partition?: string): Promise<Record<string, unknown>> {
  const found: Record<string, unknown> = {}
  for await (const { name, value } of log.kv('orders', { partition }).list()) found[name] = value
  return found
}

test('a bad import is undone: changed names get their values back, and added names are deleted', async () => {
  const due = new Date('2027-01-01')
  await log.kv('orders').put('ruined', { due }, { subject: 'ada', expiresIn: '30d' })
  await log.kv('orders').put('repaired', { total: 2 })
  await log.kv('orders', { partition: 'zenith' }).put('ruined', { total: 3 })
  const ruined = await log.kv('orders').get('ruined')
  await log.kv('orders').put('brief', { total: 5 }, { expiresIn: '2s' })
  await log.kv('orders').put('erased', { total: 6 })
  const began = await now()
  await writeFile(join(folder, 'bad.csv'), 'id,total\nruined,0\nrepaired,0\nbrief,0\nadded,0\nerased,0\n')
  // Without these options, the log would reject the import over a value with a subject and an expiry.
  const stripping = ['--without-subject', '--without-expiry']
  for (const words of [stripping, ['--partition', 'zenith']])
    await machine.cipherlog('import', 'orders', join(folder, 'bad.csv'), '--name-field', 'id', ...words)
  const ended = await now()
  await log.kv('orders').put('later', { total: 4 })
  await log.kv('orders').erase('erased')
  const bad = await orders()
  const [dryRun, forReal] = undo!
    .replaceAll('2026-12-24T18:00Z', began)
    .replaceAll('2026-12-24T18:05Z', ended)
    .split('\n')

  // The earlier value of `brief` has expired by the time of the undo.
  await sleep(2000)
  expect(await machine.shell(dryRun!)).toMatch(/^delete +brief$[^]*would restore 3 names, and delete 6\./m)
  await expect(machine.shell(forReal!)).rejects.toThrow('add --yes')
  await expect(machine.shell(`TZ=America/New_York ${forReal!.replace('Z ', ' ')} --yes`)).rejects.toThrow('has no zone')
  expect(await orders()).toEqual(bad)
  await machine.shell(`${forReal!} --yes`)
  expect(await orders()).toEqual({ ruined: { due }, repaired: { total: 2 }, later: { total: 4 } })
  expect(await orders('zenith')).toEqual({ ruined: { total: 3 } })
  const { subjectId, expiresAt } = ruined!
  expect(await log.kv('orders').get('ruined')).toMatchObject({ subjectId, expiresAt })

  await linkPackage(folder)
  await writeFile(join(folder, 'undo.js'), program)
  expect(await machine.shell(`node undo.js ${began} ${ended}`)).toBe('0 names are undone\n')
  const exporting = exportBefore!.replace('2026-12-24T18:00Z', began).trim()
  await expect(machine.shell(exporting)).rejects.toThrow('is erased')
  await machine.shell(`${exporting} --skip-unreadable`)
  expect(await readFile(join(folder, 'before.jsonl'), 'utf8')).toContain('"cipherlog.types":{"/due":"date"}')
})

test('an erased tenant returns from an older backup, and nothing else that was erased does', async () => {
  await log.kv('orders', { partition: 'acme' }).put('first', { total: 1 }, { subject: 'noor' })
  await log.log('events', { partition: 'acme' }).append({ action: 'login' }, { tags: { actor: 'noor' } })
  await log.kv('orders', { partition: 'left' }).put('first', { total: 2 })
  const acme = log.kv('orders', { partition: 'acme' })
  await acme.put('of hana', { total: 3 }, { subject: 'hana' })
  await acme.put('by name', { total: 4 })
  await log.files('orders', { partition: 'acme' }).put('scan', Uint8Array.of(7))
  await machine.shell('cipherlog kit create olga.kit')
  await machine.cipherlog('backup', join(folder, 'backups'), '--keep', '14')
  const older = (await readdir(join(folder, 'backups'))).find((name) => /^\d/.test(name))!
  await log.eraseSubject('hana')
  await acme.erase('by name')
  for (const partition of ['acme', 'left']) await log.erasePartition(partition, { namespaces: ['orders', 'events'] })
  // The name of a backup has whole seconds.
  await sleep(1000)
  await machine.cipherlog('backup', join(folder, 'backups'), '--keep', '14')
  expect(await orders('acme')).toEqual({})

  const fetching = separate!
    .replace('2026-12-20T03-31-55Z', older)
    .replace('--out orders.jsonl', '--skip-files $&')
    .replace(
      /^# If an export reports files.*/m,
      'cipherlog --dir separate files get orders scan --partition acme --out scan',
    )
  await machine.shell(fetching + importTenant)
  expect([...(await readFile(join(folder, 'scan')))]).toEqual([7])
  expect([await orders('acme'), await orders('left')]).toEqual([{ first: { total: 1 } }, {}])
  const { entries } = await log.log('events', { partition: 'acme' }).read({ tags: { actor: 'noor' } })
  expect(entries.flatMap(({ value }) => value ?? [])).toEqual([{ action: 'login' }])
  await log.eraseSubject('noor')
  expect(await orders('acme')).toEqual({})
})
