/** The erasure of a subject holds from its own position on, whichever handle erases and whichever writes. */
import { suites } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { everything, testWorld } from '../fixtures/test-world.fixture.ts'

async function started() {
  const world = await testWorld()
  const connect = async (): Promise<Cipherlog> => {
    const log = await world.connect()
    onTestFinished(() => log.close())
    return log
  }
  return { ...world, connect, shop: await connect(), dpo: await connect() }
}

const subject = 'customer-5'

describe('after the erasure of a subject', () => {
  test('an erased value is absent at once, and later writes survive, even from a handle with the old envelope', async () => {
    const { testLog, shop, dpo, connect } = await started()
    await shop.kv('orders').put('1', 'old', { subject })
    testLog.closeAtOnce = false
    await dpo.eraseSubject(subject)
    expect(await dpo.kv('orders').get('1')).toBeUndefined()
    await shop.kv('orders').put('2', 'of the shop', { subject })
    await (await dpo.kv('orders').put('3', 'of the eraser', { subject })).receipt()
    const orders = (await connect()).kv('orders')
    const read = await Promise.all(['1', '2', '3'].map((name) => orders.get(name)))
    expect(read.map((each) => each?.value)).toEqual([undefined, 'of the shop', 'of the eraser'])
  })

  test.each(['put', 'atomic'])('a later %s in another group stays when the groups are merged', async (how) => {
    const { testLog, operator, shop, dpo, connect } = await started()
    await operator.enableGroups()
    await testLog.groups[0]!.split(routingKeyOf('orders', Uint8Array.of(0)))
    await testLog.groups[0]!.record()
    await shop.log('audit').append('signed up', { subject })
    await dpo.eraseSubject(subject)
    const orders = shop.kv('orders', { partition: 'web' })
    if (how === 'put') await orders.put('9', 'new', { subject })
    else await shop.atomic([orders.toPut('9', 'new', { subject })])
    const [, lower, upper] = testLog.groups
    await lower!.merge(upper!)
    await lower!.record()
    expect(await (await connect()).kv('orders', { partition: 'web' }).get('9')).toMatchObject({ value: 'new' })
  })
})

test.each(['erased it', 'read its erasure'])('a handle drops the key of a subject when it has %s', async (how) => {
  const { testLog, shop, dpo } = await started()
  await shop.kv('orders').put('1', 'old', { subject })
  // The replica keeps serving the ciphertext.
  let kept: object | undefined
  testLog.intercept = async ({ method }, answer) =>
    method === 'value' ? { ...(kept ??= (await answer()) as object), appliedLeafCount: testLog.size } : answer()
  expect(await dpo.kv('orders').get('1')).toMatchObject({ value: 'old' })
  await (how === 'erased it' ? dpo : shop).eraseSubject(subject)
  if (how === 'read its erasure') await dpo.read({ backwards: true, limit: 1 })
  expect(await dpo.kv('orders').get('1')).toBeUndefined()
})

test('a value whose subject is erased while it is read counts as absent, unless the name has a newer one', async () => {
  const { testLog, shop, dpo, connect } = await started()
  /** Reads with a new handle, which has to fetch the envelope. */
  const readDuring = async (meanwhile: () => Promise<unknown>) => {
    await shop.kv('orders').put('1', 'old', { subject })
    const reader = await connect()
    const { intercept } = testLog
    testLog.intercept = async (call, answer) => {
      if (call.method !== 'envelope') return answer()
      testLog.intercept = intercept
      await meanwhile()
      await dpo.eraseSubject(subject)
      return answer()
    }
    return (await reader.kv('orders').get('1'))?.value
  }
  expect(await readDuring(() => Promise.resolve())).toBeUndefined()
  expect(await readDuring(() => shop.kv('orders').put('1', 'anonymous', { subject: null }))).toBe('anonymous')
})

test('a client that lacks the erase right in some namespace is told which right it needs, and where', async () => {
  const { operator, identity, dpo } = await started()
  await operator.setGrants(identity.client, [{ ...everything, namespaces: 'orders' }])
  await expect(dpo.eraseSubject(subject)).rejects.toMatchObject({
    code: 'ERR_POLICY_GRANT',
    message: expect.stringMatching(/erase in every namespace .* lacks it in audit\. .* Name the namespaces/),
    details: { namespace: 'audit', operation: 'erase' },
  })
})

test('a client that may not erase in one keyset erases nothing in the others', async () => {
  const { operator, keyring, identity, shop, dpo } = await started()
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
  await operator.createNamespace({ name: 'visits', machine: 'log', suite, keyset })
  await shop.kv('orders').put('1', 'old', { subject })
  const grants = ['orders', 'audit'].map((namespaces) => ({ ...everything, namespaces }))
  await operator.setGrants(identity.client, grants)
  await expect(dpo.eraseSubject(subject)).rejects.toMatchObject({ details: { namespace: 'visits' } })
  expect(await shop.kv('orders').get('1')).toMatchObject({ value: 'old' })
})

test.each([false, true])(
  'an erasure that names its namespaces needs the right only there (groups: %s)',
  async (hasGroups) => {
    const { operator, keyring, identity, shop, dpo } = await started()
    const suite = suites.hpkeXwing
    const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
    await operator.createNamespace({ name: 'people', machine: 'kv', suite, keyset })
    for (const name of ['people', 'orders']) await shop.kv(name).put('1', name, { subject })
    const erase = (...namespaces: string[]) => dpo.eraseSubject(subject, { namespaces })
    await operator.setGrants(identity.client, [{ ...everything, namespaces: 'people' }])
    if (hasGroups) await operator.enableGroups()
    await expect(erase()).rejects.toThrow(TypeError)
    await expect(erase('people', 'peple')).rejects.toThrow('did you mean people?')
    await expect(erase('people', 'orders')).rejects.toThrow('also covers audit, because they share a keyset')
    await expect(erase('people', 'orders', 'audit')).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
    expect(await shop.kv('people').get('1')).toBeDefined()
    expect(await erase('people')).toMatchObject([{ namespaces: ['people'] }])
    expect([await dpo.kv('people').get('1'), await dpo.kv('orders').get('1')]).toMatchObject([
      undefined,
      { value: 'orders' },
    ])
  },
)

describe('with a keyset whose version is revoked', () => {
  async function revoked() {
    const world = await started()
    const { operator, keyring, shop } = world
    const suite = suites.hpkeXwing
    const keysets = new Map<string, Uint8Array>()
    for (const name of ['leaked', 'letters']) {
      const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
      await operator.createNamespace({ name, machine: 'kv', suite, keyset })
      keysets.set(name, keyset)
    }
    const namespaces = ['orders', 'leaked', 'letters']
    for (const name of namespaces) await shop.kv(name).put('1', 'x', { subject })
    await shop.kv('leaked').put('2', 'y')
    await operator.compromiseKeyVersion(keysets.get('leaked')!, 1, 'on a lost laptop')
    const left = async () =>
      (await Promise.all(namespaces.map((name) => shop.kv(name).get('1')))).filter(Boolean).length
    return { ...world, left }
  }

  test('a subject and a name are erased everywhere', async () => {
    const { dpo, left } = await revoked()
    await dpo.eraseSubject(subject)
    await dpo.kv('leaked').erase('2')
    expect([await left(), await dpo.kv('leaked').get('2')]).toEqual([0, undefined])
    await expect(dpo.kv('leaked').put('3', 'z')).rejects.toMatchObject({ code: 'ERR_POLICY_KEYSET' })
  })
})

describe('a deletion', () => {
  const scope = { partition: 'passports' }
  const ways: Record<string, (log: Cipherlog) => Promise<unknown>> = {
    delete: (log) => log.kv('orders', scope).delete('P-1'),
    atomic: (log) => log.atomic([log.kv('orders', scope).toDelete('P-1')]),
    'a transaction': (log) => log.transaction((tx) => tx.delete(log.kv('orders', scope), 'P-1')),
    'a transaction that has read it': (log) =>
      log.transaction(async (tx) => {
        await tx.get(log.kv('orders', scope), 'P-1')
        tx.delete(log.kv('orders', scope), 'P-1')
      }),
  }

  test.each(Object.keys(ways))('by %s is erased with the subject of its value', async (way) => {
    const { shop, dpo, connect } = await started()
    await shop.kv('orders', scope).put('P-1', 1, { subject })
    await ways[way]!(await connect())
    await dpo.eraseSubject(subject)
    const { entries } = await (await connect()).read({ namespace: 'orders' })
    expect(entries.map(({ op, name }) => [op, name])).toEqual([
      ['put', undefined],
      ['delete', undefined],
      ['erase', undefined],
    ])
  })

  test('keeps the subject that it is given, and is not overtaken by a later put', async () => {
    const { shop, dpo } = await started()
    const orders = shop.kv('orders')
    for (const name of ['a', 'b']) await orders.put(name, 1, { subject })
    await Promise.all([orders.delete('a'), orders.put('a', 2), orders.delete('b', { subject: 'another' })])
    await dpo.eraseSubject(subject)
    const { entries } = await dpo.read({ namespace: 'orders' })
    expect(entries.flatMap(({ op, name }) => (name === undefined ? [] : `${op} ${name}`))).toEqual([
      'put a',
      'delete b',
    ])
    expect((await orders.get('a'))?.value).toBe(2)
  })
})

test('a transaction reads the subject and the expiry of a value, also after its own put', async () => {
  const { shop } = await started()
  const orders = shop.kv('orders')
  await orders.put('a', 1, { subject, expiresIn: '1h' })
  const { subjectId, expiresAt, position } = (await orders.get('a'))!
  await shop.transaction(async (tx) => {
    expect(await tx.get(orders, 'a')).toEqual({ value: 1, position, subjectId, expiresAt })
    tx.put(orders, 'a', 2)
    tx.put(orders, 'b', 3, { subject })
    expect(await tx.get(orders, 'a')).toEqual({ value: 2, subjectId, expiresAt })
    expect(await tx.get(orders, 'b')).toEqual({ value: 3, subjectId })
  })
})
