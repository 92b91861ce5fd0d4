/** SQL views of a real node. The model test has them with groups, restores and a replica that lies. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { FoundLeaves, WatchedLeaf } from '@cipherlog/api'
import { Keyring, type SqlView } from '@cipherlog/client'
import { CipherlogError, systemClock } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { Follower } from '../../../packages/client/src/watch/proven/follower.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { sendRaw } from '../../support/dishonest/writer.ts'
import { interceptedDial, type Interceptor } from '../../support/intercept.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
const folder = mkdtempSync(join(tmpdir(), 'sql-'))
beforeAll(async () => void (world = await createWorld({ nodes: 1 })), 60_000)
afterAll(async () => {
  await world?.close()
  rmSync(folder, { recursive: true })
})

async function create(name: string, more: object = {}) {
  await world.operator.createNamespace({
    name,
    machine: 'kv',
    suite: suites.hpkeXwing,
    keyset: world.keysets.values,
    ...more,
  })
  return world.log.kv(name)
}
const valuesOf = async (view: SqlView, table: string) =>
  (await view.table(`select value->>'$' from "${table}" order by 1`)).rows.flat()
const isOnDisk = (text: string) => readdirSync(folder).some((name) => readFileSync(join(folder, name)).includes(text))

test('a file is opened again without a list, and loses erased values without a query', async () => {
  const [orders, file, calls] = [world.log.kv('orders'), join(folder, 'orders.db'), new Set<string>()]
  const log = await world.connect({ dial: interceptedDial(({ method }, send) => (calls.add(method), send())) })
  for (const subject of ['ada', 'bob']) await orders.put(subject, `order of ${subject}`, { subject })
  await world.log.log('audit').append('visit of ada', { subject: 'ada' })
  await (await log.sql(['orders', 'audit'], { file })).close()
  expect([isOnDisk('visit of ada'), calls.delete('list')]).toEqual([true, true])
  await world.log.eraseSubject('ada')
  await orders.put('ada', 'again', { subject: 'ada' })
  const view = await log.sql(['audit', 'orders'], { file })
  expect([isOnDisk('of ada'), calls.has('list')]).toEqual([false, false])
  expect(await valuesOf(view, 'orders')).toEqual(['again', 'order of bob'])
  await orders.erase('bob')
  await eventually(() => expect(isOnDisk('of bob')).toBe(false))
  await log.close()
  await expect(view.query('select 1')).rejects.toMatchObject({ code: 'ERR_CLOSED' })
  await (await world.log.sql(['orders'], { file })).close()
})

test('a query sees whole transactions and all acknowledged ones, also if replaced values are dropped', async () => {
  const [left, right] = [await create('bank/left', { retention: { keepMs: 0 } }), await create('right')]
  const move = (n: number) => world.log.transaction(async (tx) => void (tx.put(left, 'a', n), tx.put(right, 'a', -n)))
  await move(1)
  let acknowledged = 1
  const moving = (async () => {
    for (; acknowledged < 40; acknowledged++) await move(acknowledged + 1)
  })()
  const view = await (await world.connect()).sql(['bank/left', 'right'])
  for (let before = 0; before < 40;) {
    before = acknowledged
    const { rows } = await view.table('select l.value + r.value, l.value + 0 >= ? from "bank/left" l, "right" r', [
      before,
    ])
    expect(rows).toEqual([[0, 1]])
  }
  await moving
})

test('a load is complete although the list of its second page fails', async () => {
  const kv = await create('resumed')
  await Promise.all(Array.from({ length: 300 }, (_, i) => kv.put(`n${i}`, i)))
  let lists = 0
  const failure = new CipherlogError('ERR_UNAVAILABLE', 'The connection is lost.')
  const dial = interceptedDial(({ method }, send) =>
    method === 'list' && ++lists === 2 ? Promise.reject(failure) : send(),
  )
  const log = await world.connect({ dial })
  const view = await log.sql(['resumed'])
  expect((await view.table('select count(*), count(distinct name) from resumed')).rows).toEqual([[300, 300]])
  expect(lists).toBe(3)
  await log.close()
})

test('a load indexes names, with and without a schema', async () => {
  await create('named')
  for (const schema of ['', 'create index by_time on named (time)']) {
    const view = await world.log.sql(['named'], { schema })
    const { rows } = await view.table("explain query plan select * from named where name = 'a'")
    expect(rows.join()).toContain('USING INDEX')
    await view.close()
  }
})

test('a view of only a log loses an erased subject, although the command names another namespace', async () => {
  await create('later')
  await world.log.log('audit').append('visit of eve', { subject: 'eve' })
  const view = await world.log.sql(['audit'])
  expect(await valuesOf(view, 'audit')).toEqual(['visit of eve'])
  await world.log.eraseSubject('eve')
  expect(await valuesOf(view, 'audit')).toEqual([])
  await view.close()
})

test('a view that nobody queries follows an erasure although its stream has fallen silent', async () => {
  const quiet = await create('quiet')
  await quiet.put('a', 'unheard of')
  const dial = interceptedDial(({ method, args }, send) =>
    send(method === 'watch' ? [{ ...(args[0] as object), namespace: 'nothing' }, ...args.slice(1)] : args),
  )
  const view = await (await world.connect({ dial })).sql(['quiet'], { file: join(folder, 'quiet.db') })
  expect(isOnDisk('unheard of')).toBe(true)
  await quiet.erase('a')
  await expect.poll(() => isOnDisk('unheard of'), { timeout: 30_000 }).toBe(false)
  await view.close()
})

test('expired rows go, and return if the clock was wrong', async () => {
  await (await create('codes')).put('a', 'code', { expiresIn: '1h' })
  await create('visits', { machine: 'log', retention: { keepMs: 3_600_000 } })
  await world.log.log('visits').append('visit')
  let aheadMs = 0
  const log = await world.connect({ clock: { ...systemClock, now: () => Date.now() + aheadMs } })
  const view = await log.sql(['codes', 'visits'])
  const all = () => view.query('select id from codes union all select id from visits', [], { linearizable: false })
  aheadMs = 7_200_000
  expect(await all()).toHaveLength(0)
  aheadMs = 0
  expect(await all()).toHaveLength(2)
})

test('a value that cannot be opened fails queries until it is gone, unless the program skips it', async () => {
  const kv = await create('sealed')
  const log = await world.connect({ keyring: new Keyring(world.keyring.of('nameKey', world.log.cluster)) })
  const [onProblem, file] = [vi.fn(), join(folder, 'sealed.db')]
  const [strict, lenient] = [await log.sql(['sealed']), await log.sql(['sealed'], { onProblem, file })]
  const { position } = await kv.put('a', 1)
  await expect(valuesOf(strict, 'sealed')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  expect(await valuesOf(lenient, 'sealed')).toEqual([])
  expect(onProblem.mock.calls).toMatchObject([[{ position }]])
  await lenient.close()
  await expect(log.sql(['sealed'], { file })).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  await kv.delete('a')
  expect(await valuesOf(strict, 'sealed')).toEqual([])
})

test('a view needs the grant to read, and empties its file when it learns that it has lost it', async () => {
  await (await create('private', { readPolicy: readPolicies.granted })).put('a', 'diagnosis')
  await expect(world.log.sql(['private'])).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  await expect(world.log.sql(['privat'])).rejects.toThrow('did you mean private')
  const identity = await world.operator.addClient({ grants: [{ namespaces: 'private', operations: ['read'] }] })
  const log = await world.connect({ identity })
  const view = await log.sql(['private'], { file: join(folder, 'private.db') })
  expect(await valuesOf(view, 'private')).toEqual(['diagnosis'])
  await world.operator.submit({ type: 'revokeClient', client: identity.client, reason: 'left' })
  await log.view.refresh()
  await expect(valuesOf(view, 'private')).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  await eventually(() => expect(isOnDisk('diagnosis')).toBe(false))
})

test('a name has one row after the name key is replaced', async () => {
  const kv = await create('renamed')
  for (const name of ['a', 'b', 'c', 'd']) await kv.put(name, name)
  const view = await (await world.connect()).sql(['renamed'])
  await world.operator.replaceNameKey()
  await kv.put('a', 'new a')
  expect(await valuesOf(view, 'renamed')).toEqual(['b', 'c', 'd', 'new a'])
  await Promise.all([kv.put('b', 'new b'), kv.delete('c'), kv.erase('d')])
  expect(await valuesOf(view, 'renamed')).toEqual(['new a', 'new b'])
})

test('a record of the wrong type fails queries until it is replaced, and the view keeps its other rows', async () => {
  const [stock, file, calls] = [await create('stock'), join(folder, 'stock.db'), new Set<string>()]
  await stock.put('bolt', { count: '12', label: 'M8 bolt' })
  const log = await world.connect({ dial: interceptedDial(({ method }, send) => (calls.add(method), send())) })
  const options = { file, columns: { stock: { count: 'integer' } }, search: { stock: ['label'] } } as const
  let view = await log.sql(['stock'], options)
  calls.clear()
  const { position } = await stock.put('nut', { count: 'many', label: 'M8 nut' })
  await expect(view.search('stock', 'm8')).rejects.toMatchObject({ code: 'ERR_SQL', details: { position } })
  await view.close()
  const onProblem = vi.fn()
  await using lenient = await world.log.sql(['stock'], { ...options, file: undefined, onProblem })
  expect(await lenient.search('stock', 'm8')).toMatchObject([{ name: 'bolt', count: 12 }])
  expect(onProblem.mock.calls).toMatchObject([[{ position }]])
  view = await log.sql(['stock'], options)
  await expect(view.query('select sum(count) from stock')).rejects.toMatchObject({ details: { position } })
  await stock.put('nut', { count: 3, label: 'M8 nut' })
  await view.close()
  view = await log.sql(['stock'], options)
  expect([(await view.search('stock', 'm8', { limit: 1 })).length, calls.has('list')]).toEqual([1, false])
  expect(await view.query('select sum(count) total from stock')).toEqual([{ total: 15 }])
  await view.close()
  view = await log.sql(['stock'], { file, columns: { stock: { label: 'text' } } })
  expect(await view.query('select max(label) last from stock')).toEqual([{ last: 'M8 nut' }])
  await expect(view.search('stock', 'm8')).rejects.toThrow('option search')
  await view.close()
})

test('a misfit fails only the queries that read its column, and onMisfit keeps its row', async () => {
  await Promise.all([(await create('scales')).put('a', { grams: 'heavy', label: 'flour' }), create('shelves')])
  const schema = `create view weights as select grams from scales; create table copies (id);
    create trigger a after insert on scales begin insert into copies values (new.id); end;
    create trigger r after delete on scales begin delete from copies where id = old.id; end`
  const options = {
    file: join(folder, 'scales.db'),
    schema,
    columns: { scales: { grams: 'real' } },
    search: { scales: ['label'] },
  } as const
  const strict = await world.log.sql(['scales', 'shelves'], options)
  expect(await strict.query('select name as scales from shelves')).toEqual([])
  for (const source of ['SCALES where grams > 1', 'weights', 'copies', 'shelves where id in weights'])
    await expect(strict.query(`select count(*) from ${source}`)).rejects.toThrow('onMisfit')
  for (const source of ['scales', `"search scales"('flour')`])
    expect(await strict.query(`select count(*) n from ${source}`)).toEqual([{ n: 1 }])
  await strict.close()
  const [onMisfit, onProblem] = [vi.fn(), vi.fn()]
  await using view = await world.log.sql(['scales', 'shelves'], { ...options, onMisfit, onProblem })
  await world.log.kv('scales', { partition: 'Köln' }).put('b', { grams: [], label: 'flour' })
  expect(await view.search('scales', 'flour', { partition: 'Köln'.normalize('NFD') })).toMatchObject([
    { name: 'b', grams: null },
  ])
  expect([onMisfit.mock.calls.length, onProblem.mock.calls.length]).toEqual([2, 0])
  await world.log.kv('scales').erase('a')
  expect(await view.search('scales', 'flour')).toMatchObject([{ name: 'b' }])
})

test('each view warns once of a field that no record has, also if it continues a file', async () => {
  const [kv, onWarning] = [await create('parcels'), vi.fn()]
  const options = {
    file: join(folder, 'parcels.db'),
    columns: { parcels: { sent_at: 'date', wieght: 'real' } },
    onWarning,
  } as const
  const view = await world.log.sql(['parcels'], options)
  expect(onWarning).not.toHaveBeenCalled()
  await kv.put('a', { 'Sent At': null, weight: 2 })
  for (const _ of [1, 2]) await view.query('select 1')
  await view.close()
  await (await world.log.sql(['parcels'], options)).close()
  expect(onWarning.mock.calls.flat()).toMatchObject(
    new Array(2).fill({ message: expect.stringContaining('"wieght"') as string }),
  )
})

test('the column id has the order of a log, whose load skips the leaves before its creation', async () => {
  await create('steps', { machine: 'log' })
  const append = (from: number) =>
    Promise.all(Array.from({ length: 15 }, (_, i) => world.log.log('steps').append(from + i)))
  await append(0)
  const starts: number[] = []
  const dial = interceptedDial(({ method, args }, send) => {
    const { fromLeaf, bodies } = (args[0] ?? {}) as { fromLeaf: number; bodies?: object }
    if (method === 'readLeaves' && 'namespaces' in (bodies ?? {})) starts.push(fromLeaf)
    return send()
  })
  const [view] = await Promise.all([(await world.connect({ dial })).sql(['steps']), append(15)])
  await append(30)
  const { entries } = await world.log.read({ namespace: 'steps' })
  const { rows } = await view.table("select value->>'$' from steps order by id")
  expect(rows.flat()).toEqual(entries.map(({ value }) => value))
  expect(entries[0]!.leaf - Math.min(...starts)).toBeLessThan(8)
})

test('the load of a log gets no head of other writes, also if it must explain an erased record', async () => {
  await create('sparse', { machine: 'log' })
  const others = new Set<number>()
  for (const subject of ['kept', 'gone', 'kept too']) {
    await world.log.log('sparse').append(subject, { subject })
    for (let i = 0; i < 10; i++) others.add((await world.log.kv('orders').put('noise', i)).leaf)
    others.add((await world.log.kv('orders').erase('noise')).leaf)
  }
  await world.log.eraseSubject('gone')
  const received: number[] = []
  async function* noted(leaves: AsyncIterable<WatchedLeaf>) {
    for await (const leaf of leaves) {
      if (leaf.signed.length > 0) received.push(leaf.leaf)
      yield leaf
    }
  }
  const dial = interceptedDial(({ method }, send) =>
    method === 'readLeaves' || method === 'watch' ? noted(send() as never) : send(),
  )
  await using log = await world.connect({ dial })
  expect(await valuesOf(await log.sql(['sparse']), 'sparse')).toEqual(['kept', 'kept too'])
  expect(received.filter((leaf) => others.has(leaf))).toEqual([])
})

test('a record without a readable name fails a view with advice that needs no name', async () => {
  await create('nameless')
  await sendRaw(world.log, { namespace: 'nameless', name: 'x', key: new Uint8Array(32).fill(7), wraps: 'flipped' })
  await expect(world.log.sql(['nameless'])).rejects.toThrow(/the record at \S+#\d+\.\d+, .*onProblem/)
  expect(await valuesOf(await world.log.sql(['nameless'], { onProblem() {} }), 'nameless')).toEqual([])
})

test('a view loads again if its follower finds that the replicas lack the trail at its cursor', async () => {
  const [kv, file] = [await create('trailless'), join(folder, 'trailless.db')]
  await kv.put('a', 'a')
  await (await world.log.sql(['trailless'], { file })).close()
  await kv.put('b', 'b')
  const lacking = vi.spyOn(Follower.prototype, 'barrier')
  onTestFinished(() => void vi.restoreAllMocks())
  lacking.mockRejectedValue(new CipherlogError('ERR_TRAIL_NOT_HERE', 'No replica has kept the log.'))
  const present = vi.spyOn(Follower, 'present').mockImplementation((...parts) => {
    for (const each of [lacking, present]) each.mockRestore()
    return Follower.present(...parts)
  })
  await using view = await world.log.sql(['trailless'], { file })
  expect(await valuesOf(view, 'trailless')).toEqual(['a', 'b'])
})

describe('beside one faulty replica of three', () => {
  let three: World
  beforeAll(async () => {
    three = await createWorld({ nodes: 3 })
    for (const name of ['x', 'y']) await three.log.kv('orders').put(name, name)
  }, 60_000)
  afterAll(() => three?.close())
  const connect = (around: Interceptor) => three.connect({ dial: interceptedDial(around) })
  const refuse = (code: string) => Promise.reject(new CipherlogError(code, 'The replica refuses.'))

  test('a load is complete although that replica claims that it cannot confirm, and all lists are empty', async () => {
    const log = await connect(({ address, method }, send) => {
      if (method === 'confirm' && address === three.cluster.endpoints[0]) return refuse('ERR_UNIMPLEMENTED')
      return method === 'list' ? (send() as Promise<object>).then((page) => ({ ...page, values: [] })) : send()
    })
    expect(await valuesOf(await log.sql(['orders']), 'orders')).toEqual(['x', 'y'])
  })

  describe('the load of a log is complete although that replica', () => {
    beforeAll(async () => {
      for (const subject of ['a', 'b', 'c']) {
        await three.log.log('audit').append(subject, { subject })
        await three.log.kv('orders').put('x', 'x')
      }
      await three.log.eraseSubject('b')
    })
    const lies: Record<string, (found: FoundLeaves) => unknown> = {
      'lists nothing': ({ end }) => ({ leaves: [], end }),
      'lists leaves that do not exist': () => ({ leaves: [2 ** 40, 0, 0], end: 2 ** 41 }),
      'searches almost nothing': ({ end }) => ({ leaves: [], end: Math.min(end, 2) }),
      'lacks the call': () => refuse('ERR_UNIMPLEMENTED'),
      'refuses the call': () => refuse('ERR_NOT_FOUND'),
    }

    test.each(Object.keys(lies))('%s', async (lie) => {
      const lied = Promise.withResolvers<void>()
      let requests = 0
      await using log = await connect(({ address, method }, send) => {
        if (method !== 'findLeaves') return send()
        // The faulty replica answers first, so that it is part of the quorum.
        if (address !== three.cluster.endpoints[0]) return lied.promise.then(() => send())
        requests++
        return (send() as Promise<FoundLeaves>).then(lies[lie]).finally(lied.resolve)
      })
      expect(await valuesOf(await log.sql(['audit']), 'audit')).toEqual(['a', 'c'])
      // The present cursor and the load need one each, and one more if they must explain the erased record.
      expect([3, 4]).toContain(requests)
    })

    test('ends each range without a leaf', async () => {
      let [faulty, ranges]: [string | undefined, number] = [undefined, 0]
      await using log = await connect(({ address, method, args }, send) => {
        const isRange = method === 'readLeaves' && (args[0] as { lastLeaf: number }).lastLeaf < Number.MAX_SAFE_INTEGER
        return isRange && address === (faulty ??= address) ? (ranges++, (async function* () {})()) : send()
      })
      expect(await valuesOf(await log.sql(['audit']), 'audit')).toEqual(['a', 'c'])
      expect(ranges).toBeGreaterThan(0)
    })
  })

  test.each(['ERR_POLICY_RESTORED', 'ERR_TRAIL_NOT_HERE'])('%s does not make a view discard its rows', async (code) => {
    let [refusals, loads] = [0, 0]
    const log = await connect(({ method }, send) => {
      if (method === 'confirm' || method === 'list') loads++
      return method === 'envelope' && refusals-- > 0 ? refuse(code) : send()
    })
    const view = await log.sql(['orders'], { onProblem() {} })
    ;[refusals, loads] = [12, 0]
    await three.log.kv('orders').put('z', code, { subject: code })
    await eventually(async () => expect(await valuesOf(view, 'orders')).toEqual([code, 'x', 'y']))
    expect([refusals < 12, loads]).toEqual([true, 0])
    await view.close()
  })
})
