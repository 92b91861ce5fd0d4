import { committingValueBytesMin, verdicts } from '@cipherlog/format'
import { FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'

async function started(rulesVersion: number) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const first = alice.put('a', envelope.id)
  const committing = (bytes: number) =>
    alice.command({ ...first.head, valueFormat: 2 }, { ciphertext: opaque('value', bytes) })
  return { driver, alice, first, committing }
}

test('rules 5 apply values of both formats, but none that is too short for its key commitment', async () => {
  const { driver, alice, first, committing } = await started(5)
  const commands = [first, committing(committingValueBytesMin), committing(committingValueBytesMin - 1)]
  expect(await driver.apply(alice.bundle(commands))).toEqual([verdicts.applied, verdicts.applied, verdicts.command])
})

test('rules 4 refuse a value with a key commitment, as their released software does', async () => {
  const { driver, alice, committing } = await started(4)
  await expect(driver.apply(alice.bundle([committing(100)]))).rejects.toMatchObject({ code: 'ERR_DECODE_VALUE' })
})
