/**
 * Fills a cluster with what was new in this release, kills it in the middle of a transaction, and notes what must read back.
 * Arguments: the folder of the data, the checkout, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cipherlog, type Connection, type Dial } from 'cipherlog'
import { createCluster, listNodes, readProfile } from 'cipherlog/cluster'
import { listGroups } from 'cipherlog/operator'
import { loadMachine } from 'cipherlog/server'
import { passphrase, passphraseOf, type Expected } from '../program/expected.ts'
import { Folder, type Json } from '../program/kit.ts'
import type Queue from '../program/queue.ts'
import { inPage, withAgent, withNats, withPage } from '../program/tools.ts'

const [data, checkout, out] = process.argv.slice(2) as [string, string, string]
const me = new Folder(join(data, 'cluster'))
const [ana, ben, cy] = ['ana', 'ben', 'cy'].map((name) => me.client(name)) as [Folder, Folder, Folder]
const files = join(data, 'files')
const machineFile = join(files, 'machines/queue.ts')
await cp(join(import.meta.dirname, '../program/queue.ts'), machineFile)
process.env['CIPHERLOG_MACHINES_DIR'] = join(files, 'machines')

await createCluster(me.path, { name: 'example.test/released', nodes: 3, passphrase, logN: 14 })
await me.up()
for (const name of ['east', 'west', 'notes', 'orders', 'bridged', 'offsets']) await me.cli('namespaces', 'create', name, '--machine', 'kv')
await me.cli('namespaces', 'create', 'events', '--machine', 'log')
await me.cli('namespaces', 'create', 'revenue', '--machine', 'counter')
await me.cli('namespaces', 'create', 'jobs', '--machine', machineFile)
await me.cli('cluster', 'groups', 'on', '--yes')
await me.cli('cluster', 'groups', 'pause')
await me.cli('cluster', 'groups', 'split', (await me.use(listGroups)).at(-1)!.group, '--at', 'p')

const amountPosition = await me.use(async (log) => {
  const { position } = await log.counter('revenue').add(1999n, { cell: 'acme', idempotencyKey: 'sale-1' })
  await log.counter('revenue').add(-500n, { cell: 'acme' })
  return position
})

const circuit = join(files, 'stock.circuit')
await me.cli('circuits', 'build', join(checkout, 'examples/stock/stock.circom'), '--fields', 'inStock:u32,sold:u32', '--out', circuit)
await me.cli('circuits', 'register', circuit)
await me.cli('namespaces', 'create', 'stock', '--machine', 'kv', '--circuit', 'stock', '--parameter', '50')
const queue = await loadMachine<typeof Queue>(machineFile)
await me.use(async (log) => {
  await log.kv('stock').put('sku-1', { inStock: 100, sold: 0 })
  await log.kv('stock').put('sku-1', { inStock: 97, sold: 3 })
  const jobs = log.machine<typeof Queue, { to: string }>('jobs', queue)
  for (const name of ['ada', 'bob']) await jobs.call('add', `mail-${name}`, { value: { to: name } })
  await jobs.call('lease', 'mail-ada', { args: 1000 })
})

for (const name of ['ana', 'ben', 'cy']) {
  const words = ['clients', 'add', name, '--read', '--grant', 'polls/*:vote,open', '--out', me.client(name).path]
  equal((await me.outcome(words, { CIPHERLOG_NEW_PASSPHRASE: passphraseOf(name) })).code, 0)
}
const key = join(files, 'board.key')
await me.cli('trustees', 'begin', key, '--threshold', '2', '--of', 'ana,ben,cy', '--label', 'board')
for (const trustee of [ana, ben, cy, ana, ben]) await trustee.cli('trustees', 'contribute', key)
await me.cli('trustees', 'register', key)
const poll = ['--keyset', 'board', '--option', 'pasta', '--option', 'curry', '--ballots-min', '2']
await me.cli('polls', 'create', 'polls/open', ...poll, '--closes', '2200-01-01T00:00:00Z')
await ana.cli('polls', 'vote', 'polls/open', 'pasta')
await me.cli('polls', 'create', 'polls/closed', ...poll, '--closes', '60s')
const closesAt = Date.now() + 60_000
for (const [voter, choice] of [[ana, 'curry'], [ben, 'pasta'], [cy, 'curry']] as const) await voter.cli('polls', 'vote', 'polls/closed', choice)

const { secret } = await me.cli('clients', 'add', 'checkout', '--secret', '--read', '--grant', 'orders:put,read')
const { endpoints } = await readProfile(me.path)
const browser = await withPage(me, async (page) => {
  const { invitation } = await me.cli('clients', 'add', 'browser', '--read', '--grant', 'notes', await inPage(page, 'request'))
  await inPage(page, 'accept', invitation)
  const { client, position } = await inPage(page, 'visit', [...endpoints], 'hello')
  return { client, position, databases: await inPage(page, 'dump') }
})
// The secret and the browser have to fetch these keys from the log.
await me.cli('keys', 'rotate', 'orders', '--grace', '0s')
await me.cli('keys', 'rotate-names')

const agentPosition = await withAgent(me, async (agent) => {
  const { body } = await agent('PUT', '/v1/kv/orders/order-42', { total: 1999 }, { 'Idempotency-Key': 'order-42' })
  return (JSON.parse(body) as Json)['position'] as string
})

await withNats(join(files, 'nats'), async (url, publish) => {
  for (const text of ['one', 'two', 'three']) await publish(text)
  await me.cli('bridge', 'in', 'ORDERS', 'bridged', '--server', url, '--once')
  await publish('four')
})

await sleep(closesAt + 1000 - Date.now())
await ana.cli('polls', 'open', 'polls/closed')

const accounts = await me.use(async (log) => {
  const done = await log.transaction((tx) => {
    tx.put(log.kv('east'), 'account', 70)
    tx.put(log.kv('west'), 'account', 30)
  })
  const [east, west] = await done.writes()
  return { east: east!.position, west: west!.position }
})
await me.cli('backup', join(files, 'backup'))

// Both groups have prepared their parts when the client asks the root log to decide. That request kills the nodes instead.
const { nodeDial } = await import(join(checkout, 'packages/client/src/node/node-connection.ts'))
const { entryKinds } = await import(join(checkout, 'packages/format/src/index.ts'))
const pids = await Promise.all((await listNodes(me.path)).map(async ({ pidFile }) => Number(await readFile(pidFile, 'utf8'))))
const dial: Dial = (...args) => {
  const connection: Connection = nodeDial({ kind: 'pinned' })(...args)
  const propose = connection.propose.bind(connection)
  connection.propose = async (proposal) => {
    if (proposal.kind !== entryKinds.decide) return propose(proposal)
    for (const pid of pids) process.kill(pid, 'SIGKILL')
    const expected: Expected = { endedAt: Date.now(), secret, browser, accounts, agentPosition, amountPosition }
    await writeFile(out, `${JSON.stringify(expected, undefined, 1)}\n`)
    return process.exit(0)
  }
  return connection
}
const log = await Cipherlog.open(me.path, { passphrase, dial })
await log.transaction((tx) => {
  tx.put(log.kv('east'), 'account', 0)
  tx.put(log.kv('west'), 'account', 100)
})
throw new Error('The transaction needed no decision of the root log.')
