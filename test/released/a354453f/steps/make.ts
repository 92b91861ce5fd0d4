/**
 * Fills a cluster with what was new in this release, and notes what must read back.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { createCluster } from 'cipherlog/cluster'
import { listGroups } from 'cipherlog/operator'
import { openHall, scan, schema } from '../program/application.ts'
import { kitPassphrase, passphrase, type Expected } from '../program/expected.ts'
import { all, Folder } from '../program/kit.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const me = new Folder(join(data, 'cluster'))
const files = join(data, 'files')
await mkdir(files, { recursive: true })

await createCluster(me.path, { name: 'example.test/released', nodes: 1, passphrase, logN: 14 })
await me.up()
for (const name of ['bills', 'permissions']) await me.cli('namespaces', 'create', name, '--machine', 'kv')
for (const name of ['scans', 'snapshots']) await me.cli('namespaces', 'create', name, '--machine', 'kv', '--keep', 'newest')
await me.cli('namespaces', 'create', 'bookings', '--machine', 'log')
const kit = await me.outcome(['kit', 'create', join(files, 'me.kit')], { CIPHERLOG_KIT_PASSPHRASE: kitPassphrase })
equal(kit.code, 0, kit.err)
await me.cli('cluster', 'groups', 'on', '--yes')
await me.cli('cluster', 'groups', 'pause')
await me.cli('cluster', 'groups', 'split', (await me.use(listGroups)).at(-1)!.group, '--at', 'p')

await me.use(async (log) => {
  const scans = log.files('scans')
  await scans.put('ada/mri', scan, { subject: 'ada', meta: { type: 'application/dicom' } })
  await scans.put('eve/mri', Uint8Array.of(1, 2, 3), { subject: 'eve' })
  await log.eraseSubject('eve')

  // The snapshot holds the first four commands with their keys. The fifth follows it.
  const { hall } = await openHall(log)
  const book = (seat: string, order: number) => hall.propose({ seat, order }, { idempotencyKey: `order-${order}` })
  for (const [order, seat] of ['A1', 'A2', 'A1', 'A3'].entries()) await book(seat, order)
  const partition = `replicate/bookings/${await log.log('bookings', { partition: 'hall-1' }).partitionId()}`
  while ((await all(log.files('snapshots', { partition }).list())).length === 0) await sleep(100)
  await book('A4', 4)
  await hall.close()
})

// The node dies before it has published the last write, which becomes the tail of the rescued backup.
const pid = Number.parseInt(await readFile(join(me.path, 'nodes/1/node.pid'), 'utf8'))
const { tail, client } = await me.use(async (log) => {
  await log.kv('permissions').put('ada', { newsletter: false })
  const { position } = await log.kv('permissions').put('ada', { newsletter: true })
  process.kill(pid, 'SIGKILL')
  return { tail: position, client: Buffer.from(log.identity!.client).toString('hex') }
})
await me.cli('down')
await me.cli('backup', join(files, 'rescued'), '--node', '1')
await me.cli('restore', join(files, 'rescued'))
await rm(join(me.path, 'nodes.0'), { recursive: true })
await me.up()
equal((await me.cli('cluster', 'rules'))['rulesVersion'], 6, 'The node had published the last write. Run make.sh again.')

const later = await me.use(async (log) => {
  const bills = log.kv('bills')
  await bills.put('b-1', { total: 1999, note: 'Repair of the engine' })
  await bills.put('b-2', { total: 50, note: 'Oil for the engine' }, { subject: 'bob' })
  await (await log.sql(['bills'], { schema, file: join(files, 'bills.db') })).close()
  // The view's file lacks this write and this erasure.
  await bills.put('b-3', { total: 700, note: 'A new engine' })
  await log.eraseSubject('bob')
  return (await log.kv('permissions').put('cy', { newsletter: true })).position
})
await me.cli('disclose', tail, '--out', join(files, 'tail.disclosure'))
await me.cli('disclose', later, '--out', join(files, 'later.disclosure'))

const follow = () => me.cli('backup', join(files, 'followed'), '--follow', '--once')
await follow()
await sleep(2000)
const beforeLastWrite = new Date().toISOString()
await sleep(2000)
await me.use((log) => log.kv('permissions').put('last', { newsletter: true }))
await follow()
await me.cli('down')
const expected: Expected = { endedAt: Date.now(), disclosed: { tail, later }, client, beforeLastWrite }
await writeFile(out, `${JSON.stringify(expected, undefined, 1)}\n`)
