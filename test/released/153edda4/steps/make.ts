/**
 * Fills a cluster with what was new in this release, and notes what must read back.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { createCluster, openAdmin } from 'cipherlog/cluster'
import { listGroups } from 'cipherlog/operator'
import { openHall, openView, standBy } from '../program/application.ts'
import { dataFolder, passphrase, type Expected } from '../program/expected.ts'
import { all, Folder, until, type Json } from '../program/kit.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const me = new Folder(join(data, 'cluster'))
const files = join(data, 'files')
await mkdir(files, { recursive: true })

await createCluster(me.path, { name: 'example.test/released', nodes: 1, passphrase, logN: 14 })
await me.up()
for (const name of ['bills', 'people']) await me.cli('namespaces', 'create', name, '--machine', 'kv')
for (const name of ['offsets', 'prices', 'snapshots']) await me.cli('namespaces', 'create', name, '--machine', 'kv', '--keep', 'newest')
for (const name of ['bookings', 'mails']) await me.cli('namespaces', 'create', name, '--machine', 'log')
await me.use(async (log) => {
  for (const name of ['ada', 'eve']) await log.kv('people').put(name, 'before the groups', { subject: name })
})
await me.cli('cluster', 'groups', 'on', '--yes')
await me.cli('cluster', 'groups', 'pause')
await me.cli('cluster', 'groups', 'split', (await me.use(listGroups)).at(-1)!.group, '--at', 'p')

const bases = await me.use(async (log) => {
  await log.kv('prices').put('tea', 3)
  // A whole pack lies before the base, so the restored node has to copy it.
  for (let cents = 1; cents <= 300; cents++) await log.kv('prices').put('coffee', cents)
  await log.untilErased(await log.eraseSubject('eve'))
  // These logs are too short to take snapshots by themselves.
  const [replica] = await (await openAdmin(me.path, log)).replicas()
  const logs = ['0'.repeat(32), ...(await listGroups(log)).filter(({ successors }) => successors.length === 0).map(({ group }) => group)]
  for (const group of logs) await until('a snapshot', async () => (await replica!.backup(`/bases/${group}`, { method: 'POST' })).status === 204)
  replica!.close()
  await sleep(2000)
  await log.kv('people').put('cy', 'after the bases')
  return logs.length
})
await me.cli('backup', join(files, 'single'))
await me.cli('backup', join(files, 'followed'), '--follow', '--once')
await me.cli('down')
const { plan } = await me.cli('restore', join(files, 'single'), '--fast', '--nodes', '1')
equal(plan.logs.filter(({ base }: Json) => base !== undefined).length, bases)
await rm(join(me.path, 'nodes.0'), { recursive: true })
await cp(me.path, join(data, 'unstarted'), { recursive: true })
await me.up()
await me.cli('cluster', 'status', '--wait')

await me.use(async (log) => {
  // The snapshot holds the first four commands with their keys. The fifth follows it.
  const { hall, book } = await openHall(log)
  for (const [order, seat] of ['A1', 'A2', 'A1', 'A3'].entries()) await book(seat, order)
  const partition = `replicate/bookings/${await log.log('bookings', { partition: 'hall-1' }).partitionId()}`
  await until('a snapshot of the machine', async () => (await all(log.files('snapshots', { partition }).list())).length > 0)
  await book('A4', 4)
  await hall.close()

  const bills = log.kv('bills')
  await bills.put('b-1', { name: 'Ada', total: 1999, paid: true, note: 'Repair of the engine' })
  await bills.put('b-2', { name: 'Bob', total: 50, paid: true, note: 'Oil for the engine' }, { subject: 'bob' })
  await bills.put('b-3', { name: 'Cy', total: '80', note: 'Café' })
  await (await openView(log, join(files, 'bills.db'))).close()
  // The view's file lacks this write and this erasure.
  await bills.put('b-4', { name: 'Dan', total: 700, paid: false, note: 'A new engine' })
  await log.untilErased(await log.eraseSubject('bob'))

  // One owner is killed, so a knock stays unanswered. The other one answers a knock, and then ends.
  await log.log('mails').append('sent')
  for (const mark of ['knocked', 'ended']) {
    const offsetHas = async (field: string) => (await log.kv<Json>('offsets').get(mark))?.value[field] !== undefined
    const owner = spawn(process.execPath, [join(import.meta.dirname, 'consumer.ts'), me.path, mark], { stdio: 'inherit' })
    await until('an offset', () => offsetHas('after'))
    owner.kill(mark === 'knocked' ? 'SIGKILL' : 'SIGSTOP')
    const stop = new AbortController()
    const waiting = all(standBy(log, mark, stop.signal))
    await until('a knock', () => offsetHas('knocked'))
    stop.abort()
    await waiting
    if (mark === 'ended') {
      owner.kill('SIGCONT')
      await until('an answer', async () => !(await offsetHas('knocked')))
      owner.kill()
      await once(owner, 'exit')
    }
    equal(await offsetHas(mark), true)
  }
  await log.log('mails').append('waiting')
})
await me.cli('down')

for (const cluster of ['cluster', 'unstarted']) {
  const settings = join(data, cluster, 'nodes/1/node.toml')
  await writeFile(settings, (await readFile(settings, 'utf8')).replaceAll(data, dataFolder))
}
const expected: Expected = { endedAt: Date.now(), bases }
await writeFile(out, `${JSON.stringify(expected, undefined, 1)}\n`)
