/** Reads the data of 46edb00b, and goes on with each feature where that release had stopped. */
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Cipherlog } from 'cipherlog'
import { readProfile } from 'cipherlog/cluster'
import { loadMachine } from 'cipherlog/server'
import type { Expected } from './expected.ts'
import { all, codeOf, finish, Folder, has, movePorts, part, same, type Json } from '../../harness/kit.ts'
import type Queue from './queue.ts'
import { inPage, patiently, withAgent, withNats, withPage } from './tools.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const me = new Folder(join(data, 'cluster'))
const files = join(data, 'files')
process.env['CIPHERLOG_MACHINES_DIR'] = join(files, 'machines')
const queue = await loadMachine<typeof Queue>(join(files, 'machines/queue.ts'))

type Stock = { inStock: number; sold: number }
const jobsOf = (log: Cipherlog) => log.machine<typeof Queue, { to: string }>('jobs', queue)

/** What both the killed cluster and the backup hold. */
async function readBack(log: Cipherlog): Promise<void> {
  has('the first account', await patiently(() => log.kv('east').get('account')), {
    value: 70,
    position: expected.accounts.east,
  })
  has('the second account', await patiently(() => log.kv('west').get('account')), {
    value: 30,
    position: expected.accounts.west,
  })
  has('the sum', await log.counter('revenue').read({ cell: 'acme' }), { value: 1499n, count: 2 })
  has('the amounts', await all(log.counter('revenue').contributions({ cell: 'acme' })), [
    { amount: -500n },
    { amount: 1999n },
  ])
  has('the value under a rule', await log.kv('stock').get('sku-1'), { value: { inStock: 97, sold: 3 } })
  has('a leased job', await jobsOf(log).get('mail-ada'), { value: { to: 'ada' }, state: { attempts: 1 } })
  same('the jobs', (await all(jobsOf(log).list())).map(({ name }) => name).sort(), ['mail-ada', 'mail-bob'])
  has('the open poll', await log.poll('polls/open').info(), { options: ['pasta', 'curry'] })
  same('the result with one share', await codeOf(log.poll('polls/closed').result()), 'ERR_POLL_NOT_OPENED')
}

async function write(log: Cipherlog): Promise<void> {
  const [east, west] = [log.kv<number>('east'), log.kv<number>('west')]
  const moved = await log.transaction(async (tx) => {
    const [from, to] = await Promise.all([tx.get(east, 'account'), tx.get(west, 'account')])
    tx.put(east, 'account', from!.value - 10)
    tx.put(west, 'account', to!.value + 10)
    return from!.value
  })
  same('what a transaction reads', moved.value, 70)
  same(
    'the accounts after it',
    [(await east.get('account'))?.value, (await west.get('account', { confirmed: true }))?.value],
    [60, 40],
  )

  const again = await log.counter('revenue').add(1999n, { cell: 'acme', idempotencyKey: 'sale-1' })
  has('a repeated amount', again, { duplicate: true, position: expected.amountPosition })
  await log.counter('revenue').add(1n, { cell: 'acme' })
  has('the sum with one more amount', await log.counter('revenue').read({ cell: 'acme' }), { value: 1500n, count: 3 })

  const stock = log.kv<Stock>('stock')
  await stock.update('sku-1', (old) => old && { inStock: old.inStock - 7, sold: old.sold + 7 })
  has('a proven update', await stock.get('sku-1'), { value: { inStock: 90, sold: 10 } })
  same('a put against the rule', await codeOf(stock.put('sku-1', { inStock: 500, sold: 10 })), 'ERR_RULE_BROKEN')

  has('a refused call', await jobsOf(log).call('add', 'mail-bob', { value: { to: 'eve' } }), { refused: 'exists' })
  has('a lease', await jobsOf(log).call('lease', 'mail-ada', { args: 60_000 }), { refused: undefined })
  has('the job after it', await jobsOf(log).get('mail-ada'), { value: { to: 'ada' }, state: { attempts: 2 } })
}

async function polls(): Promise<void> {
  const vote = (name: string) => me.client(name).use((log) => codeOf(log.poll('polls/open').vote(['curry'])))
  same('a second ballot', await vote('ana'), 'ERR_REJECTED_VOTED')
  same('a first ballot', await vote('ben'), 'no error')
  has('the second share', await me.client('cy').use((log) => log.poll('polls/closed').open()), {
    ballots: 3,
    sharesMissing: 0,
  })
  const result = {
    ballots: 3,
    counts: [
      { option: 'pasta', votes: 1 },
      { option: 'curry', votes: 2 },
    ],
  }
  has('the result', await me.use((log) => log.poll('polls/closed').result()), result)
}

async function secret(): Promise<void> {
  const log = await Cipherlog.fromSecret(expected.secret, {
    endpoints: (await readProfile(me.path)).endpoints,
    readMsMax: 60_000,
  })
  has('a value under keys that came after the secret', await log.kv('orders').get('order-42'), {
    value: { total: 1999 },
  })
  await log.kv('orders').put('order-43', 500)
  await log.close()
  has('its own put', await me.use((own) => own.kv('orders').get('order-43')), { value: 500 })
}

const agent = () =>
  withAgent(me, async (call) => {
    const json = async (...args: Parameters<typeof call>): Promise<Json> =>
      JSON.parse((await call(...args)).body) as Json
    const order = '/v1/kv/orders/order-42'
    const read = await call('GET', order)
    same('a read', [read.status, JSON.parse(read.body)], [200, { total: 1999 }])
    has('a repeated put', await json('PUT', order, { total: 1999 }, { 'Idempotency-Key': 'order-42' }), {
      duplicate: true,
      position: expected.agentPosition,
    })
    same('a failed condition', (await call('PUT', order, 1, { 'If-None-Match': '*' })).status, 412)
    same('a condition that holds', (await call('PUT', order, { total: 2000 }, { 'If-Match': read.etag! })).status, 200)
    has('a list', await json('GET', '/v1/kv/orders?prefix=order-42'), {
      entries: [{ name: 'order-42', value: { total: 2000 } }],
    })
    const conditions = [{ namespace: 'west', name: 'paid', position: null }]
    const writes = [
      { op: 'put', namespace: 'west', name: 'paid', value: 2000 },
      { op: 'delete', namespace: 'orders', name: 'order-42' },
    ]
    same('a transaction', (await json('POST', '/v1/transactions', { conditions, writes }))['writes'].length, 2)
    has('a missing value', await json('GET', order), { error: { code: 'ERR_NOT_FOUND' } })
    same('a deletion', (await call('DELETE', '/v1/kv/west/paid')).status, 200)
    same('an append', (await call('POST', '/v1/logs/events', 'shipped')).status, 200)
    same('a watch', (await call('GET', '/v1/watch?namespace=events')).body.includes('"value":"shipped"'), true)
    same('an amount', (await call('POST', '/v1/counters/revenue?cell=zenith', 7)).status, 200)
    has('a sum', await json('GET', '/v1/counters/revenue?cell=zenith'), { sum: 7, count: 1 })
  })

const browser = () =>
  withPage(me, async (page) => {
    const { databases, client, position } = expected.browser
    await inPage(page, 'load', databases)
    const visit = await inPage(page, 'visit', [...(await readProfile(me.path)).endpoints], 'hello again')
    has('the second visit', visit, { client, before: { value: 'hello', position } })
    has('its put', await me.use((log) => log.kv('notes').get('greeting')), { value: 'hello again' })
  })

const bridge = () =>
  withNats(join(files, 'nats'), async (url, publish) => {
    await publish('five')
    await me.cli('bridge', 'in', 'ORDERS', 'bridged', '--server', url, '--once')
    const { entries } = await me.use((log) => log.read({ namespace: 'bridged', limit: 100 }))
    const messages = entries.filter(({ op, name }) => op === 'put' && name !== 'offset')
    const texts = messages.map(({ value }) => Buffer.from((value as { data: Uint8Array }).data).toString())
    same('each message once', texts, ['one', 'two', 'three', 'four', 'five'])
  })

async function restore(): Promise<void> {
  await me.cli('restore', join(files, 'backup'), '--nodes', '1', '--trust-clock')
  await me.up()
  // The application accepts the loss of the later writes.
  await rm(join(me.path, 'application.memory'))
  await me.use(readBack)
  await me.cli('down')
}

await movePorts(data)
if (await part('start', () => me.up())) {
  await part('stored data', () => me.use(readBack))
  await part('rules', () => me.reachRules(readBack))
  await part('writes', () => me.use(write))
  for (const [name, check] of Object.entries({ polls, secret, agent, browser, bridge })) await part(name, check)
  await part('audit', () => me.stopAndAudit())
  await part('restore', restore)
}
finish()
