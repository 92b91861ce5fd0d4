/** Old content keys are given to the readers of a newer key version, and to nobody else. */
import { decode, encode, systemRandom, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { suites, wraps as wrapsCodec, type Wrap } from '@cipherlog/format'
import { acceptInvitation, memberOf, Operator, requestToJoin } from '@cipherlog/operator'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { Keyring } from '../keys/keyring.ts'
import { envelopesNeeding, rewrapKeyset } from './rewrap.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { everything, testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
const open: Cipherlog[] = []
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }), { recoverable: false })
})
afterEach(async () => {
  for (const log of open.splice(0)) await log.close()
})

async function connect(keyring: Keyring): Promise<Cipherlog> {
  const log = await world.connect({ keyring })
  open.push(log)
  return log
}

/** A keyring of another person, with a client and the names of this cluster. */
async function person(): Promise<Keyring> {
  const keyring = new Keyring()
  for (const entry of world.keyring.of('nameKey', world.testLog.trustPolicy.cluster)) keyring.add(entry)
  await world.operator.addClient({ grants: [everything], keyring })
  return keyring
}

test('a key version can be destroyed once its values are rewrapped, and the values still open', async () => {
  const { keyset, keyring, testLog } = world
  const log = await connect(keyring)
  const operator = new Operator(log, { signers: [testLog.genesis.operator] })
  await log.kv('orders').put('old', 1)
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await operator.retireKeyVersion(keyset, 1, 'retired', { force: true })
  const destroy = () => operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] })
  await expect(destroy()).rejects.toMatchObject({ code: 'ERR_KEY_NEEDED' })
  await operator.retireKeyVersion(keyset, 1, 'decryptOnly')
  await log.rewrap(keyset)
  await operator.retireKeyVersion(keyset, 1)
  await destroy()
  expect(keyring.keyVersion(testLog.trustPolicy.cluster, keyset, 1)).toBeUndefined()
  expect((await (await connect(keyring)).kv('orders').get('old'))?.value).toBe(1)
})

test('a handle drops the content keys of a version once it has proven that the version is destroyed', async () => {
  const { keyset, keyring, testLog } = world
  const [log, reader] = [await connect(keyring), await connect(keyring)]
  const operator = new Operator(log, { signers: [testLog.genesis.operator] })
  const fetchesOfGet = async () => {
    await reader.view.refresh()
    testLog.calls.length = 0
    expect((await reader.kv('orders').get('old'))?.value).toBe(1)
    return testLog.calls.filter(({ method }) => method === 'envelope').length
  }
  await log.kv('orders').put('old', 1, { subject: 'ada' })
  expect(await fetchesOfGet()).toBe(1)
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await log.rewrap(keyset)
  expect(await fetchesOfGet()).toBe(0)
  await operator.retireKeyVersion(keyset, 1)
  await operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] })
  expect([await fetchesOfGet(), await fetchesOfGet()]).toEqual([1, 0])
})

describe('a reader that has joined by a rotation, and may only read', () => {
  const grants = [{ namespaces: '*', operations: ['read'] }]

  async function joined() {
    const { keyring, testLog } = world
    const owner = await connect(keyring)
    const operator = new Operator(owner, { signers: [testLog.genesis.operator], onWarning: () => undefined })
    const own = new Keyring()
    const { client, invitation } = await operator.invite(await requestToJoin(own, owner.cluster), { grants: [] })
    await acceptInvitation(own, invitation)
    const reader = await connect(own)
    await owner.kv('orders').put('plain', 'of all')
    await owner.kv('orders').put('personal', 'of ada', { subject: 'ada' })
    await owner.log('audit').append('signed up', { subject: 'bob' })
    const grant = async () => (await operator.setGrants(client, grants, { read: true })).given
    expect(await grant()).toMatchObject([{ opensOlder: false }])
    return { owner, reader, grant }
  }

  test('opens older values after one rewrap, and the old wraps stay', async () => {
    const { owner, reader, grant } = await joined()
    await expect(reader.kv('orders').get('plain')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    expect(await owner.rewrap(world.keyset)).toMatchObject({ done: 0, unconfirmed: 3 })
    expect(await reader.kv('orders').get('plain')).toMatchObject({ value: 'of all' })
    expect(await reader.kv('orders').get('personal')).toMatchObject({ value: 'of ada' })
    const { entries } = await reader.read({ namespace: 'audit' })
    expect(entries.filter(({ op }) => op === 'append')).toMatchObject([{ value: 'signed up' }])
    expect(await owner.envelopesUnder(world.keyset)).toEqual(new Map([[1, 3]]))
    expect(await grant()).toMatchObject([{ opensOlder: true }])
  })

  test('takes no key from a wrong rewrap, and does not blame the writer', async () => {
    const { owner, reader } = await joined()
    await rewrapKeyset(owner, world.keyset, {}, { open: () => Promise.resolve(systemRandom.bytes(32)) })
    await expect(reader.kv('orders').get('plain')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  })

  test('finds a rewrap that one replica hides', async () => {
    const { owner, reader } = await joined()
    await owner.rewrap(world.keyset)
    const nothing = () => Promise.resolve({ envelopes: [], next: undefined })
    Object.assign(reader.replicas.connection(reader.replicas.preferred), { envelopes: nothing })
    expect(await reader.kv('orders').get('plain')).toMatchObject({ value: 'of all' })
  })
})

describe('with two readers', () => {
  let [ada, bob]: Keyring[] = []
  let keyset: Uint8Array

  beforeEach(async () => {
    const { operator, testLog } = world
    const { cluster } = testLog.trustPolicy
    ;[ada, bob] = [world.keyring, await person()]
    const members = [await memberOf(bob, cluster, systemRandom)]
    const suite = suites.hpkeXwing
    ;({ keyset } = await operator.createKeyset({ suite, readers: [ada], members }))
    await operator.createNamespace({ name: 'letters', machine: 'kv', suite, keyset })
    const log = await connect(ada)
    await log.kv('letters').put('first', 'dear')
    const all = [await memberOf(ada, cluster, systemRandom), ...members]
    await operator.rotateKey({ keyset, readers: [ada], members: all, graceMs: 0 })
  })

  test('the old wraps stay until the other reader confirms', async () => {
    const [a, b] = [await connect(ada!), await connect(bob!)]
    const waiting = { keyEpoch: 2, done: 0, unconfirmed: 1, lacking: 0, faulty: [] }
    expect(await a.rewrap(keyset)).toEqual(waiting)
    expect(await a.rewrap(keyset)).toEqual(waiting)
    expect(await a.envelopesUnder(keyset)).toEqual(new Map([[1, 1]]))
    expect(await b.rewrap(keyset)).toEqual({ ...waiting, done: 1, unconfirmed: 0 })
    expect(await a.envelopesUnder(keyset)).toEqual(new Map([[2, 1]]))
    expect(await b.kv('letters').get('first')).toMatchObject({ value: 'dear' })
  })

  test('a reader who wraps a wrong key is detected by the other, and no value is lost', async () => {
    const [a, b] = [await connect(ada!), await connect(bob!)]
    const lying = { open: () => Promise.resolve(systemRandom.bytes(32)) }
    await rewrapKeyset(a, keyset, {}, lying)
    const { faulty, unconfirmed } = await b.rewrap(keyset)
    const [reader] = ada!.of('reader', world.testLog.trustPolicy.cluster)
    expect(faulty.map(({ madeBy }) => toHex(madeBy))).toEqual([toHex(publicKeyOf(reader!.signingKey))])
    expect([unconfirmed, await b.kv('letters').get('first')]).toMatchObject([1, { value: 'dear' }])
    expect(await a.rewrap(keyset)).toMatchObject({ done: 1, faulty: [] })
    expect(await a.kv('letters').get('first')).toMatchObject({ value: 'dear' })
  })

  test('a former reader no longer gets old keys', async () => {
    const { operator, testLog } = world
    const { cluster } = testLog.trustPolicy
    const members = [await memberOf(ada!, cluster, systemRandom)]
    await operator.rotateKey({ keyset, readers: [ada!], members, graceMs: 0 })
    const former = await connect(bob!)
    expect(await former.kv('letters').get('first')).toMatchObject({ value: 'dear' })
    expect(await (await connect(ada!)).rewrap(keyset)).toMatchObject({ keyEpoch: 3, done: 1 })
    await expect(former.rewrap(keyset)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    const later = await connect(bob!)
    await expect(later.kv('letters').get('first')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  })
})

test.each<[string, (wrap: Wrap) => Wrap]>([
  ['does not open', (wrap) => ({ ...wrap, enc: wrap.enc.with(7, wrap.enc[7]! ^ 4) })],
  ['is for no reader', (wrap) => ({ ...wrap, readerKeyId: new Uint8Array(32) })],
])('an envelope whose wrap %s is reported, and stops neither the rewrap nor the destruction', async (_, damage) => {
  const { keyset, keyring, testLog } = world
  const log = await connect(keyring)
  await log.kv('orders').put('sound', 'kept')
  const writer = await connect(await person())
  const [envelope] = await writer.lowLevel.sealPut('orders', 'unsound', 0)
  const wraps = encode(wrapsCodec, decode(wrapsCodec, envelope!.bodies.wraps!).map(damage))
  await writer.lowLevel.proposeBundle(
    await writer.lowLevel.sealBundle([writer.lowLevel.replaceBodies(envelope!, { wraps })]),
  )
  const operator = new Operator(log, { signers: [testLog.genesis.operator] })
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await log.view.refresh()
  expect(await envelopesNeeding(log, keyset, 1, [keyring])).toBeGreaterThan(0)
  const damaged = [{ client: writer.identity!.client }]
  expect(await log.rewrap(keyset)).toMatchObject({ done: 1, lacking: 0, damaged })
  await operator.retireKeyVersion(keyset, 1)
  await operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] })
  expect(await (await connect(keyring)).kv('orders').get('sound')).toMatchObject({ value: 'kept' })
})

test('a keyring without the secret of a version does not report its envelopes as damaged', async () => {
  const log = await connect(world.keyring)
  await log.kv('orders').put('sound', 'kept')
  expect(await envelopesNeeding(log, world.keyset, 1, [new Keyring()])).toBe(1)
})
