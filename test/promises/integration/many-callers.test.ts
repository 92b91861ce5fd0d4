/** Many callers in one program, and their slips. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { acceptInvitation, Operator, requestToJoin } from '@cipherlog/operator'
import { loadMachine, type LoadedMachine } from '@cipherlog/server'
import { findNondeterminism, startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'

const source = `let calls = 0
const check = async () => { throw new Error('too late') }
export default { name: 'slips', version: 1, refusals: [], operations: {
  map: { apply: () => ({ state: { seats: [new Map()] } }) },
  divide: { apply: () => ({ state: { share: 0 / 0 } }) },
  promise: { apply: () => (check(), { state: 1 }) },
  random: { apply: () => ({ state: Math.random() }) },
  count: { apply: () => ({ state: ++calls }) },
} }`

let cluster: TestCluster
let log: Cipherlog
let machine: LoadedMachine
const [keyring, opened] = [new Keyring(), [] as Cipherlog[]]
const operatorOf = (each: Cipherlog) => new Operator(each, { signers: [cluster.operator] })
const times = <T>(length: number, call: (i: number) => Promise<T>) =>
  Promise.all(Array.from({ length }, (_, i) => call(i)))

async function connect(own = keyring): Promise<Cipherlog> {
  const connected = await Cipherlog.connect({
    endpoints: cluster.endpoints,
    trustPolicy: cluster.trustPolicy,
    keyring: own,
  })
  opened.push(connected)
  return connected
}

beforeAll(async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-slips-'))
  await writeFile(join(folder, 'slips.mjs'), source)
  machine = await loadMachine(join(folder, 'slips.mjs')).finally(() => rm(folder, { recursive: true }))
  cluster = await startTestCluster({ nodeOptions: { machines: [machine] } })
  keyring.addNameKey(cluster.trustPolicy.cluster)
  const operator = operatorOf(await connect())
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  await operator.createNamespace({ name: 'shop', machine: 'kv', suite: 1, keyset })
  for (const [name, isolated] of [
    ['isolated', undefined],
    ['direct', false],
  ] as const)
    await operator.createNamespace({
      name,
      machine: 'slips',
      application: { version: 1, code: machine.code, isolated },
      suite: 1,
      keyset,
    })
  await operator.addClient({
    grants: [{ namespaces: '*', operations: ['put', 'delete', 'envelope', 'transact', ...machine.operations] }],
    keyring,
  })
  log = await connect()
})
afterAll(async () => {
  for (const each of opened) await each.close()
  await cluster.stop()
})

describe('key events', () => {
  test.each([1, 10])('thirty concurrent ones from %i handles all succeed', async (handles) => {
    const operators = await times(handles, async () => operatorOf(await connect()))
    const added = await times(30, (i) => operators[i % handles]!.addClient({ grants: [] }))
    expect(new Set(added.map(({ event }) => event.number)).size).toBe(30)
  })

  test('one request that reaches three servers gives one client and three usable invitations', async () => {
    await log.kv('shop').put('open', true)
    const guest = new Keyring()
    const [request, grants] = [await requestToJoin(guest, log.cluster), [{ namespaces: 'shop', operations: ['read'] }]]
    // All namespaces share one keyset.
    const invited = await times(3, async () => operatorOf(await connect()).invite(request, { grants, force: true }))
    for (const { invitation } of invited) {
      const tab = new Keyring(guest.entries)
      await acceptInvitation(tab, invitation)
      expect((await (await connect(tab)).kv('shop').get('open'))?.value).toBe(true)
    }
  })
})

describe('transactions', () => {
  test('fifty concurrent ones that lock two names in either order need at most 150 attempts', async () => {
    const shop = log.kv<number>('shop')
    const done = await times(50, (i) =>
      log.transaction(async (tx) => {
        for (const name of i % 2 ? ['a', 'b'] : ['b', 'a'])
          tx.put(shop, name, ((await tx.get(shop, name))?.value ?? 0) + 1)
      }),
    )
    expect((await shop.get('b'))?.value).toBe(50)
    expect(done.reduce((sum, { attempts }) => sum + attempts, 0)).toBeLessThanOrEqual(150)
  })

  test('nothing is written after a get with a wrong handle, although its error was caught', async () => {
    const running = log.transaction(async (tx) => {
      tx.put(log.kv('shop'), 'half', 1)
      await tx.get('shop' as never, 'other').catch(() => undefined)
    })
    await expect(running).rejects.toThrow('takes a handle')
    expect(await log.kv('shop').get('half')).toBeUndefined()
  })

  test('a change to a value that was read does not show in the next get', async () => {
    const shop = log.kv<string[]>('shop')
    await shop.put('cart', [])
    await log.transaction(async (tx) => {
      ;(await tx.get(shop, 'cart'))!.value.push('tea')
      expect((await tx.get(shop, 'cart'))!.value).toEqual([])
    })
  })

  test('256 Korean names can be deleted together', async () => {
    const [shop, names] = [log.kv('shop'), Array.from({ length: 256 }, (_, i) => `주문/${i}`)]
    await log.transaction((tx) => names.forEach((name) => tx.put(shop, name, 1)))
    await log.transaction((tx) => names.forEach((name) => tx.delete(shop, name)))
    expect((await shop.page({ prefix: '주문' })).entries).toEqual([])
  })
})

describe.each(['isolated', 'direct'])('a machine in the namespace %s', (namespace) => {
  test.each([
    ['map', 'state.seats.0 is a Map'],
    ['divide', 'state.share is NaN'],
    ['promise', 'async function'],
    ['random', 'not deterministic'],
  ])('reports the mistake of %s before anything is sent', async (op, cause) => {
    await expect(log.machine(namespace, machine).call(op, 'a')).rejects.toMatchObject({
      code: 'ERR_MACHINE_INVALID',
      message: expect.stringContaining(cause),
    })
    expect((await log.read({ namespace })).entries).toEqual([])
  })

  test('an operation that returns a rejected promise crashes no node, and a call with a differing state is not retried', async () => {
    const operations = { promise: { apply: () => ({ state: 2 }) } }
    const untried = log.machine(namespace, { definition: { ...machine.definition, operations }, code: machine.code })
    await untried.call('promise', 'b')
    await expect(untried.call('promise', 'b')).rejects.toMatchObject({ code: 'ERR_MACHINE_INVALID' })
    expect((await log.read({ namespace })).entries).toHaveLength(2)
  })
})

test('an isolated machine keeps no variable between calls and reads', async () => {
  const handle = log.machine('isolated', machine)
  for (let i = 0; i < 3; i++) await handle.call('count', 'c')
  expect((await handle.get('c'))?.state).toBe(1)
})

test('findNondeterminism reports a state that JSON changes', () => {
  expect(findNondeterminism(machine.definition, [{ op: 'divide' }])).toEqual([
    expect.stringContaining('state.share is NaN'),
  ])
})
