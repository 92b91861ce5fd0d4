/** The obvious programs, with and without the declarations that keep them right. */
import type { Cipherlog, Value, Warning } from '@cipherlog/client'
import { isIdOfSubject } from '@cipherlog/client/stored-data'
import { testWorld } from '@cipherlog/client/test-world'
import * as v from 'valibot'
import { expect, expectTypeOf, onTestFinished, test, vi } from 'vitest'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'
import { bindSchema } from '../handle.ts'
import { defineSchema, type NamespaceSchema, type Schema } from '../index.ts'
import { checkSchema } from './define-schema.ts'
import { findBlindIndexes } from './index-fields.ts'

const day = 86_400_000

async function bound<S extends Schema>(schema: S) {
  const world = await testWorld()
  const warnings: string[] = []
  const warn = ({ code }: Warning) => void warnings.push(code)
  const app = bindSchema<S>(await world.connect(), { schema: checkSchema(schema), grants: [], warn })
  const plain = await world.connect({ onWarning: warn })
  onTestFinished(async () => void (await Promise.all([app.close(), plain.close()])))
  return { app, plain, warnings }
}

/** The subject among the candidates, and the days until the expiry. */
async function factsOf(log: Cipherlog, name: string, partition?: string) {
  const { subjectId, expiresAt } = (await log.kv('orders', { partition }).get(name))!
  const subject = ['acme/a', 'a', 'ada', 'bob'].find((each) => subjectId && isIdOfSubject(log, subjectId, each))
  return [subjectId && subject, expiresAt && Math.round((expiresAt - log.clock.now()) / day)]
}

test('the functions of a namespace get the type of its validator', () => {
  const value = z.object({ mail: z.string(), plan: z.enum(['free', 'pro']).optional() })
  const schema = defineSchema({
    namespaces: {
      users: {
        machine: 'kv',
        value,
        partitioned: true,
        subject: (record) => expectTypeOf(record.value).toEqualTypeOf<z.input<typeof value>>() && record.value.mail,
        backfill: (user) => ({ plan: 'free', ...user }),
      },
      // @ts-expect-error: no such field
      events: { machine: 'log', value, subject: ({ value: event }) => event.email as string },
      plain: { machine: 'kv', subject: ({ partition, name }) => `${partition}/${name}` },
      sums: { machine: 'counter' },
    },
    clients: { api: { read: ['users'] } },
  })
  expectTypeOf<keyof typeof schema.namespaces>().toEqualTypeOf<'users' | 'events' | 'plain' | 'sums'>()
  expectTypeOf(schema.namespaces.users.partitioned).toEqualTypeOf<true>()
  expect(Object.keys(schema.namespaces)).toHaveLength(4)
})

test('defineSchema still takes namespaces of a general type', () => {
  const generic = <N extends Schema['namespaces']>(namespaces: N) => defineSchema({ namespaces }).namespaces satisfies N
  const general: Schema = { namespaces: { a: { machine: 'kv' } } }
  const one: NamespaceSchema = { machine: 'log' }
  const either = [z.string(), z.number()][0]!
  const mixed = defineSchema({ namespaces: { one, two: { machine: 'kv', value: either } } })
  expect([generic(general.namespaces), defineSchema(general), mixed.namespaces.one]).toEqual([
    general.namespaces,
    general,
    one,
  ])
})

test.each<[object, string]>([
  [{ machine: 'log', expiresIn: '1d' }, 'no option expiresIn'],
  [{ machine: 'log', backfill: () => 1 }, 'no option backfill'],
  [{ machine: 'counter', subject: () => 'a' }, 'no option subject'],
  [{ machine: 'kv', subject: 'name' }, 'must be a function'],
  [{ machine: 'kv', expiresIn: 'soon' }, 'expiresIn must be'],
  [{ machine: 'kv', expiresIn: '1d', noDelete: true }, 'cannot expire'],
  [{ machine: 'kv', value: z.string(), store: 'parsed' }, 'User.parse(input)'],
  [{ machine: 'kv', store: 'given' }, 'declare value too'],
])('%o is refused', (orders, message) => {
  expect(() => checkSchema({ namespaces: { orders: orders as NamespaceSchema } })).toThrow(message)
})

test('every way of writing has the declared subject and expiry, unless an option names its own', async () => {
  const { app, plain, warnings } = await bound(
    defineSchema({
      namespaces: {
        orders: { machine: 'kv', subject: ({ partition, name }) => `${partition}/${name}`, expiresIn: '400d' },
      },
    }),
  )
  const kv = app.kv('orders', { partition: 'acme' })
  const ways = [
    (options: object) => kv.put('a', 1, options),
    (options: object) => kv.update('a', () => 1, options),
    (options: object) => app.atomic([kv.toPut('a', 1, options)]),
    (options: object) => app.transaction((tx) => tx.put(kv, 'a', 1, options)),
  ]
  for (const write of ways) {
    for (const [options, facts] of [
      [{}, ['acme/a', 400]],
      [{ subject: 'ada' }, ['ada', 400]],
      [{ expiresIn: '2d' }, ['acme/a', 2]],
      [{ subject: null, expiresAt: null }, [undefined, undefined]],
    ] as const) {
      await kv.delete('a')
      await write(options)
      expect(await factsOf(plain, 'a', 'acme')).toEqual(facts)
    }
  }
  expect(warnings).toEqual([])
})

test('an update and a transaction keep a stored subject and lifetime, and give the declared subject to a value that merely lacks one', async () => {
  const { app, plain } = await bound(
    defineSchema({ namespaces: { orders: { machine: 'kv', subject: ({ name }) => name, expiresIn: '400d' } } }),
  )
  const kv = app.kv('orders')
  for (const write of [() => kv.update('a', () => 2), () => app.transaction((tx) => tx.put(kv, 'a', 2))]) {
    await plain.kv('orders').put('a', 1, { subject: 'bob', expiresIn: '3d' })
    await write()
    expect(await factsOf(plain, 'a')).toEqual(['bob', 3])
    await plain.kv('orders').put('a', 1, { subject: null, expiresAt: null })
    await write()
    await write()
    expect(await factsOf(plain, 'a')).toEqual([undefined, undefined])
    await plain.kv('orders').put('a', 1)
    await write()
    expect(await factsOf(plain, 'a')).toEqual(['a', undefined])
    await kv.put('a', 1)
    expect(await factsOf(plain, 'a')).toEqual(['a', 400])
  }
})

test('a record that the schema gives nobody drops its subject, and gets the next owner', async () => {
  const value = z.object({ buyer: z.string().nullable() })
  const { app, plain } = await bound(
    defineSchema({ namespaces: { orders: { machine: 'kv', value, subject: (record) => record.value.buyer } } }),
  )
  await plain.kv('orders').put('a', { buyer: 'ada' }, { subject: 'ada' })
  await app.kv('orders').put('a', { buyer: null })
  expect(await factsOf(plain, 'a')).toEqual([undefined, undefined])
  await app.kv('orders').update('a', () => ({ buyer: 'bob' }))
  expect(await factsOf(plain, 'a')).toEqual(['bob', undefined])
})

test('a subject that is undefined refuses the write, and null stands for nobody', async () => {
  const value = z.object({ buyer: z.string().nullish() })
  const { app, plain } = await bound(
    defineSchema({ namespaces: { orders: { machine: 'kv', value, subject: ({ value: { buyer } }) => buyer! } } }),
  )
  await expect(app.kv('orders').put('a', {})).rejects.toThrow('the subject that the schema gives a record of orders')
  await app.kv('orders').put('a', { buyer: null })
  expect(await factsOf(plain, 'a')).toEqual([undefined, undefined])
  await app.kv('orders').delete('a')
  await expect(app.lowLevel.sealPut('orders', 'a', { buyer: 'ada' })).rejects.toThrow('lowLevel cannot give')
})

const omits = (...omitted: string[]) => ({ code: 'ERR_REJECTED_OMITTED', details: { omitted } })

test.each(['put', 'atomic', 'file'])(
  'without a declaration, a %s is refused if it drops the subject or the expiry that was read',
  async (way) => {
    const { plain } = await bound({ namespaces: {} })
    const [kv, files] = [plain.kv('orders', { partition: 'acme' }), plain.files('orders')]
    const handle = way === 'file' ? files : kv
    const put = (options: object) =>
      way === 'file'
        ? files.put('a', Uint8Array.of(1), options)
        : way === 'put'
          ? kv.put('a', 1, options)
          : plain.atomic([kv.toPut('a', 1, options)])
    const storeAndRead = async () => (await put({ subject: 'ada', expiresIn: '1d' }), (await handle.get('a'))!.position)
    const position = await storeAndRead()
    await expect(put({ expiresAt: null })).rejects.toMatchObject(omits('subject'))
    await expect(put({ subject: null })).rejects.toMatchObject(omits('expiry'))
    for (const options of [{}, {}, { ifPosition: position }])
      await expect(put(options)).rejects.toMatchObject(omits('subject', 'expiry'))
    expect((await handle.get('a'))!.position).toBe(position)
    await put({ subject: 'bob', expiresIn: '2d' })
    await expect(put({})).rejects.toMatchObject(omits('subject', 'expiry'))
    await put({ subject: null, expiresAt: null })
    await put({})
    await storeAndRead()
    await handle.delete('a')
    await put({})
  },
)

test('a put is still refused after a removal whose condition has failed', async () => {
  const kv = (await bound({ namespaces: {} })).plain.kv('orders')
  const { position: ifPosition } = await kv.put('a', 1)
  await kv.put('a', 2, { subject: 'ada' })
  await kv.get('a')
  for (const remove of [() => kv.put('a', 3, { subject: null, ifPosition }), () => kv.delete('a', { ifPosition })]) {
    await expect(remove()).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
    await expect(kv.put('a', 4)).rejects.toMatchObject(omits('subject'))
  }
})

test('a put is not refused for a value that was read, and has been erased or cleared since', async () => {
  const { app, plain } = await bound({ namespaces: {} })
  const kv = plain.kv('orders')
  const removals = [
    () => plain.eraseSubject('ada'),
    () => (app as Cipherlog).kv('orders').delete('a'),
    () => (app as Cipherlog).kv('orders').put('a', 1, { subject: null }),
  ]
  for (const remove of removals) {
    await kv.put('a', 1, { subject: 'ada' })
    await kv.get('a')
    await remove()
    // The first put waits for a read, and must still precede the second.
    await Promise.all([kv.put('a', 2), kv.put('a', 3, { subject: null })])
    expect((await kv.get('a'))!.value).toBe(3)
  }
})

const stripped = { code: 'ERR_SCHEMA_VALUE', message: expect.stringContaining('strips this field') as string }
const member = z.object({ name: z.string(), tags: z.array(z.object({ text: z.string() })).optional() })

test.each(['put', 'conditional put', 'update', 'atomic', 'transaction', 'blind transaction'])(
  '%s: a field that the validator strips is refused, unless the stored value has it unchanged',
  async (way) => {
    const { app, plain, warnings } = await bound({ namespaces: { orders: { machine: 'kv', value: member } } })
    const [log, acme] = [app as Cipherlog, { partition: 'acme' }]
    const kv = log.kv('orders', acme)
    const write = async (value: Value) => {
      if (way === 'put') return kv.put('a', value)
      if (way === 'update') return kv.update('a', () => value)
      if (way === 'atomic') return log.atomic([kv.toPut('a', value)])
      if (way === 'conditional put') return kv.put('a', value, { ifPosition: (await kv.get('a'))?.position })
      return log.transaction(async (tx) => {
        if (way === 'transaction') await tx.get(kv, 'a')
        tx.put(kv, 'a', value, { subject: null, expiresAt: null })
      })
    }
    await expect(write({ name: 'Eve', isAdmin: true })).rejects.toMatchObject(stripped)
    expect(await kv.get('a')).toBeUndefined()
    const tags = [
      { text: 'new', style: { colour: 'red' } },
      { text: 'old', style: { colour: 'grey' } },
    ]
    await plain.kv('orders', acme).put('a', { name: 'Eve', isAdmin: false, tags })
    for (const forged of [{ isAdmin: true }, { role: 'root' }, { tags: [{ text: 'new', style: { colour: 'gold' } }] }])
      await expect(write({ name: 'Eve', isAdmin: false, tags, ...forged } as Value)).rejects.toMatchObject(stripped)
    const changed = { name: 'Eva', isAdmin: false, tags: tags.slice(1) }
    await write(changed)
    expect([(await kv.get('a'))!.value, warnings]).toEqual([changed, []])
  },
)

test('only a stripped field costs a read, and a put from an outdated read is a conflict', async () => {
  const { app, plain } = await bound({ namespaces: { orders: { machine: 'kv', value: member } } })
  const kv = (app as Cipherlog).kv('orders')
  const get = vi.spyOn(kv, 'get')
  await kv.put('a', { name: 'Eve' })
  expect(get).not.toHaveBeenCalled()
  const { position } = await plain.kv('orders').put('a', { name: 'Eve', visits: 1 })
  await plain.kv('orders').put('a', { name: 'Eve', visits: 2 })
  await expect(kv.put('a', { name: 'Eva', visits: 1 }, { ifPosition: position })).rejects.toMatchObject({
    code: 'ERR_REJECTED_CHANGED',
  })
  const reused = { name: 'Eve', visits: 3 }
  const put = kv.put('a', reused)
  reused.visits = 2
  await expect(put).rejects.toMatchObject(stripped)
})

test.each<[string, NonNullable<NamespaceSchema['value']>, isRefused: boolean]>([
  ['zod', member, true],
  ['zod 3', z3.object({ name: z3.string() }), true],
  ['Valibot', v.object({ name: v.string() }), true],
  ['a field of that name elsewhere', member.extend({ boss: z.object({ role: z.string() }).optional() }), true],
  ['a loose object', z.looseObject({}), false],
  ['a renamed field', member.extend({ role: z.string().optional() }).transform(({ role }) => ({ as: role })), false],
])('a stripped field is told from a declared one with %s', async (_, value, isRefused) => {
  const input = { name: 'Eve', role: 'root' }
  for (const store of [undefined, 'given'] as const) {
    const { app } = await bound({ namespaces: { orders: { machine: 'kv', value, store } } })
    const put = (app as Cipherlog).kv('orders').put('a', input, { ifAbsent: true })
    await (isRefused && store === undefined ? expect(put).rejects.toMatchObject(stripped) : put)
  }
})

test('an update warns of the fields that it changes, and not of those of a newer deployment', async () => {
  const value = z.object({ items: z.array(z.object({ name: z.string().trim() })) })
  const { app, plain, warnings } = await bound({ namespaces: { orders: { machine: 'kv', value } } })
  await plain.kv('orders').put('a', { items: [{ name: 'lamp', colour: 'red' }], phone: '1' })
  const rename = (name: string) =>
    app.kv('orders').update('a', (order) => ({ ...order, items: [{ ...order!.items[0]!, name }] }))
  await rename('desk')
  expect(warnings).toEqual([])
  await rename(' desk ')
  expect(warnings).toEqual(['value-not-parsed'])
})

const owner = z.object({ id: z.string() })
test.each<[string, NonNullable<NamespaceSchema['value']>, declared: string[], undeclared: string[]]>([
  [
    'an object',
    z.object({ mail: z.string(), at: z.date(), owner }),
    ['mail', 'at', 'owner.id'],
    ['email', 'owner.di', 'mail.x'],
  ],
  ['a list', z.object({ owners: z.array(owner).nullable() }), ['owners.id'], ['owners.name', 'id']],
  ['a union', z.union([owner, z.object({ mail: z.string() })]), ['id', 'mail'], ['email']],
  ['a map', z.object({ meta: z.record(z.string(), z.string()), any: z.any() }), ['meta.x', 'any.x'], ['x']],
  ['a loose object', z.looseObject({}), ['mail'], []],
  ['a name with a dot', z.object({ 'a.b': z.string() }), ['a.b'], ['a']],
  ['zod 3', z3.object({ mail: z3.string() }), ['mail'], ['email']],
  ['Valibot', v.object({ mail: v.string() }), ['mail'], ['email']],
  ['an open object of zod 3', z3.object({}).passthrough(), ['mail'], []],
  ['an object of zod 3 with a catchall', z3.object({}).catchall(z3.string()), ['mail'], []],
  ['an open object of Valibot', v.looseObject({}), ['mail'], []],
  ['a validator that says nothing of its fields', v.any(), ['mail'], []],
])('an index is refused for the fields that %s lacks', (_, value, declared, undeclared) => {
  const isRefused = (field: string, store?: 'given') => {
    const a = { machine: 'kv', value, store, indexes: { by: { fields: [field] } } } as const
    return findBlindIndexes(checkSchema({ namespaces: { a } }).namespaces.get('a')!).length > 0
  }
  expect([...declared, ...undeclared].filter((field) => isRefused(field))).toEqual(undeclared)
  expect(undeclared.filter((field) => isRefused(field, 'given'))).toEqual([])
})

test('a put is refused if the declared subject replaces another one that was read', async () => {
  const { app } = await bound(defineSchema({ namespaces: { orders: { machine: 'kv', subject: ({ name }) => name } } }))
  const kv = app.kv('orders')
  const overwrite = async (subject?: string) => {
    await kv.put('a', 1, { subject })
    await kv.put('a', 2, { ifPosition: (await kv.get('a'))!.position })
  }
  await overwrite()
  await expect(overwrite('ada')).rejects.toMatchObject(omits('subject'))
})

test.each(['update', 'transaction'])(
  'after an %s, a subject follows its owner, unless the caller has chosen it',
  async (call) => {
    const value = z.object({ owner: z.string().nullish() })
    const { app, plain } = await bound(
      defineSchema({ namespaces: { orders: { machine: 'kv', value, subject: (record) => record.value.owner! } } }),
    )
    const kv = app.kv('orders')
    const subjectAfter = async (owner: string | null | undefined, options = {}) => {
      const next = owner === undefined ? {} : { owner }
      await (call === 'update'
        ? kv.update('a', () => next, options)
        : app.transaction((tx) => tx.put(kv, 'a', next, options)))
      return (await factsOf(plain, 'a'))[0]
    }
    await kv.put('a', { owner: 'ada' })
    expect(await subjectAfter('ada')).toBe('ada')
    expect(await subjectAfter('bob')).toBe('bob')
    await app.eraseSubject('ada')
    await expect(subjectAfter(undefined)).rejects.toThrow('the subject that the schema gives')
    expect(await subjectAfter(null)).toBeUndefined()
    expect(await subjectAfter('bob')).toBe('bob')
    expect(await subjectAfter('ada', { subject: 'a' })).toBe('a')
    expect(await subjectAfter('bob')).toBe('a')
  },
)

test('a record with a stored subject can be changed and deleted although the function fails for its name', async () => {
  const { app, plain } = await bound({ namespaces: { orders: { machine: 'kv', subject: () => expect.unreachable() } } })
  await plain.kv('orders').put('a', 1, { subject: 'ada' })
  await app.transaction((tx) => tx.put(app.kv('orders'), 'a', 2))
  expect(await factsOf(plain, 'a')).toEqual(['ada', undefined])
  await app.kv('orders').delete('a')
  expect(await plain.kv('orders').get('a')).toBeUndefined()
})

test.each(['user_', 'u'])('a template that joins a missing field to %s is refused', async (prefix) => {
  const subject = ({ value }: { value: unknown }) => `${prefix}${(value as { id?: string }).id}`
  const { app } = await bound({ namespaces: { orders: { machine: 'kv', subject } } })
  await expect(app.kv('orders').put('a', { customer: 'ada' })).rejects.toThrow('contains "undefined"')
})

test('a template that has hidden a missing field is refused, unless the record has that word', async () => {
  const subject = ({ value }: { value: unknown }) => `customer/${(value as { id?: string }).id}`
  const { app, plain } = await bound({ namespaces: { orders: { machine: 'kv', subject } } })
  const kv = app.kv('orders')
  await expect(kv.put('a', { customer: 'ada' })).rejects.toThrow('contains "undefined"')
  await expect(kv.put('a', { id: { name: 'ada' } })).rejects.toThrow('contains "[object Object]"')
  await kv.put('a', { id: 'undefined' })
  // An earlier release has stored such a subject, which a correction of the record replaces.
  await plain.kv('orders').put('a', { customer: 'ada' }, { subject: 'customer/undefined' })
  await expect(kv.update('a', () => ({ customer: 'ada', paid: true }))).rejects.toThrow('contains "undefined"')
  await kv.update('a', () => ({ id: 'ada' }))
  await app.eraseSubject('customer/ada')
  expect(await kv.get('a')).toBeUndefined()
})
