/** Verdicts that take hundreds of key events to reach. */
import { verdicts } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { freshElgamalKey, keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'

const shared = await FixtureCluster.build()

/** A log on which alice and bob have a session and an envelope each. */
async function started(cluster = shared) {
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  const bob = new Writer(cluster, 'bob')
  const envelopes = { alice: alice.envelope(), bob: bob.envelope() }
  await driver.apply(alice.open())
  await driver.apply(bob.open())
  await driver.apply(alice.bundle([envelopes.alice]))
  await driver.apply(bob.bundle([envelopes.bob]))
  return { cluster, driver, alice, bob, envelope: envelopes.alice.id, bobsEnvelope: envelopes.bob.id }
}

test('a sum of amounts accepts contributions under up to 256 key epochs', async () => {
  const { cluster, driver, alice } = await started(await FixtureCluster.build({ rulesVersion: 3 }))
  const verdictOf = async (keyEpoch: number) =>
    (await driver.apply(alice.bundle([alice.add('total', undefined, undefined, { keyEpoch })])))[0]
  for (let keyEpoch = 1; keyEpoch <= 257; keyEpoch++) {
    if (keyEpoch > 1) {
      const version = cluster.elgamalVersion('amounts', keyEpoch, freshElgamalKey())
      await driver.apply(keyEvent(cluster.event(cluster.addKeyVersion('amounts', keyEpoch, version))))
      await driver.apply(keyEvent(cluster.event(cluster.activate('amounts', keyEpoch, version))))
    }
    expect([keyEpoch, await verdictOf(keyEpoch)]).toEqual([keyEpoch, keyEpoch > 256 ? verdicts.limit : 0])
  }
  await driver.mark()
  expect(driver.ledger.reads.cell('revenue', opaque('key total', 33))!.cell.slices).toHaveLength(256)
})
