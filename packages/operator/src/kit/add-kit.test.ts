/** Recovery kits open what the other readers open, and the log shows when they do not. */
import { Keyring, type MissingKey } from '@cipherlog/client'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { publicKeyOf, sign, useExternalKey } from '@cipherlog/crypto/signature'
import { suites } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { Operator } from '../operator.ts'
import { signRequest } from '../signing-requests.ts'
import { checkRecoveryKit } from './add-kit.ts'
import { gapsOfKits, kitsOf, lostVersions } from './coverage.ts'

const copyOf = (keyring: Keyring): Keyring => Keyring.fromBytes(keyring.toBytes())
const registryOf = async ({ connect }: TestWorld) => (await (await connect()).view.refresh()).registry

async function gapsOnLog(world: TestWorld) {
  const registry = await registryOf(world)
  return gapsOfKits(registry, kitsOf(registry))
}

test('a kit that is never updated opens values from before its creation and from after every kind of rotation', async () => {
  const world = await testWorld()
  const { operator, keyring, keyset, connect } = world
  const rotation = { keyset, readers: [keyring], graceMs: 0 }
  const put = async (name: string, namespace = 'orders') => (await connect()).kv(namespace).put(name, name)
  await put('first')
  await operator.rotateKey(rotation)
  await operator.replaceNameKey()
  await put('before')
  const made = new Keyring()
  expect((await operator.addRecoveryKit(made)).gaps).toEqual([])
  const [kit, oldCopy] = [copyOf(made), copyOf(keyring)]

  await operator.rotateKey(rotation)
  await put('rotated')
  const [owner] = (await registryOf(world)).keyset(keyset)!.members
  await operator.rotateKey({ ...rotation, members: [owner!] })
  await operator.replaceNameKey()
  await put('listed')
  const request = await operator.draft(async (draft) => {
    await draft.rotateKey(rotation)
    const suite = suites.hpkeXwing
    await draft.createNamespace({
      name: 'later',
      machine: 'kv',
      suite,
      keyset: (await draft.createKeyset({ suite, readers: [keyring] })).keyset,
    })
  })
  await operator.submitSigned([signRequest(request, kit)])
  await put('signed')
  await put('new', 'later')
  for (const suite of [suites.elgamalBjj, suites.bfv4096]) await operator.createKeyset({ suite, readers: [keyring] })

  for (const each of [kit, oldCopy]) {
    const log = await connect({ keyring: each })
    for (const name of ['first', 'before', 'rotated', 'listed', 'signed'])
      expect((await log.kv('orders').get(name))?.value).toBe(name)
    expect((await log.kv('later').get('new'))?.value).toBe('new')
  }
  const registry = await registryOf(world)
  expect([await checkRecoveryKit(kit, registry), await gapsOnLog(world)]).toEqual([[], []])
  expect(registry.operators.keys).toHaveLength(1)
  await new Operator(await connect({ keyring: kit })).rotateKey({ keyset, readers: [kit], graceMs: 0 })
})

test('a second call sends nothing, and a kit that cannot be saved is never registered', async () => {
  const world = await testWorld()
  const full = new Keyring([], { save: () => Promise.reject(new Error('disk full')) })
  await expect(world.operator.addRecoveryKit(full)).rejects.toThrow('disk full')
  expect(kitsOf(await registryOf(world))).toEqual([])
  const kit = new Keyring()
  await world.operator.addRecoveryKit(kit)
  const { head } = await registryOf(world)
  await world.operator.addRecoveryKit(kit)
  expect((await registryOf(world)).head).toEqual(head)
})

test('versions that only another reader holds are reported until that reader updates the kit', async () => {
  const world = await testWorld()
  const { operator, testLog } = world
  const other = new Keyring()
  const { keyset } = await operator.createKeyset({ suite: suites.elgamalBjj, readers: [other] })
  const { keyset: large } = await operator.createKeyset({ suite: suites.bfv8192, readers: [world.keyring] })
  const kit = new Keyring()
  const tooLarge = { kind: 'too-large', isOutOfDate: false, keyset: large }
  const expected = [{ kind: 'keyset', isOutOfDate: true, keyset, keyEpochs: [1] }, tooLarge]
  expect((await operator.addRecoveryKit(kit)).gaps).toMatchObject(expected)
  await operator.rotateKey({ keyset, readers: [other], graceMs: 0 })
  expect(await gapsOnLog(world)).toMatchObject([{ ...expected[0], keyEpochs: [1, 2] }, tooLarge])
  const theirs = new Operator(await world.connect({ keyring: other }), { signers: [testLog.genesis.operator] })
  expect((await theirs.addRecoveryKit(kit)).gaps).toMatchObject([tooLarge])
  expect(await gapsOnLog(world)).toMatchObject([tooLarge])
})

test('a rotation does not give a key to the kit of an operator who is no reader of the keyset', async () => {
  const world = await testWorld()
  const { keyring, keyset, operator, connect } = world
  const outsider = new Operator(await connect({ keyring: new Keyring() }), {
    signers: [world.testLog.genesis.operator],
  })
  const kit = new Keyring()
  const { gaps } = await outsider.addRecoveryKit(kit)
  expect(gaps.map(({ kind }) => kind)).toContain('keyset')
  const { keyEpoch } = await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const missing = (await checkRecoveryKit(kit, await registryOf(world))).find(
    (gap) => gap.keyset?.join() === keyset.join(),
  )
  expect(missing?.keyEpochs).toContain(keyEpoch)
})

test('a kit can be removed as a reader only after its revocation, which may be in the same request', async () => {
  const world = await testWorld()
  const { operator, keyset } = world
  const kit = new Keyring()
  const { client } = await operator.addRecoveryKit(kit)
  await expect(operator.removeReader(client)).rejects.toThrow('revoke the kit first')
  const request = await operator.draft(async (draft) => {
    await draft.submit({ type: 'revokeClient', client, reason: 'stolen' })
    await draft.removeReader(client)
  })
  await operator.submitSigned([signRequest(request, kit)])
  const gaps = await checkRecoveryKit(kit, await registryOf(world))
  expect(gaps).toMatchObject([{ kind: 'client' }, { kind: 'keyset', keyset, keyEpochs: [2] }])
  await expect(operator.addRecoveryKit(kit)).rejects.toThrow('revoked')
})

test('an old copy of the keyring reports the missing keys of a destroyable keyset, and warns once on writing', async () => {
  const world = await testWorld(undefined, { recoverable: false })
  const { operator, keyring, keyset, connect } = world
  const oldCopy = copyOf(keyring)
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const registry = await registryOf(world)
  expect(await lostVersions(keyring, registry)).toEqual([])
  expect(await lostVersions(oldCopy, registry)).toEqual([{ keyset, keyEpochs: [2] }])
  const writer = new Keyring(keyring.entries.filter(({ type }) => type === 'client' || type === 'nameKey'))
  const warnings: MissingKey[] = []
  for (const each of [keyring, writer, oldCopy]) {
    const log = await connect({ keyring: each, onKeyMissing: (key) => warnings.push(key) })
    for (const name of ['a', 'b']) await log.kv('orders').put(name, 1)
    expect(warnings).toMatchObject(each === oldCopy ? [{ keyset, keyEpoch: 2 }] : [])
  }
})

test('the removal of one reader gives no new key to a kit that was revoked earlier', async () => {
  const world = await testWorld()
  const { operator, keyset } = world
  const [first, second] = [await operator.addRecoveryKit(new Keyring()), await operator.addRecoveryKit(new Keyring())]
  for (const { client } of [first, second]) await operator.submit({ type: 'revokeClient', client, reason: 'stolen' })
  await operator.removeReader(second.client)
  expect((await registryOf(world)).keyset(keyset)!.readers.size).toBe(1)
})

test('an operator key in a hardware token is reported as missing from the kit', async () => {
  const { connect, testLog } = await testWorld()
  const { index, secretKey: seed } = testLog.genesis.operator
  const secretKey = useExternalKey({ publicKey: publicKeyOf(seed), sign: (message) => sign(seed, message) })
  const { gaps } = await new Operator(await connect(), { signers: [{ index, secretKey }] }).addRecoveryKit(
    new Keyring(),
  )
  expect(gaps).toMatchObject([{ kind: 'token', isOutOfDate: false }])
})

test('a kit regains the grants that a restore has lost, and can rotate a key to which it was added as a reader', async () => {
  const world = await testWorld()
  const { operator, keyset, connect } = world
  const kit = new Keyring()
  await operator.setGrants((await operator.addRecoveryKit(kit)).client, [], { takeKeys: false })
  expect((await operator.addRecoveryKit(kit)).gaps).toEqual([])
  const rotated = await new Operator(await connect({ keyring: kit })).rotateKey({ keyset, readers: [kit], graceMs: 0 })
  expect(rotated.keyEpoch).toBe(2)
})
