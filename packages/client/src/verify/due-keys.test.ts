import { suites } from '@cipherlog/format'
import { expect, test } from 'vitest'
import type { KeyAge } from './key-ages.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

const day = 86_400_000

test('onKeyDue warns a writer each hour while a key is due, and again when the key has ended', async () => {
  const { operator, keyring, keyset, testLog, connect } = await testWorld(await testGenesis({ rulesVersion: 3 }))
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

test('an application that is operator and reader replaces its keys by itself', async () => {
  const { operator, keyring, keyset, testLog, connect } = await testWorld(await testGenesis({ rulesVersion: 3 }))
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
