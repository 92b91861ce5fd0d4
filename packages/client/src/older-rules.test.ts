/** On stored logs of rules 2 to 4, the SDK reads, erases and revokes. It writes once the rules are raised. */
import { suites } from '@cipherlog/format'
import { acceptInvitation, createGenesis, requestToJoin, type GenesisOptions } from '@cipherlog/operator'
import { routingKeyOf } from '@cipherlog/registry'
import { describe, expect, test } from 'vitest'
import { allOf } from './fixtures/many-values.fixture.ts'
import { olderWorld } from './fixtures/older-rules.fixture.ts'
import { Keyring } from './keys/keyring.ts'

const refusal = { code: 'ERR_POLICY_RULES', message: expect.stringMatching(/cipherlog cluster rules 5$/) as string }
const raise = { type: 'setRules', rulesVersion: 5 } as const
const subject = 'customer-5'

describe.each([2, 3, 4] as const)('under rules %i', (rules) => {
  test('values are read, and writes are refused before anything is sent or saved', async () => {
    const { testLog, operator, keyring, keysetOf, connect } = await olderWorld(`values-${rules}`)
    await using log = await connect()
    const orders = log.kv('orders')
    expect((await orders.page()).entries).toHaveLength(2)
    expect((await orders.get('2', { confirmed: true }))!.value).toBe(rules === 2 ? 5 : 5n)
    const [keyset, suite, entries] = [keysetOf('orders'), suites.hpkeXwing, [...keyring.entries]]
    const calls = {
      put: () => orders.put('3', 1, { ifAbsent: true, idempotencyKey: 'k' }),
      delete: () => orders.delete('1'),
      append: () => log.log('audit').append(1),
      atomic: () => log.atomic([log.kv('orders', { partition: 'web' }).toPut('3', 1)]),
      transaction: () => log.transaction((tx) => tx.put(orders, '3', 1)),
      consume: () => log.consume('worker', { namespace: 'audit', offsets: 'letters' }).next(),
      rewrap: () => log.rewrap(keyset),
      invite: async () => operator.invite(await requestToJoin(new Keyring(), log.cluster), { grants: [] }),
      addClients: async () => {
        const request = await requestToJoin(new Keyring(), log.cluster)
        return operator.addClients([{ request }], { grants: [] })
      },
      createKeyset: () => operator.createKeyset({ suite, readers: [keyring] }),
      createNamespace: () => operator.createNamespace({ name: 'new', machine: 'kv', suite, keyset }),
      ensureNamespace: () => operator.ensureNamespace({ name: 'new', machine: 'kv' }),
      rotateKey: () => operator.rotateKey({ keyset, readers: [keyring], graceMs: 60_000 }),
    }
    for (const [name, call] of Object.entries(calls)) await expect(call(), name).rejects.toMatchObject(refusal)
    expect(await operator.ensureNamespace({ name: 'orders', machine: 'kv' })).toMatchObject({ created: false })
    expect(testLog.calls.filter(({ method }) => method === 'propose')).toEqual([])
    expect(keyring.entries).toEqual(entries)
  })

  test('a revoked reader cannot open what is written after the rotation, and the same handle writes after the raise', async () => {
    const { operator, keyring, colleague, keysetOf, connect } = await olderWorld(`values-${rules}`)
    await using log = await connect()
    await using revoked = await connect({ keyring: colleague })
    await expect(log.kv('orders').put('3', 'new')).rejects.toMatchObject(refusal)
    await operator.submit({ type: 'revokeClient', client: revoked.identity!.client, reason: 'has left' })
    const rotation = { keyset: keysetOf('orders'), readers: [keyring], graceMs: 60_000 }
    expect(await operator.rotateKey(rotation)).toMatchObject({ keyEpoch: 2 })
    await operator.submit(raise)
    await log.kv('orders').put('3', 'new')
    expect(await log.kv('orders').get('3')).toMatchObject({ value: 'new' })
    await expect(revoked.kv('orders').get('3')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  })

  test('a key is rotated without grace, and after its revocation', async () => {
    const { operator, keyring, keysetOf } = await olderWorld(`values-${rules}`)
    const [keyset, readers] = [keysetOf('leaked'), [keyring]]
    expect(await operator.rotateKey({ keyset, readers, graceMs: 0 })).toMatchObject({ keyEpoch: 2 })
    await operator.compromiseKeyVersion(keyset, 2, 'on a lost laptop')
    expect(await operator.rotateKey({ keyset, readers, graceMs: 60_000 })).toMatchObject({ keyEpoch: 3 })
  })
})

describe.each([3, 4] as const)('under rules %i', (rules) => {
  test('erased values are absent at once, and a write after the raise survives', async () => {
    const { testLog, operator, connect } = await olderWorld(`values-${rules}`)
    await using log = await connect()
    const orders = log.kv('orders')
    await orders.erase('2')
    testLog.closeAtOnce = false
    await log.eraseSubject(subject)
    expect([await orders.get('1'), await orders.get('2')]).toEqual([undefined, undefined])
    await operator.submit(raise)
    await (await orders.put('1', 'new', { subject })).receipt()
    expect(await orders.get('1')).toMatchObject({ value: 'new' })
  })

  test('removeClient() takes the keys of a reader', async () => {
    const { operator, colleague, keysetOf, connect } = await olderWorld(`values-${rules}`)
    await using reader = await connect({ keyring: colleague })
    const { rotated } = await operator.removeClient(reader.identity!.client, 'has left')
    expect(rotated).toMatchObject([{ keyset: keysetOf('orders'), keyEpoch: 2 }])
  })

  test('with groups, a handle that was refused writes after the raise', async () => {
    const { testLog, operator, connect } = await olderWorld(`values-${rules}`)
    await operator.enableGroups()
    await testLog.groups[0]!.split(routingKeyOf('orders', Uint8Array.of(0)))
    await testLog.groups[0]!.record()
    await using log = await connect()
    const put = () => log.kv('orders').put('3', 'new', { idempotencyKey: 'k' })
    await expect(put()).rejects.toMatchObject(refusal)
    await operator.submit(raise, { inGroups: false })
    for (const group of testLog.groups.slice(1)) await group.follow()
    expect([await put(), await put()]).toMatchObject([{ duplicate: false }, { duplicate: true }])
  })

  test('with a revoked key, an erasure fails before it erases anything, and succeeds after the raise', async () => {
    const { operator, keysetOf, connect } = await olderWorld(`values-${rules}`)
    await operator.compromiseKeyVersion(keysetOf('leaked'), 1, 'on a lost laptop')
    await using log = await connect()
    const left = async () =>
      (await Promise.all(['orders', 'leaked', 'letters'].map((name) => log.kv(name).get('1')))).filter(Boolean).length
    await expect(log.eraseSubject(subject)).rejects.toThrow('cipherlog cluster rules 5')
    expect(await left()).toBe(3)
    await operator.submit(raise)
    await log.eraseSubject(subject)
    expect(await left()).toBe(0)
  })
})

test('under rules 4 a file is read and erased, and a transaction reads', async () => {
  await using log = await (await olderWorld('values-4')).connect()
  const orders = log.kv('orders')
  const read = await log.transaction(async (tx) => [await tx.get(orders, '1'), await tx.get(orders, '2')])
  expect(read.value).toMatchObject([{ value: 'old' }, { value: 5n }])
  expect(await allOf((await log.files('letters').get('scan'))!.stream())).toEqual([new Uint8Array(100).fill(7)])
  await log.files('letters').erase('scan')
  expect(await log.files('letters').get('scan')).toBeUndefined()
})

test('under rules 4 a transaction checks a value with a subject from before a new name key', async () => {
  const { operator, connect } = await olderWorld('values-4')
  await operator.replaceNameKey()
  await using log = await connect()
  const orders = log.kv('orders')
  const read = await log.transaction(async (tx) => {
    return [await tx.get(orders, '1'), await tx.get(orders, 'none'), await tx.get(orders, 'other')]
  })
  expect(read.value).toMatchObject([{ value: 'old' }, undefined, undefined])
})

test('rules 2 know no erasure, and the error names the rules that also allow writes', async () => {
  await using log = await (await olderWorld('values-2')).connect()
  await expect(log.kv('orders').erase('1')).rejects.toMatchObject(refusal)
  await expect(log.eraseSubject(subject)).rejects.toMatchObject(refusal)
})

test('a reader from rules 2 who is invited again after the raise reads across a rotation', async () => {
  const { operator, keyring, colleague, keysetOf, connect } = await olderWorld('values-2')
  await using log = await connect()
  await operator.submit(raise)
  const { invitation } = await operator.invite(await requestToJoin(colleague, log.cluster), { grants: [], force: true })
  await acceptInvitation(colleague, invitation)
  await operator.rotateKey({ keyset: keysetOf('orders'), readers: [keyring], graceMs: 0 })
  await log.kv('orders').put('3', 'new')
  await using reader = await connect({ keyring: colleague })
  expect((await reader.kv('orders').page()).entries).toHaveLength(3)
})

test.each([4, 6, 9])('createGenesis() refuses rules %i', async (rulesVersion) => {
  await expect(createGenesis({ rulesVersion } as GenesisOptions)).rejects.toThrow(
    'begins with one of the rules 5, 7, 8',
  )
})
