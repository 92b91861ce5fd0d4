import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { beforeAll, expect, test, vi } from 'vitest'
import { Operator } from '../operator.ts'

let world: TestWorld
beforeAll(async () => {
  world = await testWorld()
})

const registry = async () => (await (await world.connect()).view.refresh()).registry
const eventCount = async () => (await registry()).head.number

test.each([
  { name: 'plain', machine: 'kv' },
  { name: 'sorted', machine: 'kv', ordered: true, retention: { keepMs: 0 }, readPolicy: 2 },
  { name: 'events', machine: 'log' },
  { name: 'sums', machine: 'counter' },
])('ensureNamespace() creates $name once, and then sends no event', async (wanted) => {
  const first = await world.operator.ensureNamespace(wanted)
  expect(first.created).toBe(true)
  expect((await registry()).namespace(wanted.name)).toMatchObject({ ...wanted, keyset: first.keyset })
  const count = await eventCount()
  expect(await world.operator.ensureNamespace(wanted)).toEqual({ warnings: [], created: false, keyset: first.keyset })
  expect(await eventCount()).toBe(count)
})

test('a default that is spelt out is the same definition', async () => {
  const defaults = { suite: 1, readPolicy: 1, ordered: false, noDelete: false, parameter: 0, retention: {} }
  const ensure = async (name: string) =>
    (await world.operator.ensureNamespace({ name, machine: 'kv', ...defaults })).created
  expect([await ensure('orders'), await ensure('spelt'), await ensure('spelt')]).toEqual([false, true, false])
})

test.each([
  ['machine', 'log'],
  ['suite', 2],
  ['keyset', new Uint8Array(16)],
  ['readPolicy', 2],
  ['circuit', 'stock'],
  ['parameter', 5],
  ['vector', { length: 1, maxAbs: 1, maxCount: 1 }],
  ['application', { version: 1, code: new Uint8Array(32) }],
  ['ordered', true],
  ['noDelete', true],
  ['retention', { keepMs: 0 }],
])('another %s is refused by name', async (field, value) => {
  await expect(world.operator.ensureNamespace({ name: 'orders', machine: 'kv', [field]: value })).rejects.toMatchObject(
    {
      code: 'ERR_REGISTRY_ID_USED',
      details: { fields: [field] },
    },
  )
})

test('a field that is left out means its default, so public names or a retention do not pass unnoticed', async () => {
  const wanted = { name: 'exposed', machine: 'kv' }
  await world.operator.ensureNamespace({ ...wanted, ordered: true })
  await world.operator.setRetention('exposed', 0)
  await expect(world.operator.ensureNamespace(wanted)).rejects.toMatchObject({
    details: { fields: ['ordered', 'retention'] },
  })
})

test('30 concurrent calls of one program create one keyset and one namespace', async () => {
  const before = (await registry()).keysets().length
  await Promise.all(Array.from({ length: 30 }, () => world.operator.ensureNamespace({ name: 'once', machine: 'kv' })))
  expect((await registry()).keysets()).toHaveLength(before + 1)
})

test('a call succeeds if another program creates the namespace first', async () => {
  const wanted = { name: 'raced', machine: 'kv' }
  const create = world.operator.createNamespace.bind(world.operator)
  const { keyset: first } = (await registry()).namespace('orders')!
  const spy = vi.spyOn(Operator.prototype, 'createNamespace').mockImplementationOnce(async (definition) => {
    await create({ ...definition, keyset: first })
    return create(definition)
  })
  expect(await world.operator.ensureNamespace(wanted)).toMatchObject({ created: false, keyset: first })
  spy.mockRestore()
})

test.each([
  [{ name: 'Bücher', machine: 'kv' }, /name/],
  [{ name: 'a', machine: 'vk' }, /one of kv/],
  [{ name: 'a', machine: 'vector' }, /vector/i],
  [{ name: 'a', machine: 'kv', circuit: 'stokc' }, /stokc/],
  [{ name: 'a', machine: 'counter', circuit: 'rnage-32' }, /rnage-32/],
  [{ name: 'a', machine: 'log', retention: { keepMs: 0 } }, /retention/],
  [{ name: 'a', machine: 'log', ordered: true }, /ordered/],
  [{ name: 'a', machine: 'log', noDelete: true }, /noDelete/],
  [{ name: 'a', machine: 'kv', suite: 2 }, /works on/],
  [{ name: 'a', machine: 'kv', orderd: true }, /did you mean ordered/],
])('the mistake in %o leaves no keyset behind', async (wanted, says) => {
  const count = await eventCount()
  await expect(world.operator.ensureNamespace(wanted)).rejects.toThrow(says)
  expect(await eventCount()).toBe(count)
})
