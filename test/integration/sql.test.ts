/** SQL views of a real node. The model test has them with groups, restores and a replica that lies. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Keyring, type SqlView } from '@cipherlog/client'
import { systemClock } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { interceptedDial } from '../support/intercept.ts'
import { createWorld, type World } from '../support/world.ts'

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
  await world.operator.revokeClient(identity.client, 'left')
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
