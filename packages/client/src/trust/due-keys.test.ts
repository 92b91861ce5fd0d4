import { CipherlogError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { signRequest } from '@cipherlog/operator'
import { expect, test } from 'vitest'
import { Keyring } from '../keys/keyring.ts'
import { keyAges, type KeyAge } from './key-ages.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

const day = 86_400_000

test('onKeyDue warns a writer each hour while a key is due, and again when the key has ended', async () => {
  const { operator, keyring, keyset, testLog, connect } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const begun = testLog.clock.time
  const told: { readonly day: number; readonly key: KeyAge }[] = []
  const onKeyDue = (key: KeyAge) => void told.push({ day: Math.floor((testLog.clock.time - begun) / day), key })
  const log = await connect({ onKeyDue })
  const { keyset: unused } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [keyring] })
  for (const id of [unused, keyset]) await operator.setKeyRules(id, { rotateAfterMs: 90 * day, endAfterMs: 10 * day })
  const writeOn = async (days: number, minutes = 1) => {
    testLog.clock.time = begun + days * day + minutes * 60_000
    await log.log('audit').append('entry')
  }
  for (const days of [89, 90]) await writeOn(days)
  await expect.poll(() => told).toMatchObject([{ day: 90, key: { keyset, keyEpoch: 1, hasEnded: false } }])
  for (const minutes of [10, 30, 59]) await writeOn(90, minutes)
  await writeOn(91)
  await expect.poll(() => told.slice(1)).toMatchObject([{ day: 91, key: { hasEnded: false } }])
  await expect(writeOn(100)).rejects.toMatchObject({ code: 'ERR_REJECTED_EPOCH' })
  await expect.poll(() => told.slice(2)).toMatchObject([{ day: 100, key: { keyset, keyEpoch: 1, hasEnded: true } }])
})

/** A key that a signing request has activated on its third day, after other writes. */
async function signedRotation() {
  const world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const { operator, keyring, keyset, testLog, connect } = world
  await operator.setKeyRules(keyset, { rotateAfterMs: 30 * day, endAfterMs: day })
  const request = await operator.draft((drafting) => drafting.rotateKey({ keyset, readers: [keyring], graceMs: 0 }))
  const writer = await connect()
  for (let i = 0; i < 40; i++) await writer.log('audit').append(i)
  testLog.clock.time += 2 * day
  const signer = new Keyring([{ type: 'operator', cluster: testLog.trustPolicy.cluster, ...testLog.genesis.operator }])
  await operator.submitSigned([signRequest(request, signer)])
  for (let i = 0; i < 10; i++) await writer.log('audit').append(i)
  const { activatedAt, endsAt } = testLog.ledger.registry.keyset(keyset)!.current
  return { ...world, times: { dueAt: activatedAt! + 30 * day, endsAt } }
}

test.each([false, true])('a key of a signing request is due when the log says so (groups: %s)', async (hasGroups) => {
  const { operator, testLog, connect, times } = await signedRotation()
  if (hasGroups) await operator.enableGroups()
  testLog.clock.time = times.dueAt - 60_000
  expect(await keyAges(await connect())).toMatchObject([{ keyEpoch: 2, isDue: false, ...times }])
  testLog.clock.time = times.dueAt
  const told: KeyAge[] = []
  await connect({ onKeyDue: (key) => void told.push(key) })
  await expect.poll(() => told).toMatchObject([{ keyEpoch: 2, isDue: true, hasEnded: false, ...times }])
})

test('the time of a key is estimated only while no replica has the leaf of its activation', async () => {
  const { testLog, connect, times } = await signedRotation()
  const [log, { intercept }] = [await connect(), testLog]
  testLog.intercept = ({ method }, answer) =>
    method === 'receipt' ? Promise.reject(new CipherlogError('ERR_NOT_FOUND', 'No such leaf.')) : answer()
  expect((await keyAges(log))[0]!.dueAt).toBeGreaterThan(times.dueAt)
  testLog.intercept = intercept
  expect(await keyAges(log)).toMatchObject([times])
})

test('an application that is operator and reader replaces its keys by itself', async () => {
  const { operator, keyring, keyset, testLog, connect } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const log = await connect({
    onKeyDue: () => void operator.rotateDueKeys({ readers: [keyring], graceMs: 60_000 }),
  })
  await operator.setKeyRules(keyset, { rotateAfterEntries: 5 })
  for (let i = 0; i < 5; i++) await log.log('audit').append(i)
  testLog.clock.time += 61_000
  await log.log('audit').append('a minute later')
  await expect.poll(() => testLog.ledger.registry.activeEpoch(keyset)).toBe(2)
  await log.log('audit').append('under the new key')
})
