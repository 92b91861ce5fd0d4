/**
 * Fills a cluster with what was new in this release, and notes what must read back.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createCluster } from 'cipherlog/cluster'
import { listGroups } from 'cipherlog/operator'
import { loadMachine } from 'cipherlog/server'
import { passphrase, passphraseOf, type Expected } from '../program/expected.ts'
import { Folder } from '../program/kit.ts'
import type Meter from '../program/meter.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const me = new Folder(join(data, 'cluster'))
const files = join(data, 'files')
const machineFile = join(files, 'machines/meter.ts')
await cp(join(import.meta.dirname, '../program/meter.ts'), machineFile)
process.env['CIPHERLOG_MACHINES_DIR'] = join(files, 'machines')

await createCluster(me.path, { name: 'example.test/released', nodes: 1, passphrase, logN: 14 })
await me.up()
for (const name of ['accounts', 'members']) await me.cli('namespaces', 'create', name, '--machine', 'kv')
await me.cli('namespaces', 'create', 'permissions', '--machine', 'kv', '--no-delete')
await me.cli('namespaces', 'create', 'trace', '--machine', 'log')
await me.cli('namespaces', 'create', 'meters', '--machine', machineFile)
const ana = me.client('ana')
const added = await me.outcome(['clients', 'add', 'ana', '--read', '--grant', 'accounts', '--grant', 'members', '--out', ana.path], { CIPHERLOG_NEW_PASSPHRASE: ana.passphrase })
equal(added.code, 0, added.err)
const kit = await me.outcome(['kit', 'create', join(files, 'me.kit')], { CIPHERLOG_KIT_PASSPHRASE: passphraseOf('kit') })
equal(kit.code, 0, kit.err)

// The scan indexes the first record, and its writer the second.
const signIns = [{ provider: 'forge', id: '7' }, { provider: 'chat', id: '42' }]
await me.use((log) => log.kv('accounts').put('ada', { email: 'Ada@Straße.example', signIns }))
await me.cli('indexes', 'create', 'accounts', 'email', '--field', 'email', '--unique', '--ignore-case')
await me.cli('indexes', 'create', 'accounts', 'sign-in', '--field', 'signIns.provider', '--field', 'signIns.id', '--unique')
await ana.use((log) => log.kv('accounts').put('iris', { email: 'ırıs@mail.example', signIns: [{ provider: 'chat', id: '9' }] }))

await me.cli('cluster', 'groups', 'on', '--yes')
await me.cli('cluster', 'groups', 'pause')
await me.cli('cluster', 'groups', 'split', (await me.use(listGroups)).at(-1)!.group, '--at', 'p')

// These definitions change in every way: an index is added, rebuilt and dropped, and the last one stays unfinished.
await me.cli('indexes', 'create', 'members', 'city', '--field', 'city')
await ana.use(async (log) => {
  await log.kv('members').put('bob', { city: 'Oslo', number: 1, phone: '555' })
  await log.kv('members').put('cy', { city: 'Oslo', number: 2, phone: '555' })
})
await me.cli('indexes', 'create', 'members', 'gone', '--field', 'phone')
await me.cli('indexes', 'create', 'members', 'number', '--field', 'number', '--unique')
await me.cli('indexes', 'rebuild', 'members', 'city')
await me.cli('indexes', 'drop', 'members', 'gone')
equal((await me.outcome(['indexes', 'create', 'members', 'phone', '--field', 'phone', '--unique'])).code, 1)

const meter = await loadMachine<typeof Meter>(machineFile)
const noted = await me.use(async (log) => {
  const acme = log.log('trace', { partition: 'acme' })
  const event = await acme.append('login', { tags: { actor: 'ada' }, idempotencyKey: 'request-1' })
  await acme.append('export', { tags: { actor: 'bob' } })
  await acme.append('erased', { subject: 'eve' })
  await log.log('trace', { partition: 'globex' }).append('other', { tags: { actor: 'ada' } })
  await log.transaction((tx) => {
    tx.put(log.kv('accounts'), 'bob', { email: 'bob@mail.example', signIns: [] })
    tx.append(acme, 'invite', { tags: { actor: 'ada' } })
  })
  await log.eraseSubject('eve')

  const { position } = await log.kv('permissions').put('ada', { newsletter: true })
  await log.kv('permissions').put('ada', { newsletter: false })

  const meters = log.machine<typeof Meter, string>('meters', meter)
  await meters.call('stack', 'stack', { value: 'sealed' })
  await meters.call('steps', 'steps', { args: 250_000, value: 'sealed' })
  await meters.call('memory', 'memory', { args: 10_000_000, value: 'sealed' })
  await meters.call('formula', 'formula', { args: `${'('.repeat(300)}6 * 7${')'.repeat(300)}`, value: 'sealed' })
  await meters.call('base64', 'base64', { args: '01ff00', value: 'sealed' })
  const client = Buffer.from(log.identity!.client).toString('hex')
  return { partitionId: await acme.partitionId(), eventPosition: event.position, consent: { position, client } }
})
await me.cli('disclose', noted.consent.position, '--out', join(files, 'consent.disclosure'))
await me.cli('export', 'trace', '--partition', 'acme', '--proof', '--out', join(files, 'acme.jsonl'))

// The kit has to fetch this key from the log.
await me.cli('keys', 'rotate', 'permissions', '--grace', '0s')
await me.use((log) => log.kv('permissions').put('bob', { newsletter: true }))
await me.cli('backup', join(files, 'backup'))
await me.cli('down')
const expected: Expected = { endedAt: Date.now(), ...noted }
await writeFile(out, `${JSON.stringify(expected, undefined, 1)}\n`)
