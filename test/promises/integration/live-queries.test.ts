/** Live queries and tenants, as an application writes them. The model test has them with groups, new keys and restores. */
import { Keyring, type SqlView, type Warning } from '@cipherlog/client'
import { CipherlogError, systemClock } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { getEventListeners } from 'node:events'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { bindSchema } from '../../../packages/app/src/handle.ts'
import { checkSchema } from '../../../packages/app/src/schema/define-schema.ts'
import { Database } from '../../../packages/sql/src/database.ts'
import { Feed } from '../../../packages/client/src/views/feed.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
beforeAll(async () => void (world = await createWorld({ nodes: 1 })), 60_000)
afterAll(() => world?.close())

const [acme, globex] = [{ partition: 'acme' }, { partition: 'globex' }]
const ended = { done: true, value: undefined }

/** An application with a partitioned namespace of this name. Its clock can be set ahead. */
async function start(name: string, options: Parameters<World['connect']>[0] = {}) {
  await world.operator.createNamespace({ name, machine: 'kv', suite: suites.hpkeXwing, keyset: world.keysets.values })
  const [time, warnings] = [{ aheadMs: 0 }, new Array<string>()]
  const schema = {
    namespaces: { [name]: { machine: 'kv', partitioned: true, search: ['plan'] }, orders: { machine: 'kv' } },
  } as const
  const log = await world.connect({ ...options, clock: { ...systemClock, now: () => Date.now() + time.aheadMs } })
  const warn = ({ code }: Warning) => void warnings.push(code)
  const app = bindSchema(log, { schema: checkSchema(schema), grants: [], warn })
  onTestFinished(() => app.close())
  const db = await (app as typeof log).sql([name, 'orders'])
  return { app: log, db, time, warnings, kv: (tenant: typeof acme) => world.log.kv(name, tenant) }
}

const namesOf = async (live: ReturnType<SqlView['live']>) =>
  ((await live.next()).value as { name: string }[]).map(({ name }) => name).join()

test('a live query loses erased and expired values, and keeps tenants apart', async () => {
  const { db, kv, time } = await start('flags')
  for (const name of ['a', 'b', 'c']) await kv(acme).put(name, { plan: 'free' }, { subject: `user ${name}` })
  await kv(acme).put('d', { plan: 'trial' }, { expiresIn: '1h' })
  await kv(globex).put('a', { plan: 'gold' })
  const live = db.live('select name from flags order by name', [], acme)
  const other = db.live('select plan from flags', [], globex)
  expect([await namesOf(live), (await other.next()).value]).toEqual(['a,b,c,d', [{ plan: 'gold' }]])
  await kv(acme).erase('a')
  expect(await namesOf(live)).toBe('b,c,d')
  await world.log.eraseSubject('user b')
  expect(await namesOf(live)).toBe('c,d')
  await world.log.erasePartition('globex', { namespaces: ['flags'] })
  expect((await other.next()).value).toEqual([])
  const waiting = namesOf(live)
  time.aheadMs = 7_200_000
  expect(await waiting).toBe('c')
})

test('a slow reader gets only the newest result, and equal rows are not yielded again', async () => {
  const { db, kv } = await start('scores')
  const live = db.live("select value->>'n' n, x'00' bytes from scores", [], acme)
  expect((await live.next()).value).toEqual([])
  for (const n of [1, 2, 3]) await kv(acme).put('a', { n })
  await db.query('select 1')
  expect((await live.next()).value).toMatchObject([{ n: 3 }])
  const next = live.next()
  await kv(acme).put('a', { n: 3 })
  await db.query('select 1')
  await kv(acme).put('a', { n: 4 })
  expect((await next).value).toMatchObject([{ n: 4 }])
})

test('a write to another table or tenant does not run a live query', async () => {
  const { db, kv } = await start('quiet')
  const live = db.live('select name from quiet', [], acme)
  await live.next()
  const next = namesOf(live)
  const select = vi.spyOn(Database.prototype, 'select')
  onTestFinished(() => select.mockRestore())
  await kv(globex).put('theirs', {})
  await world.log.kv('orders').put('o-1', {})
  await db.query('select 1')
  await kv(acme).put('ours', {})
  expect(await next).toBe('ours')
  expect(select.mock.calls.map(([{ text }]) => text)).toEqual(['select 1', 'select name from quiet'])
})

test('an expiry, a deletion or an erasure in another tenant does not run a live query', async () => {
  const { db, kv, time } = await start('apart')
  await kv({ partition: 'initech' }).put('expired', {}, { expiresIn: '30s' })
  for (const name of ['deleted', 'erased', 'of a subject', 'last']) await kv(globex).put(name, {}, { subject: name })
  const live = db.live('select name from apart', [], acme)
  await live.next()
  const next = namesOf(live)
  const select = vi.spyOn(Database.prototype, 'select')
  onTestFinished(() => select.mockRestore())
  const counts: unknown[] = []
  for (const remove of [
    () => kv(globex).delete('deleted'),
    () => kv(globex).erase('erased'),
    () => world.log.eraseSubject('of a subject'),
    () => world.log.erasePartition('globex', { namespaces: ['apart'] }),
    () => (time.aheadMs = 30_000),
  ]) {
    await remove()
    counts.push(
      ...(
        await db.table('select count(*) from apart', [], { allPartitions: true, linearizable: time.aheadMs === 0 })
      ).rows.flat(),
    )
  }
  expect(counts).toEqual([4, 3, 2, 1, 0])
  await kv(acme).put('ours', {})
  expect(await next).toBe('ours')
  expect(select.mock.calls.filter(([{ text }]) => text === 'select name from apart')).toHaveLength(1)
})

test('a waiting live query ends quietly by return, by its signal, and when its view or log closes', async () => {
  const { app, db } = await start('waits')
  const stop = new AbortController()
  const waiting = async (view: SqlView, signal?: AbortSignal) => {
    const live = view.live('select * from waits', [], { ...acme, signal })
    await live.next()
    return { live, next: live.next() }
  }
  const left = await waiting(db, stop.signal)
  expect([await left.live.return(), await left.next]).toEqual([ended, ended])
  expect(getEventListeners(stop.signal, 'abort')).toEqual([])
  const [aborted, closed] = [await waiting(db, stop.signal), await waiting(db)]
  const ofLog = await waiting(await app.sql(['waits']))
  stop.abort()
  expect([await aborted.next, await db.live('select 1', [], { signal: stop.signal }).next()]).toEqual([ended, ended])
  await db.close()
  expect(await closed.next).toEqual(ended)
  expect(() => db.live('select 1')).toThrow(expect.objectContaining({ code: 'ERR_CLOSED' }))
  await app.close()
  expect(await ofLog.next).toEqual(ended)
})

test('a live query outlasts an outage, and throws what a query would throw', async () => {
  const keyring = new Keyring(world.keyring.of('nameKey', world.log.cluster))
  const { db, kv } = await start('outages')
  const keyless = await world.connect({ keyring })
  onTestFinished(() => keyless.close())
  const [live, blind] = [db, await keyless.sql(['outages'])].map((each) =>
    each.live('select name from outages', [], acme),
  )
  await Promise.all([live!.next(), blind!.next()])
  await kv(acme).put('a', {})
  await expect(blind!.next()).rejects.toMatchObject({ code: 'ERR_KEY_MISSING', details: { namespace: 'outages' } })
  const read = vi.spyOn(Feed.prototype, 'read').mockRejectedValueOnce(new CipherlogError('ERR_UNAVAILABLE', 'Down.'))
  onTestFinished(() => read.mockRestore())
  expect(await namesOf(live!)).toBe('a')
  await expect(db.live('select nothing').next()).rejects.toMatchObject({ code: 'ERR_SQL' })
  expect(() => db.live('select 1', [], { colour: 1 } as never)).toThrow('live() has no option colour')
})

test('every way of querying takes a partition, and a partitioned table refuses a query without one', async () => {
  const { db, kv, warnings } = await start('users')
  const tenants = ['acme', 'acme" OR "x', '2027-01-15', '2027-01-15T00:00:00Z', '2027-01-15T01:00+01:00', '1', '1.0']
  for (const partition of tenants) await kv({ partition }).put('ada', { plan: 'gold' })
  const text = 'select partition from users'
  for (const partition of tenants) {
    const visited: unknown[] = []
    await db.each(text, [], (row) => visited.push(row), { partition })
    expect([visited, (await db.table(text, [], { partition })).rows]).toEqual([[[partition]], [[partition]]])
    expect(await db.query(text, [], { partition })).toEqual([{ partition }])
    expect(await db.search('users', 'gold', { partition })).toMatchObject([{ partition }])
  }
  expect(await db.query(text, [], { allPartitions: true })).toHaveLength(tenants.length)
  expect(await db.search('users', 'gold', { allPartitions: true })).toHaveLength(tenants.length)
  await db.query('select * from orders')
  for (const ask of [
    () => db.query(text),
    () => db.query('select 1 from orders where exists (select 1 from USERS)', [], { allPartitions: false }),
    () => db.table(text),
    () => db.each(text, [], () => expect.unreachable()),
    () => db.live(text).next(),
    () => db.search('users', 'gold'),
  ])
    await expect(ask()).rejects.toThrow('users is partitioned')
  expect(warnings).toEqual([])
  await expect(db.query(text, [], { ...acme, allPartitions: true })).rejects.toThrow(TypeError)
  await expect(db.query(text, [], { partition: '' })).rejects.toThrow(RangeError)
  await expect(db.query(text, [], { partition: null as never })).rejects.toThrow(TypeError)
  await expect(db.query(`select * from "search users"('gold')`, [], acme)).rejects.toMatchObject({ code: 'ERR_SQL' })
})

test('a table without partitions fails the query of a tenant, unless it is shared', async () => {
  const { app, kv } = await start('carts')
  await world.operator.createNamespace({
    name: 'prices',
    machine: 'kv',
    suite: suites.hpkeXwing,
    keyset: world.keysets.values,
  })
  await using db = await app.sql(['carts', 'prices'], { search: { prices: ['label'] }, onWarning() {} })
  const due = "select total(prices.value->>'cents') due from carts join prices using (name)"
  await kv(acme).put('lamp', {})
  await kv(globex).put('desk', {})
  expect(await db.query(due, [], acme)).toEqual([{ due: 0 }])
  await world.log.kv('prices').put('lamp', { cents: 1999, label: 'Lamp' })
  await world.log.kv('prices').put('desk', { cents: '500' })
  const refusal = { code: 'ERR_SQL', details: { namespace: 'prices' } }
  for (const ask of [
    () => db.query(due, [], acme),
    () => db.live(due, [], acme).next(),
    () => db.search('prices', 'lamp', acme),
  ])
    await expect(ask()).rejects.toMatchObject(refusal)

  const options = { ...acme, shared: ['prices'] }
  const live = db.live(due, [], options)
  expect((await live.next()).value).toEqual([{ due: 1999 }])
  expect(await db.search('prices', 'lamp', options)).toHaveLength(1)
  const cheap: unknown[] = []
  await db.each("select name from prices where value->>'cents' < 1000", [], (row) => cheap.push(row), options)
  expect(cheap).toEqual([['desk']])
  await world.log.kv('prices', globex).put('lamp', { cents: 1 })
  expect((await live.next()).value).toEqual([{ due: 2000 }])
  expect(await db.query(due, [], acme)).toEqual([{ due: 0 }])

  await expect(db.query(due, [], { ...acme, shared: ['carts'] })).rejects.toThrow('carts is partitioned')
  await expect(db.query(due, [], { ...acme, shared: ['price'] })).rejects.toThrow('no table price')
  await expect(db.query(due, [], { shared: ['prices'] })).rejects.toThrow('needs the option partition')
})

test('a record that does not fit fails only the queries of its column and its tenant', async () => {
  const { kv } = await start('misfits')
  await kv(globex).put('confidential', { n: 'many', m: 1, plan: 'gold' })
  await kv({ partition: 'initech' }).put('other', { n: 3, m: 'few' })
  await kv(acme).put('ours', { n: 2, m: 1, plan: 'gold' })
  const declared = { columns: { misfits: { n: 'integer', m: 'integer' } }, search: { misfits: ['plan'] } } as const
  await using db = await world.log.sql(['misfits'], declared)
  for (const text of [
    'select sum(N) from misfits',
    'select name from misfits order by n',
    'select count(*) from misfits a join misfits b using (n)',
    'select 1 from misfits a where exists (select 1 where a.n > 0)',
    'with m as (select n from misfits) select count(n) from m',
  ])
    for (const options of [{}, globex]) await expect(db.query(text, [], options), text).rejects.toThrow('confidential')
  await expect(db.search('misfits', 'gold', globex)).rejects.toThrow('confidential')
  await expect(db.query('select sum(m) from misfits')).rejects.toThrow('"other"')
  expect(await db.query('select count(plan) n from misfits')).toEqual([{ n: 2 }])
  expect(await db.query('select m from misfits', [], globex)).toEqual([{ m: 1 }])
  expect(await db.search('misfits', 'gold', acme)).toMatchObject([{ n: 2 }])
  const live = db.live('select sum(n) n from misfits', [], acme)
  expect((await live.next()).value).toEqual([{ n: 2 }])
  await kv(acme).put('half', { n: 0.5 })
  await expect(live.next()).rejects.toThrow('"half"')
})

test('a partition that is undefined opens no rows', async () => {
  const { db } = await start('seats')
  await expect(db.query('select * from seats', [], { partition: undefined })).rejects.toThrow('is undefined')
  expect(() => db.live('select * from seats', [], { partition: undefined })).toThrow('is undefined')
})
