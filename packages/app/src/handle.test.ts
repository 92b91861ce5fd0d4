/** The types of a handle, which `npm run typecheck` judges, and its checks for callers without a compiler. */
import { inspect } from 'node:util'
import type { Cipherlog, Kv, Value } from '@cipherlog/client'
import { testWorld } from '@cipherlog/client/test-world'
import * as v from 'valibot'
import { expect, expectTypeOf, onTestFinished, test } from 'vitest'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'
import { bindSchema } from './handle.ts'
import { defineSchema, open, type InvalidValueError, type Schema } from './index.ts'
import { checkSchema } from './schema/define-schema.ts'

const validators = {
  zod: z.object({ items: z.array(z.object({ cents: z.number() })) }),
  valibot: v.object({ items: v.array(v.object({ cents: v.number() })) }),
}
const [good, bad] = [{ items: [{ cents: 5 }] }, { items: [{ cents: 5 }, { cents: 'confidential' }] }]

async function bound<S extends Schema>(schema: S) {
  const world = await testWorld()
  const app = bindSchema<S>(await world.connect(), {
    schema: checkSchema(schema),
    grants: [],
    warn: () => expect.unreachable(),
  })
  onTestFinished(() => app.close())
  return { app, untyped: app satisfies Cipherlog as Cipherlog, world }
}

test('a wrong namespace, machine, field or client does not compile, with zod and with Valibot', async () => {
  const schema = defineSchema({
    namespaces: {
      orders: { machine: 'kv', value: validators.zod },
      offers: { machine: 'kv', value: validators.valibot },
      audit: { machine: 'log', value: validators.valibot, partitioned: true },
      plain: { machine: 'kv' },
      revenue: { machine: 'counter' },
    },
    clients: { api: { write: ['orders'], read: ['*'] } },
  })
  const { app } = await bound(schema)
  expectTypeOf(app.kv('orders')).toEqualTypeOf<Kv<typeof good>>()
  expectTypeOf(app.kv('offers')).toEqualTypeOf<Kv<typeof good>>()
  expectTypeOf(app.kv('plain')).toEqualTypeOf<Kv<Value>>()
  const mistakes: (() => unknown)[] = [
    // @ts-expect-error: no such namespace
    () => app.erasePartition('a', { namespaces: ['nothing'] }),
    // @ts-expect-error: no such namespace
    () => app.kv('ordres').get('a'),
    // @ts-expect-error: another machine
    () => app.kv('revenue'),
    // @ts-expect-error: another machine
    () => app.log('orders'),
    // @ts-expect-error: another machine
    () => app.files('orders'),
    // @ts-expect-error: another machine
    () => app.counter('orders').read(),
    // @ts-expect-error: no table
    () => app.sql(['revenue']),
    // @ts-expect-error: the type of a field
    () => app.kv('orders').put('a', bad),
    // @ts-expect-error: the type of a field
    () => app.log('audit', { partition: 'p' }).append(bad),
    // @ts-expect-error: the name of a field
    () => app.kv('orders').put('a', { item: [] }),
    // @ts-expect-error: the name of a field
    () => app.transaction((tx) => tx.put(app.kv('offers'), 'a', { item: [] })),
    // @ts-expect-error: no partition
    () => app.log('audit'),
    // @ts-expect-error: no partition
    () => app.log('audit', { partition: undefined }),
    // @ts-expect-error: no such client
    () => open(schema, { temporary: true, as: 'apl' }),
    // @ts-expect-error: no such machine
    () => defineSchema({ namespaces: { a: { machine: 'table' } } }),
    // @ts-expect-error: an option of another machine
    () => defineSchema({ namespaces: { a: { machine: 'counter', keep: '1d' } } }),
    // @ts-expect-error: no such namespace
    () => defineSchema({ namespaces: { a: { machine: 'kv' } }, clients: { api: { read: ['b'] } } }),
  ]
  for (const mistake of mistakes) await expect(async () => mistake(), String(mistake)).rejects.toThrow(/./)
})

test.each([
  ['zod', { value: validators.zod }, bad, ['items', 1, 'cents']],
  ['Valibot', { value: validators.valibot }, bad, ['items', 1, 'cents']],
  ['a column', { columns: { 'due.at': 'date' } }, { due: { at: 'confidential' } }, ['due.at']],
] as const)(
  'every way to write refuses a value that fails %s, and names the path but not the value',
  async (_, rules, wrong, path) => {
    const { untyped: app, world } = await bound({
      namespaces: { orders: { machine: 'kv', ...rules }, audit: { machine: 'log', ...rules } },
    })
    const [kv, log] = [app.kv('orders', { partition: 'p' }), app.log('audit')]
    const ways: ((value: Value) => Promise<unknown>)[] = [
      (value) => kv.put('a', value),
      (value) => kv.update('a', () => value),
      async (value) => app.atomic([kv.toPut('b', good), kv.toPut('a', value)]),
      (value) => app.transaction((tx) => tx.put(kv, 'a', value)),
      (value) => app.transaction((tx) => tx.append(log, value)),
      (value) => log.append(value),
      (value) => log.append(value, { tags: { by: 'ada' } }),
      (value) => app.lowLevel.sealPut('orders', 'a', value),
      (value) => app.lowLevel.sealAppend('audit', value),
    ]
    for (const write of ways) {
      const error = (await write(wrong).catch((thrown: unknown) => thrown)) as InvalidValueError
      expect(error, String(write)).toMatchObject({ code: 'ERR_SCHEMA_VALUE', details: { path } })
      expect(error.issues).toHaveLength(1)
      expect(error.message).toMatch(path[0] === 'due.at' ? 'value.due.at' : 'the property issues')
      expect(inspect(error, { depth: 9 })).not.toContain('confidential')
    }
    expect(JSON.stringify(world.testLog.calls)).not.toContain('propose')
    for (const write of ways) await write(good)
    expect(JSON.stringify(world.testLog.calls)).toContain('propose')
    await kv.delete('a')
    await app.transaction((tx) => tx.delete(kv, 'b'))
  },
)

const throwing = {
  version: 1,
  vendor: 'own',
  validate: (text: unknown) => ({ value: BigInt(text as string) }),
} as const

test.each([
  ['a wrong choice in zod 3', z3.enum(['open']), 'confidential'],
  ['an unknown key', z.strictObject({}), { confidential: 1 }],
  ['a custom text', z.number({ error: ({ input }) => String(input) }), 'confidential'],
  ['the key of a map', z.record(z.string(), z.number()), { confidential: 'x' }],
  ['an error that the validator throws', { '~standard': throwing }, 'confidential'],
])('%s is quoted in the issues, and not in the message', async (_, value, wrong) => {
  const { untyped } = await bound({ namespaces: { orders: { machine: 'kv', value } } })
  const error = (await untyped
    .kv('orders')
    .put('a', wrong)
    .catch((thrown: unknown) => thrown)) as InvalidValueError
  expect(JSON.stringify(error.issues)).toContain('confidential')
  expect(inspect([error.message, error.stack, error.cause])).not.toContain('confidential')
})

test('a validator changes no value, and judges no read', async () => {
  const value = z.object({ euros: z.number().transform((euros) => euros * 100), state: z.string().default('new') })
  const { app, world } = await bound({ namespaces: { orders: { machine: 'kv', value } } })
  const other = await world.connect()
  onTestFinished(() => other.close())
  await other.kv('orders').put('old', 'text')
  await other.kv('orders').put('newer', { euros: 2, note: 'stays' })
  await app.kv('orders').update('newer', (order) => order)
  expect((await app.kv('orders').get('old'))?.value).toBe('text')
  expect((await other.kv('orders').get('newer'))?.value).toEqual({ euros: 2, note: 'stays' })
})

test('an asynchronous validator refuses the write', async () => {
  const value = z.string().refine(() => Promise.resolve(false))
  const { app } = await bound({ namespaces: { orders: { machine: 'kv', value } } })
  await expect(app.kv('orders').put('a', 'b')).rejects.toThrow('asynchronous')
})

test('a handle without a partition writes nothing to a partitioned namespace', async () => {
  const { app, untyped } = await bound({
    namespaces: { orders: { machine: 'files', partitioned: true }, audit: { machine: 'log', partitioned: true } },
  })
  await expect(app.log('audit', { withoutPartition: true }).append(1)).rejects.toThrow('is partitioned')
  await expect(app.files('orders', { withoutPartition: true }).put('a', [])).rejects.toThrow('is partitioned')
  await expect(untyped.kv('orders', { partition: 'p' }).put('a', 1)).rejects.toThrow('holds files')
})
