import { openElgamal } from '@cipherlog/crypto/seal'
import { verdicts } from '@cipherlog/format'
import { rulesVersionMax } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { amount, keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'

const half = 2n ** 31n

async function started(rulesVersion: number) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const operations = ['add', 'adjust']
  await driver.apply(keyEvent(cluster.event(cluster.addClient('carol', [{ namespaces: '*', operations }]))))
  const carol = new Writer(cluster, 'carol')
  await driver.apply(carol.open())
  const adjust = (by: bigint, changes = {}) =>
    carol.add('x', amount(cluster, by + half), undefined, { op: 'adjust', ...changes })
  const open = async () => {
    await driver.mark()
    const { cell } = driver.ledger.reads.cell('revenue', opaque('key x', 33))!
    const { count, bound, sum } = cell.slices[0]!
    const opened = { secretKey: cluster.elgamal.secretKey, ciphertext: sum, from: -2n * half, max: 2n * half }
    return { count, bound, value: await openElgamal(opened) }
  }
  const verdictsOf = (commands: Parameters<Writer['bundle']>[0], options = {}) =>
    driver.apply(carol.bundle(commands, options))
  return { cluster, carol, adjust, open, verdictsOf }
}

test('a sum takes negative amounts, and its slice counts them', async () => {
  const { cluster, carol, adjust, open, verdictsOf } = await started(rulesVersionMax)
  const all = [adjust(-20n), carol.add('x', amount(cluster, 3n)), adjust(5n), adjust(-half), adjust(half - 1n)]
  expect(await verdictsOf(all)).toEqual(all.map(() => verdicts.applied))
  expect(await open()).toEqual({ count: 5, bound: 4, value: -13n })
})

test('a failed atomic bundle leaves no part of an adjustment', async () => {
  const { cluster, carol, adjust, open, verdictsOf } = await started(rulesVersionMax)
  expect(await verdictsOf([carol.add('x', amount(cluster, 9n))])).toEqual([verdicts.applied])
  const failing = carol.add('y', undefined, undefined, { namespace: 'nowhere' })
  expect(await verdictsOf([adjust(-4n), failing], { atomic: true })).toEqual([verdicts.atomic, verdicts.grant])
  expect(await open()).toEqual({ count: 1, bound: 0, value: 9n })
})

test('older rules reject adjustments, and an adjustment cannot remove a vote from a tally', async () => {
  const older = await started(2)
  expect(await older.verdictsOf([older.adjust(1n)])).toEqual([verdicts.command])
  const newest = await started(rulesVersionMax)
  expect(await newest.verdictsOf([newest.adjust(1n, { namespace: 'votes' })])).toEqual([verdicts.command])
})
