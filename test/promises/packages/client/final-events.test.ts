import { encode, toHex, type TimedClock, type Warning } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { applied, signedApplied, suites } from '@cipherlog/format'
import { signKeyEvent } from '@cipherlog/registry'
import { beforeEach, describe, expect, test } from 'vitest'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { waitingClock } from '../../../../packages/client/src/fixtures/waiting-clock.fixture.ts'
import { nextClientKey } from '../../../../packages/client/src/events/client-key.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'

let world: TestWorld
let keyset: Uint8Array
let warnings: Warning[]
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  warnings = []
  const { operator, keyring } = world
  keyset = (await operator.createKeyset({ suite: suites.hpkeXwing, readers: [keyring], recoverable: false })).keyset
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await operator.retireKeyVersion(keyset, 1)
})

async function operatorWith(options: Parameters<TestWorld['connect']>[0]): Promise<Operator> {
  const signers = [world.testLog.genesis.operator]
  return new Operator(await world.connect(options), { signers, onWarning: (each) => void warnings.push(each) })
}

/** The wait for groups passes in a tenth of its time. */
function fastClock(): TimedClock {
  const clock = waitingClock(world.testLog.clock)
  return { ...clock, monotonic: () => 10 * clock.monotonic(), after: (ms, run) => clock.after(ms / 10, run) }
}

describe.each<[string, (operator: Operator) => Promise<unknown>]>([
  [
    'the revocation of a client',
    async (operator) => (await operator.removeClient(world.identity.client, 'left', { takeKeys: false })).event,
  ],
  [
    'the revocation of a key version',
    (operator) => Operator.submitOnce(operator, { type: 'compromiseKeyVersion', keyset, keyEpoch: 2, reason: 'lost' }),
  ],
  [
    'the destruction of a key version',
    (operator) => operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [world.keyring] }),
  ],
])('%s', (name, change) => {
  test('warns of a group that lacks it, and a repeated revocation does so again', async () => {
    await world.operator.enableGroups()
    const group = world.testLog.groups[0]!
    const id = toHex(group.ledger.group)
    const operator = await operatorWith({ clock: fastClock() })
    const unconfirmed = () => warnings.splice(0).filter(({ code }) => code === 'groups-unconfirmed')
    expect(await change(operator)).toMatchObject({ openGroups: [id] })
    expect(unconfirmed()).toHaveLength(1)
    expect(await change(operator)).toBeUndefined()
    expect(unconfirmed()).toMatchObject(name.includes('revocation') ? [{ message: expect.stringContaining(id) }] : [])
    await group.follow()
    // The group lacks only this later event.
    await world.operator.submit({ type: 'setKeyRules', keyset }, { inGroups: false })
    expect(await change(await operatorWith({}))).toBeUndefined()
    expect(unconfirmed()).toEqual([])
  })

  test('fails if a replica signs an answer and drops the event', async () => {
    const { testLog, keyring } = world
    const { origin } = testLog.ledger
    const propose = ({ signed }: { signed: Uint8Array }) => {
      const statement = encode(applied, { version: 1, origin, leaf: 2, digest: sha256(signed), verdicts: [] })
      const signature = signLabelled(testLog.genesis.keys[0]!.answer, labels.applied, statement)
      return Promise.resolve({ applied: encode(signedApplied, [statement, signature]), duplicate: false })
    }
    const operator = await operatorWith({ dial: (...address) => ({ ...testLog.dial(...address), propose }) })
    await expect(change(operator)).rejects.toMatchObject({ code: 'ERR_VERIFY_APPLIED' })
    expect(keyring.keyVersion(testLog.trustPolicy.cluster, keyset, 1)).toBeDefined()
  })
})

test('changeKey() warns of a group that still has the old key', async () => {
  await world.operator.enableGroups()
  await (await world.connect({ clock: fastClock() })).changeKey({ onWarning: (each) => void warnings.push(each) })
  expect(warnings.map(({ code }) => code)).toContain('groups-unconfirmed')
})

test('changeKey() also warns of that group if it only finishes an earlier change', async () => {
  await world.operator.enableGroups()
  const log = await world.connect({ clock: fastClock() })
  await world.operator.submit((await nextClientKey(log))!, { inGroups: false })
  expect(await log.changeKey({ onWarning: (each) => void warnings.push(each) })).toBeUndefined()
  expect(warnings.map(({ code }) => code)).toContain('groups-unconfirmed')
})

test('removeReader() warns of a group that lags, even if no key is left to take', async () => {
  const { client } = await world.operator.addClient({ grants: [], keyring: world.keyring })
  await world.operator.enableGroups()
  await world.operator.submit({ type: 'setKeyRules', keyset }, { inGroups: false })
  const operator = await operatorWith({ clock: fastClock() })
  expect(await operator.removeReader(client)).toMatchObject({ rotated: [] })
  expect(warnings.map(({ code }) => code)).toContain('groups-unconfirmed')
})

test('an event that is repeated with other signatures gets its first answer', async () => {
  const { operator, testLog, identity } = world
  const event = await operator.build({ type: 'revokeClient', client: identity.client, reason: 'left' })
  const first = await operator.propose(signKeyEvent(event, [testLog.genesis.operator]))
  const other = { index: 1, secretKey: identity.secretKey }
  expect(await operator.propose(signKeyEvent(event, [other]))).toEqual(first)
})
