import { beforeAll, describe, expect, test, vi } from 'vitest'
import { errorCode, systemRandom } from '@cipherlog/core'
import { readerKeyId } from '@cipherlog/crypto/seal'
import { suites, type Grant } from '@cipherlog/format'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { secretOfVersion } from '../../../../packages/client/src/keys/key-shares.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything, testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { acceptInvitation, requestToJoin } from '../../../../packages/operator/src/invitation.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { memberOf, readersMax } from '../../../../packages/operator/src/reader-keys.ts'

/** No proof is made here. */
const circuits = [{ id: 'sealed-amount-32', r1cs: new Uint8Array(32), verificationKey: new Uint8Array(288) }]
const reads: Grant = { namespaces: '*', operations: ['read'] }

/** A colleague with a keyring of her own, who joins with an invitation. */
async function join(world: TestWorld, grants: readonly Grant[], keyring = new Keyring()) {
  const { operator, testLog } = world
  const { cluster } = testLog.trustPolicy
  const invited = await operator.invite(await requestToJoin(keyring, cluster), { grants, label: 'alice' })
  const { client } = await acceptInvitation(keyring, invited.invitation)
  return { ...invited, client, keyring }
}

describe('a colleague who is invited', () => {
  let world: TestWorld
  beforeAll(async () => {
    world = await testWorld(await testGenesis({ circuits }))
  })

  test('reads old and new records across rotations, and after her removal only earlier records', async () => {
    const { operator, connect, keyset, keyring } = world
    const writer = await connect()
    const orders = writer.kv('orders')
    await orders.put('old', 'before she came')
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
    const { client, keyring: own, keysets, lacking } = await join(world, [reads])
    expect([keysets.length, keysets[0]?.keyEpochs, lacking]).toEqual([1, [1, 2], []])

    const alice = await connect({ keyring: own })
    const read = (name: string) => alice.kv('orders').get(name)
    expect(await read('old')).toMatchObject({ value: 'before she came' })
    await orders.put('new', 'under the same key')
    expect(await read('new')).toMatchObject({ value: 'under the same key' })
    for (const value of ['first', 'second']) {
      await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
      await writer.view.refresh()
      await orders.put('rotated', value)
      expect(await read('rotated')).toMatchObject({ value })
    }
    expect(await alice.kv('orders').put('mine', 1).catch(errorCode), 'without a grant').toBe('ERR_POLICY_GRANT')

    expect(await operator.removeReader(client)).toMatchObject({ rotated: [{ keyset, keyEpoch: 5 }], lacking: [] })
    await writer.view.refresh()
    await orders.put('later', 'without her')
    expect(await read('later').catch(errorCode)).toBe('ERR_KEY_MISSING')
    expect(await read('rotated')).toMatchObject({ value: 'second' })
    expect(await writer.kv('orders').get('later')).toMatchObject({ value: 'without her' })
    expect(await operator.removeReader(client), 'once more').toMatchObject({ rotated: [], lacking: [] })
  })

  test('replaces a key from before a restore with the current key of the same version', async () => {
    const { testLog, operator, connect, keyset, keyring } = world
    const { cluster } = testLog.trustPolicy
    const { keyring: own } = await join(world, [reads])
    const keyEpoch = Math.max(...testLog.ledger.registry.keyset(keyset)!.versions.keys()) + 1
    const secret = systemRandom.bytes(32)
    own.add({ type: 'keyVersion', cluster, keyset, keyEpoch, suite: suites.hpkeXwing, secret })
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
    await (await connect()).kv('orders').put('since the restore', 1)
    const alice = await connect({ keyring: own })
    expect(await alice.kv('orders').get('since the restore')).toMatchObject({ value: 1 })
  })

  test('can rotate the key and invite others, if she is an operator too', async () => {
    const { testLog, connect, keyset, keyring } = world
    const { keyring: own } = await join(world, [everything, reads])
    const alice = await connect({ keyring: own })
    const operator = new Operator(alice, { signers: [testLog.genesis.operator] })
    await operator.rotateKey({ keyset, readers: [own], graceMs: 0 })
    await alice.view.refresh()
    await alice.kv('orders').put('of alice', 1)
    expect(await (await connect()).kv('orders').get('of alice'), 'for who was away').toMatchObject({ value: 1 })
    const bob = await join({ ...world, operator }, [reads])
    expect(await (await connect({ keyring: bob.keyring })).kv('orders').get('of alice')).toMatchObject({ value: 1 })
    expect(keyring.keyVersion(testLog.trustPolicy.cluster, keyset, 1)).toBeDefined()
  })

  test('gets the keys that her grants cover, for every suite, and further keys when she is invited again', async () => {
    const { testLog, operator, keyring, connect } = world
    const { cluster } = testLog.trustPolicy
    const sums = await operator.createKeyset({ suite: suites.elgamalBjj, readers: [keyring] })
    const suite = suites.hpkeXwing
    const pay = await operator.createKeyset({ suite, readers: [keyring] })
    await operator.createNamespace({ name: 'staff/pay', machine: 'kv', suite, keyset: pay.keyset })
    const revenue = { name: 'revenue', machine: 'counter', suite: suites.elgamalBjj, keyset: sums.keyset }
    await operator.createNamespace({ ...revenue, circuit: circuits[0]!.id })

    const own = new Keyring()
    const first = await join(world, [{ namespaces: 'revenue', operations: ['read'] }, everything], own)
    expect(first.keysets).toEqual([{ keyset: sums.keyset, keyEpochs: [1] }])
    await operator.rotateKey({ keyset: sums.keyset, readers: [keyring], graceMs: 0 })
    const { registry } = await (await connect()).view.refresh()
    expect(await secretOfVersion(own, registry, sums.keyset, 2)).toEqual(keyring.keyVersion(cluster, sums.keyset, 2))
    await operator.setGrants(first.client, [{ namespaces: 'staff/*', operations: ['read'] }])
    const again = await join(world, [], own)
    expect([again.event, again.keysets]).toEqual([undefined, [{ keyset: pay.keyset, keyEpochs: [1] }]])
  })

  test('is reported to an operator who cannot open a keyset, and so cannot share it', async () => {
    const { operator, testLog, connect } = world
    const other = new Keyring()
    const suite = suites.hpkeXwing
    const { keyset } = await operator.createKeyset({ suite, readers: [other] })
    await operator.createNamespace({ name: 'sealed', machine: 'kv', suite, keyset })
    const only = [{ namespaces: 'sealed', operations: ['read'] }]
    expect(await join(world, only)).toMatchObject({ keysets: [], lacking: [{ keyset, why: 'notReader' }] })
    const holder = new Operator(await connect({ keyring: other }), { signers: [testLog.genesis.operator] })
    expect(await join({ ...world, operator: holder }, only)).toMatchObject({ keysets: [{ keyset }], lacking: [] })
  })
})

test('a reader who joins while another operator replaces the key keeps access', async () => {
  const world = await testWorld()
  const { testLog, connect, keyset, keyring } = world
  const other = new Operator(await connect(), { signers: [testLog.genesis.operator] })
  const { keyring: own } = await join(world, [reads])
  // This operator has not seen the event by which she joined.
  const { keyEpoch } = await other.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const { registry } = testLog.ledger
  expect(registry.keyset(keyset)!.readers.size).toBe(2)
  await expect(secretOfVersion(own, registry, keyset, keyEpoch)).resolves.toHaveLength(32)
})

test('an operator who replaces a key keeps it, even after the client of the same keyring was revoked', async () => {
  const { operator, testLog, connect, keyset } = await testWorld()
  const own = new Keyring()
  const { client } = await acceptInvitation(
    own,
    (await operator.invite(await requestToJoin(own, testLog.trustPolicy.cluster), { grants: [reads] })).invitation,
  )
  await operator.submit({ type: 'revokeClient', client, reason: 'a new client for the same person' })
  const alice = new Operator(await connect({ keyring: own }), { signers: [testLog.genesis.operator] })
  expect(await alice.rotateKey({ keyset, readers: [own], graceMs: 0 })).toMatchObject({ keyEpoch: 2 })
})

test('the next key of a keyset reaches the maximum number of readers', async () => {
  const world = await testWorld()
  const { operator, keyring } = world
  const { cluster } = world.testLog.trustPolicy
  const colleagues = Array.from({ length: readersMax[suites.bfv4096] - 1 }, () => new Keyring())
  const members = await Promise.all(colleagues.map((colleague) => memberOf(colleague, cluster, systemRandom)))
  const { keyset } = await operator.createKeyset({ suite: suites.bfv4096, readers: [keyring], members })
  const everybody = [...members, await memberOf(keyring, cluster, systemRandom)]
  expect(await operator.rotateKey({ keyset, readers: [keyring], members: everybody, graceMs: 0 })).toMatchObject({
    keyEpoch: 2,
  })
})

test('a bfv-8192 keyset is reported as full when another reader joins', async () => {
  const world = await testWorld()
  const { operator, keyring } = world
  const suite = suites.bfv8192
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
  const vector = { length: 4, maxAbs: 100, maxCount: 100 }
  await operator.createNamespace({ name: 'wide', machine: 'vector', suite, keyset, vector })
  const { lacking } = await join(world, [{ namespaces: 'wide', operations: ['read'] }])
  expect(lacking).toEqual([{ keyset, why: 'full' }])
})

test('a new keyset includes readers who are offline', async () => {
  const { operator, keyring, connect, testLog } = await testWorld()
  const suite = suites.hpkeXwing
  const request = await requestToJoin(new Keyring(), testLog.trustPolicy.cluster)
  const own = new Keyring()
  await operator.invite(request, { grants: [reads] })
  const alice = await operator.invite(await requestToJoin(own, testLog.trustPolicy.cluster), { grants: [reads] })
  await acceptInvitation(own, alice.invitation)
  const { registry } = testLog.ledger
  const { reader } = registry.client(alice.client)!
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring], members: [reader!] })
  await operator.createNamespace({ name: 'later', machine: 'kv', suite, keyset })
  expect(registry.keyset(keyset)!.readers.size).toBe(2)
  await (await connect()).kv('later').put('a', 1)
  expect(await (await connect({ keyring: own })).kv('later').get('a')).toMatchObject({ value: 1 })
})

describe('a concurrent event that is applied first', () => {
  /** An operator whose next event is overtaken by `first`, right after it has looked at the registry. */
  async function overtaken(world: TestWorld, first: () => Promise<unknown>): Promise<Operator> {
    const log = await world.connect()
    vi.spyOn(log.view, 'refresh').mockImplementationOnce(() => first().then(() => log.view.current))
    return new Operator(log, { signers: [world.testLog.genesis.operator] })
  }

  test('neither makes a name key replacement fail, nor lets the new key reach a client that the event revoked', async () => {
    const world = await testWorld(await testGenesis({ circuits }))
    const { client, keyring } = await join(world, [reads])
    const operator = await overtaken(world, async () => {
      await world.operator.replaceNameKey()
      await world.operator.submit({ type: 'revokeClient', client, reason: 'left' })
    })
    const { version } = await operator.replaceNameKey()
    const { cluster, nameKeys } = (await (await world.connect()).view.refresh()).registry
    const former = readerKeyId((await memberOf(keyring, cluster, systemRandom)).kemKey)
    const [before, after] = nameKeys.map(({ shares }) => shares.map(({ reader }) => reader))
    expect(version).toBe(3)
    expect(before).toContainEqual(former)
    expect(after).not.toContainEqual(former)
  })

  test('keeps a removed grant removed when a second invitation adds another grant', async () => {
    const world = await testWorld(await testGenesis({ circuits }))
    const [puts, appends] = [
      { namespaces: 'orders', operations: ['put'] },
      { namespaces: 'audit', operations: ['append'] },
    ]
    const { client, keyring } = await join(world, [puts])
    const operator = await overtaken(world, () => world.operator.setGrants(client, []))
    await join({ ...world, operator }, [appends], keyring)
    expect((await (await world.connect()).view.refresh()).registry.client(client)!.grants).toEqual([appends])
  })
})
