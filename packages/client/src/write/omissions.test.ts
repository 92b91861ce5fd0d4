/** Writes from connections that have not read the value, or do not know the schema. */
import { Operator } from '@cipherlog/operator'
import { expect, onTestFinished, test } from 'vitest'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

const omitted = { code: 'ERR_REJECTED_OMITTED' }
const lacks = (...missing: string[]) => ({ code: 'ERR_POLICY_DECLARED', details: { missing } })
const bytes = Uint8Array.of(1)

async function started(rulesVersion = 8) {
  const world = await testWorld(await testGenesis({ rulesVersion }))
  const connect = async () => {
    const log = await world.connect()
    onTestFinished(() => log.close())
    return log
  }
  return { ...world, connect, first: await connect() }
}

test('each kind of put from a connection that has not read the name is refused, until it states or removes both', async () => {
  const { first, connect } = await started()
  const scope = { partition: 'acme' }
  await first.kv('orders', scope).put('a', 1, { subject: 'ada', expiresIn: '1h' })
  await first.files('orders', scope).put('scan', bytes, { subject: 'ada', expiresIn: '1h' })
  for (const given of [{}, { subject: 'ada' }, { expiresAt: null }]) {
    const log = await connect()
    const kv = log.kv('orders', scope)
    await expect(kv.put('a', 2, given)).rejects.toMatchObject(omitted)
    await expect(kv.put('a', 2, { ...given, idempotencyKey: 'job' })).rejects.toMatchObject(omitted)
    await expect(log.atomic([kv.toPut('b', 2), kv.toPut('a', 2, given)])).rejects.toMatchObject(omitted)
    await expect(log.files('orders', scope).put('scan', bytes, given)).rejects.toMatchObject(omitted)
  }
  const other = await connect()
  const none = { subject: null, expiresAt: null }
  await other.kv('orders', scope).put('a', 3, { ...none, idempotencyKey: 'job' })
  await other.files('orders', scope).put('scan', bytes, none)
  await first.eraseSubject('ada')
  expect(await first.kv('orders', scope).get('a')).toMatchObject({ value: 3, withoutSubject: true })
  expect(await first.kv('orders', scope).get('b')).toBeUndefined()
})

test('a transaction that deletes a name and puts it again drops what the old value had', async () => {
  const { first } = await started()
  const kv = first.kv('orders')
  await kv.put('a', 1, { subject: 'ada', expiresIn: '1h' })
  await first.transaction((tx) => {
    tx.delete(kv, 'a')
    tx.put(kv, 'a', 2)
  })
  const { value, subjectId, expiresAt } = (await kv.get('a'))!
  expect([value, subjectId, expiresAt]).toEqual([2, undefined, undefined])
})

test('a value under an earlier name key is protected, also from a connection that does not know the new key yet', async () => {
  const { first, connect, operator } = await started()
  await first.kv('orders').put('a', 1, { subject: 'ada' })
  const outdated = await connect()
  await outdated.kv('orders').put('warm', 0)
  await operator.replaceNameKey()
  for (const log of [outdated, await connect()])
    await expect(log.kv('orders').put('a', 2)).rejects.toMatchObject(omitted)
  await (await connect()).kv('orders').put('a', 3, { subject: null })
  expect((await first.kv('orders').get('a'))?.value).toBe(3)
})

test('puts with null that were sealed before the raise are sealed again, and keep their order', async () => {
  const { first, operator } = await started(7)
  const kv = first.kv('orders')
  const other = first.kv('orders')
  await Promise.all([kv.put('a', 0, { expiresIn: '1h' }), kv.put('b', 0, { subject: 'ada' })])
  await operator.submit({ type: 'setRules', rulesVersion: 8 })
  expect(first.view.current.registry.rulesVersion).toBe(7)
  await Promise.all([
    kv.put('a', 1, { expiresAt: null }),
    other.put('a', 2, { expiresIn: '2h' }),
    kv.put('b', 1, { subject: null, idempotencyKey: 'job' }),
  ])
  expect([(await kv.get('a'))?.value, (await kv.get('b'))?.value]).toEqual([2, 1])
})

test('index entries follow a record that loses its expiry, and a unique value passes to a record without one', async () => {
  const { first, testLog } = await started()
  const operator = new Operator(first, { signers: [testLog.genesis.operator], onWarning: () => undefined })
  await operator.createIndex('orders', 'mail', { fields: ['mail'], unique: true, lockOutWriters: true })
  await operator.createIndex('orders', 'city', { fields: ['city'], lockOutWriters: true })
  const kv = first.kv('orders')
  await kv.put('a', { mail: 'a@example.org', city: 'Bern' }, { expiresIn: '1h' })
  await kv.put('a', { mail: 'a@example.org', city: 'Bern' }, { expiresAt: null })
  expect(await kv.findOne('mail', 'a@example.org')).toMatchObject({ name: 'a' })
  await kv.put('b', { mail: 'b@example.org' }, { subject: 'bob', expiresIn: '1h' })
  await first.eraseSubject('bob')
  await kv.put('c', { mail: 'b@example.org' })
  expect(await kv.findOne('mail', 'b@example.org')).toMatchObject({ name: 'c' })
  await kv.put('c', { mail: 'b@example.org' }, { subject: 'eve' })
  await expect(kv.put('c', { mail: 'c@example.org' })).rejects.toMatchObject(omitted)
})

test('a connection without a schema must state what the log declares, in each kind of write', async () => {
  const { first, connect, operator } = await started()
  await first.kv('orders').put('old', 1)
  for (const namespace of ['orders', 'audit'])
    await operator.submit({
      type: 'declare',
      namespace,
      subjects: true,
      partitions: true,
      expiry: namespace === 'orders',
    })
  const log = await connect()
  const [bare, ofAcme] = [log.kv('orders'), log.kv('orders', { partition: 'acme' })]
  await expect(bare.put('a', 1)).rejects.toMatchObject(lacks('partitions', 'subjects', 'expiry'))
  await expect(log.lowLevel.sealPut('orders', 'a', 1)).rejects.toMatchObject(lacks('partitions', 'subjects', 'expiry'))
  await expect(log.files('orders').put('a', bytes)).rejects.toMatchObject(lacks('partitions', 'subjects', 'expiry'))
  await expect(ofAcme.put('a', 1, { subject: 'ada' })).rejects.toMatchObject(lacks('expiry'))
  await expect(ofAcme.update('a', () => 1)).rejects.toMatchObject(lacks('subjects', 'expiry'))
  await expect(log.atomic([ofAcme.toPut('a', 1, { expiresAt: null })])).rejects.toMatchObject(lacks('subjects'))
  await expect(log.transaction((tx) => tx.put(ofAcme, 'a', 1))).rejects.toMatchObject(lacks('subjects', 'expiry'))
  await expect(log.log('audit').append(1)).rejects.toMatchObject(lacks('partitions', 'subjects'))
  const events = log.log('audit', { partition: 'acme' })
  await expect(events.append(1)).rejects.toMatchObject(lacks('subjects'))
  await expect(log.transaction((tx) => tx.append(events, 1))).rejects.toMatchObject(lacks('subjects'))
  for (const call of [
    () => bare.get('absent'),
    () => bare.history('absent').next(),
    () => log.log('audit').read(),
    () => log.files('orders').get('a'),
    () => bare.delete('old'),
    () => bare.erase('old'),
    () => log.files('orders').delete('a'),
    () => log.files('orders').erase('a'),
  ])
    await expect(call()).rejects.toMatchObject(lacks('partitions'))
  expect((await log.read({ namespace: 'orders' })).entries).toHaveLength(1)

  await ofAcme.put('a', 1, { subject: 'ada', expiresAt: null })
  await ofAcme.update('a', () => 2)
  await log.transaction((tx) => tx.put(ofAcme, 'a', 3))
  await events.append(1, { subject: null })
  await log.files('orders', { partition: 'acme' }).put('scan', bytes, { subject: 'ada', expiresIn: '1h' })
  expect((await bare.get('old'))?.value).toBe(1)
  const outside = log.kv('orders', { withoutPartition: true })
  await outside.delete('old')
  expect(await outside.get('old')).toBeUndefined()

  await using view = await log.sql(['audit'])
  await expect(view.query('select 1 from audit')).rejects.toThrow('--all-partitions')
  expect(await view.query('select 1 from audit', [], { allPartitions: true })).toHaveLength(1)
})

test('a deletion whose reason no erasure would reach is refused', async () => {
  const { first, connect, operator } = await started()
  await first.kv('orders').put('of ada', 1, { subject: 'ada' })
  await first.kv('orders').put('of nobody', 1)
  await operator.submit({ type: 'declare', namespace: 'orders', subjects: true, partitions: false, expiry: false })
  const log = await connect()
  const [kv, why] = [log.kv('orders'), { by: 'staff-7', reason: 'Ada has left' }]
  for (const name of ['of ada', 'of nobody']) await kv.delete(name, why)
  await kv.delete('of ada', why)
  await first.eraseSubject('ada')
  for (const again of [
    () => kv.delete('of ada', why),
    () => log.transaction((tx) => tx.delete(kv, 'of ada'), why),
    () => log.transaction(async (tx) => (await tx.get(kv, 'of ada')) ?? tx.delete(kv, 'of ada'), why),
  ])
    await expect(again()).rejects.toMatchObject(lacks('subjects'))
  await kv.delete('of ada', { ...why, subject: 'ada' })
  await kv.delete('of ada', { by: 'staff-7' })
})

test.each(['deleted', 'expired', 'erased'])(
  'the deletion of a name whose value is %s is erased with its subject',
  async (state) => {
    const { first, connect, testLog } = await started()
    const [log, scope] = [await connect(), { partition: 'acme' }]
    const [kv, why] = [log.kv('orders', scope), { reason: 'Ada has left' }]
    const deletions: Record<string, (name: string) => Promise<unknown>> = {
      alone: (name) => kv.delete(name, why),
      atomic: (name) => log.atomic([kv.toDelete(name, why)]),
      blind: (name) => log.transaction((tx) => tx.delete(kv, name), why),
      read: (name) => log.transaction(async (tx) => (await tx.get(kv, name)) ?? tx.delete(kv, name)),
    }
    const expiry = state === 'expired' ? { expiresIn: '1s' } : {}
    for (const name in deletions) await first.kv('orders', scope).put(name, 1, { subject: 'ada', ...expiry })
    const subjectsOf = (name: string) => Array.fromAsync(kv.history(name), ({ subjectId }) => subjectId)
    const [ofAda] = await subjectsOf('alone')
    expect(ofAda).toBeDefined()
    testLog.clock.time += 2_000
    await first.kv('orders', scope).put('other', 1)
    for (const [name, remove] of Object.entries(deletions)) {
      if (state !== 'expired') await first.kv('orders', scope)[state === 'erased' ? 'erase' : 'delete'](name)
      expect(await kv.get(name)).toBeUndefined()
      await remove(name)
      expect((await subjectsOf(name))[0], name).toBe(ofAda)
    }
    await first.eraseSubject('ada')
    for (const name in deletions) expect(await subjectsOf(name), name).toEqual([])
  },
)
