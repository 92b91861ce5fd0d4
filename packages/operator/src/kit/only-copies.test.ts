import { Keyring } from '@cipherlog/client'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { systemRandom } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { endorseSignature } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { makeKeyVersion, memberOf } from '../reader-keys.ts'
import { unopenedVersions } from './coverage.ts'

const copyOf = (keyring: Keyring) => new Keyring(keyring.entries)
const codesOf = ({ warnings }: { warnings: readonly { code: string }[] }) => warnings.map(({ code }) => code)
const unopened = ({ testLog }: TestWorld, keyring: Keyring, keyset: Uint8Array) =>
  unopenedVersions(copyOf(keyring), testLog.trustPolicy.cluster, testLog.ledger.registry.keyset(keyset)!)

test.each([suites.hpkeXwing, suites.elgamalBjj])(
  'the first backup of a keyring opens the versions of suite %i that a temporary copy has made',
  async (suite) => {
    const world = await testWorld()
    const { operator, keyring } = world
    const created = await operator.createKeyset({ suite, readers: [copyOf(keyring)] })
    const { keyset } = created
    const rotated = await operator.rotateKey({ keyset, readers: [copyOf(keyring)], graceMs: 0 })
    expect([codesOf(created), codesOf(rotated), await unopened(world, keyring, keyset)]).toEqual([[], [], []])
  },
)

test('readers that were all named at the creation get shares, and stay only while a rotation names them', async () => {
  const world = await testWorld()
  const { operator, keyring, testLog } = world
  const other = new Keyring()
  await memberOf(other, testLog.trustPolicy.cluster, systemRandom)
  const both = () => [copyOf(keyring), copyOf(other)]
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: both() })
  await operator.rotateKey({ keyset, readers: both(), graceMs: 0 })
  await operator.rotateKey({ keyset, readers: [copyOf(keyring)], graceMs: 0 })
  expect([await unopened(world, keyring, keyset), await unopened(world, other, keyset)]).toEqual([[], [3]])
})

test('a keyset stays destroyable through rotations and a second reader, until a rotation ends that', async () => {
  const world = await testWorld(undefined, { recoverable: false })
  const { operator, keyring, keyset } = world
  const backup = copyOf(keyring)
  const rotation = { keyset, readers: [keyring], graceMs: 0 }
  expect(codesOf(await operator.rotateKey(rotation))).toContain('only-copy')
  const { client } = await operator.addRecoveryKit(new Keyring())
  await expect(operator.rotateKey({ ...rotation, recoverable: false })).rejects.toThrow(/cannot be destroyable/)
  await operator.rotateKey(rotation)
  expect(codesOf(await operator.removeClient(client, 'lost'))).toContain('only-copy')
  await operator.rotateKey({ ...rotation, recoverable: true })
  await operator.rotateKey(rotation)
  expect(await unopened(world, backup, keyset)).toEqual([2, 4])
})

/** Version 1 is destroyed, and no version records a choice, as release 0.6.0 has left it. */
async function withDestroyedVersion() {
  const world = await testWorld()
  const { operator, keyring, testLog } = world
  const { cluster } = testLog.trustPolicy
  const [suite, keyset, random] = [suites.hpkeXwing, systemRandom.bytes(16), systemRandom]
  const members = [await memberOf(keyring, cluster, random)]
  const parts = { cluster, keyset, suite, members, readers: [{ keyring, member: 0 }], random }
  const versionOf = (keyEpoch: number) => makeKeyVersion({ ...parts, keyEpoch })
  const activate = (keyEpoch: number) =>
    operator.activateKeyVersion({ keyset, keyEpoch, readers: [keyring], graceMs: 0 })
  await operator.submit({ type: 'createKeyset', keyset, suite, members, readyMin: 1, version: await versionOf(1) })
  await activate(1)
  const next = { keyset, keyEpoch: 2, version: await versionOf(2) }
  const signature = endorseSignature(keyring.of('reader', cluster)[0]!.signingKey, { cluster, ...next })
  await operator.submit({ type: 'addKeyVersion', ...next, endorsement: [0, signature] })
  await activate(2)
  await operator.retireKeyVersion(keyset, 1)
  await operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] })
  return { ...world, keyset, rotation: { keyset, readers: [keyring], graceMs: 0 } }
}

test('a keyset with a destroyed version must choose once before a routine rotation', async () => {
  const { operator, keyring, keyset, rotation, testLog } = await withDestroyedVersion()
  await expect(operator.rotateKey(rotation)).rejects.toThrow(/--destroyable.*--recoverable/)
  await operator.setKeyRules(keyset, { rotateAfterMs: 1000 })
  testLog.clock.time += 5000
  const due = await operator.rotateDueKeys({ readers: [keyring], graceMs: 0 })
  expect([due.rotated, due.left.length, codesOf(due)]).toEqual([[], 1, ['rotation-withheld']])
  await operator.rotateKey({ ...rotation, recoverable: false })
  expect(codesOf(await operator.rotateKey(rotation))).toContain('only-copy')
})

test('the rotation after the revocation of a version waits for no choice, and loses no key', async () => {
  const world = await withDestroyedVersion()
  const { operator, keyring, keyset, rotation } = world
  await operator.compromiseKeyVersion(keyset, 2, 'leaked')
  await operator.rotateKey({ ...rotation, readers: [copyOf(keyring)] })
  expect(await unopened(world, keyring, keyset)).toEqual([])
})
