/** Permanent logs in the SDK. The ledger's own tests have the bounds of each rule. */
import { fromHex } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { acceptInvitation, Operator, requestToJoin } from '@cipherlog/operator'
import { expect, onTestFinished, test } from 'vitest'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { everything, testWorld } from '../fixtures/test-world.fixture.ts'
import { Keyring } from '../keys/keyring.ts'

const definition = { name: 'minutes', machine: 'log', permanentMs: 3_600_000 }
const grants = [everything, { namespaces: '*', operations: ['read'] }]

async function withPermanentLog() {
  const world = await testWorld(await testGenesis({ rulesVersion: 8 }))
  await world.operator.submit({ type: 'setGrants', client: world.identity.client, grants })
  const log = await world.connect()
  onTestFinished(() => log.close())
  const operator = new Operator(log, { signers: [world.testLog.genesis.operator], onWarning: () => undefined })
  const { keyset } = await operator.ensureNamespace(definition)
  const acme = log.log('minutes', { partition: 'acme' })
  await acme.append('kept')
  return { ...world, log, operator, keyset, acme }
}

test('older rules refuse a permanent log before a keyset is made for it', async () => {
  const { operator, testLog } = await testWorld(await testGenesis({ rulesVersion: 7 }))
  const refusal = { code: 'ERR_POLICY_RULES', message: expect.stringContaining('cluster rules 8') as string }
  await expect(operator.ensureNamespace(definition)).rejects.toMatchObject(refusal)
  await expect(operator.extendPermanence('audit', 1)).rejects.toMatchObject(refusal)
  expect(testLog.calls).not.toContain('propose')
})

test('a permanent log is granted by default, and its definition follows an extension', async () => {
  const { operator, log } = await withPermanentLog()
  expect(log.view.current.registry.namespace('minutes')?.readPolicy).toBe(readPolicies.granted)
  expect(await operator.ensureNamespace(definition)).toMatchObject({ created: false })
  const longer = { ...definition, permanentMs: 7_200_000 }
  await expect(operator.ensureNamespace(longer)).rejects.toThrow('extendPermanence')
  await operator.extendPermanence('minutes', longer.permanentMs)
  expect(await operator.ensureNamespace(longer)).toMatchObject({ created: false })
  await expect(operator.setRetention('minutes', 7_199_999)).rejects.toThrow('within their term of 2 hours')
})

test('no destroyable version gets into the keyset of a permanent log', async () => {
  const { operator, keyset, keyring, log } = await withPermanentLog()
  const refusal = { code: 'ERR_REGISTRY_KEY_STATE', message: expect.stringContaining('only in keyrings') as string }
  const destroyable = { readers: [keyring], recoverable: false }
  await expect(operator.rotateKey({ keyset, ...destroyable })).rejects.toMatchObject(refusal)
  expect(log.view.current.registry.keyset(keyset)!.versions.size).toBe(1)

  const other = await operator.createKeyset({ suite: suites.hpkeXwing, ...destroyable })
  const create = () => operator.ensureNamespace({ ...definition, name: 'second', keyset: other.keyset })
  await expect(create()).rejects.toMatchObject(refusal)
  // The first version still takes writes during the grace period.
  await operator.rotateKey({ keyset: other.keyset, readers: [keyring], recoverable: true })
  await expect(create()).rejects.toMatchObject(refusal)
})

test('an append with a subject is not sent, and the erasure of a subject needs no grant there', async () => {
  const { log, acme, operator, identity } = await withPermanentLog()
  await expect(acme.append(1, { subject: 'ada' })).rejects.toMatchObject({ code: 'ERR_POLICY_PERMANENT' })
  await log.kv('orders').put('a', 1, { subject: 'ada' })
  const narrow = ['orders', 'audit'].map((namespaces) => ({ namespaces, operations: ['erase'] }))
  const writing = { namespaces: '*', operations: ['read', 'append'] }
  await operator.submit({ type: 'setGrants', client: identity.client, grants: [...narrow, writing] })
  expect((await log.eraseSubject('ada')).flatMap(({ namespaces }) => namespaces)).toEqual(['orders', 'audit'])
  expect([await log.kv('orders').get('a'), (await acme.count()).count]).toEqual([undefined, 1])
})

test('the erasure of a partition in several namespaces sends nothing while it includes a permanent log', async () => {
  const { log, acme } = await withPermanentLog()
  const orders = log.kv('orders', { partition: 'acme' })
  await orders.put('a', 1)
  for (const namespaces of ['all', ['orders', 'minutes']] as const) {
    const refusal = { code: 'ERR_POLICY_PERMANENT', details: { namespaces: ['minutes'] } }
    await expect(log.erasePartition('acme', { namespaces })).rejects.toMatchObject(refusal)
  }
  const alone = log.erasePartition('acme', { namespaces: ['minutes'] })
  await expect(alone).rejects.toMatchObject({ code: 'ERR_REJECTED_PERMANENT' })
  expect((await orders.get('a'))?.value).toBe(1)
  await log.erasePartition('acme', { namespaces: 'all', except: ['minutes'] })
  expect([await orders.get('a'), (await acme.read()).entries[0]?.value]).toEqual([undefined, 'kept'])
})

test('a partition within its term holds up no other erasure of a list', async () => {
  const { log, acme } = await withPermanentLog()
  const other = log.log('audit', { partition: 'acme' })
  await other.append('gone')
  const partitions = await Promise.all(
    [acme, other].map(async (each) => ({ namespace: each.namespace, partition: fromHex(await each.partitionId()) })),
  )
  const erasing = log.lowLevel.eraseBlinded({ names: [], subjects: [], partitions })
  await expect(erasing).rejects.toMatchObject({ code: 'ERR_REJECTED_PERMANENT' })
  expect(await log.countPartition('acme', { namespaces: ['audit'] })).toMatchObject([{ records: 0 }])
})

test('a rewrap stays unconfirmed, and lets a version retire and a new reader open older events', async () => {
  const { log, operator, keyset, keyring, testLog, connect } = await withPermanentLog()
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await expect(operator.retireKeyVersion(keyset, 1)).rejects.toMatchObject({ code: 'ERR_KEY_NEEDED' })
  for (let round = 0; round < 2; round++)
    expect(await log.rewrap(keyset)).toMatchObject({ done: 0, unconfirmed: 1, isPermanent: true })
  await operator.retireKeyVersion(keyset, 1)
  await expect(operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] })).rejects.toThrow('permanent log')

  const own = new Keyring()
  const request = await requestToJoin(own, testLog.trustPolicy.cluster)
  const { invitation } = await operator.invite(request, { grants: [{ namespaces: 'minutes', operations: ['read'] }] })
  await acceptInvitation(own, invitation)
  for (const each of [keyring, own]) {
    await using reader = await connect({ keyring: each })
    expect((await reader.log('minutes', { partition: 'acme' }).read()).entries).toMatchObject([{ value: 'kept' }])
  }
})
