import { equalBytes } from '@cipherlog/core'
import { suites, verdicts, type KeyOperation } from '@cipherlog/format'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { firstGroup, joinedLate, merge, opening, split, wordOf } from '../fixtures/groups.fixture.ts'
import { copyOf, firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'
import { registryProposal } from '../plan/root-sync.ts'

const { applied, epoch, grant } = verdicts
const keyset = idOf('records')
/** Bytes of the ciphertext that a fixture writer puts. */
const valueBytes = 80
type Rules = Omit<Extract<KeyOperation, { type: 'setKeyRules' }>, 'type' | 'keyset'>
const rulesOf = (rules: Rules): KeyOperation => ({ type: 'setKeyRules', keyset, ...rules })

async function started(rulesVersion = 3) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const put = () => alice.put('a', envelope.id)
  const write = (count: number) => driver.apply(alice.bundle(Array.from({ length: count }, put)))
  const change = (operation: KeyOperation) => driver.apply(keyEvent(cluster.event(operation)))
  return { cluster, driver, alice, envelope, put, write, change }
}

/** What a log has counted for the keyset of the writers above. */
const useIn = ({ ledger }: Pick<LedgerDriver, 'ledger'>) => {
  const { entries, bytes, hasEnded } = ledger.usedVersions.find((use) => equalBytes(use.keyset, keyset))!
  return { entries, bytes, hasEnded }
}
const used = (entries: number, hasEnded = false) => ({ entries, bytes: entries * valueBytes, hasEnded })

test('each applied command with a ciphertext is counted under the key version in use', async () => {
  const { cluster, driver, alice, envelope, put, change } = await started()
  expect(useIn(driver)).toEqual(used(0))
  const refused = alice.command(
    { namespace: 'nowhere', op: 'append', keyset, suite: suites.hpkeXwing, envelope: envelope.id },
    { ciphertext: opaque('value', valueBytes) },
  )
  const bundle = alice.bundle([put(), refused, alice.envelope({ subject: 'ada' }), put()])
  expect(await driver.apply(bundle)).toEqual([applied, grant, applied, applied])
  expect(useIn(driver), 'before the batch ends').toEqual(used(2))
  const next = cluster.xwingVersion('records', 2)
  await change(cluster.addKeyVersion('records', 2, next))
  expect(useIn(driver)).toEqual(used(2))
  await change(cluster.activate('records', 2, next))
  expect(useIn(driver)).toEqual(used(0))
})

test('a version ends at its usage limit, also for auditors and for replicas that restart or join late', async () => {
  const { driver, write, change } = await started()
  await write(1)
  await change(rulesOf({ rotateAfterEntries: 3, endAfterEntries: 2 }))
  expect(await write(2)).toEqual([applied, applied])
  await driver.mark()
  expect(useIn(driver)).toEqual(used(3))
  const persisted = await copyOf(driver.state)
  expect(await write(1)).toEqual([applied])
  await driver.reopen(persisted)
  expect(useIn(driver)).toEqual(used(4))
  // The check is made once for a bundle.
  expect(await write(2)).toEqual([applied, applied])
  expect(await write(1)).toEqual([epoch])
  await driver.mark()
  const late = await joinedLate(driver)
  await driver.reopen()
  for (const each of [driver, late]) expect(useIn(each)).toEqual(used(6, true))
  expect(await write(1)).toEqual([epoch])
  await change(rulesOf({}))
  expect(await write(1), 'without rules').toEqual([applied])
  await driver.mark()
  expect(
    firstDifference(
      await replayLeaves(driver.leaves),
      driver.leaves.map(({ record }) => record),
    ),
  ).toBeUndefined()
})

test('auditors count the commands that they cannot verify, and a restored log keeps counting', async () => {
  const { cluster, driver, alice, put, write } = await started()
  await write(1)
  // The contents were erased since, so that the verdicts cannot be checked again.
  const bundle = alice.bundle([put(), put(), put()])
  await driver.apply({ ...bundle, verdictsOnTrust: [applied, grant, applied] })
  expect(useIn(driver)).toEqual(used(3))
  const { size: treeSize, rootHash } = (await driver.mark())!
  const start = cluster.groupStart(driver.ledger, { treeSize, rootHash }, ['n1', 'n2', 'n3'], { generation: 1 })
  expect(useIn(await driver.restored(start))).toEqual(used(3))
})

test('a stopped replica with a closed state still reports its counts', async () => {
  const { driver, write } = await started()
  await write(2)
  await driver.mark()
  await driver.reopen()
  driver.state.get = () => {
    throw new Error('the state is closed')
  }
  expect(useIn(driver)).toEqual(used(2))
})

test('a version ends at its byte limit, and the next version starts at zero', async () => {
  const { cluster, driver, alice, write, change } = await started()
  await change(rulesOf({ rotateAfterBytes: valueBytes, endAfterBytes: 1 }))
  expect([await write(1), await write(1), await write(1)]).toEqual([[applied], [applied], [epoch]])
  const next = cluster.xwingVersion('records', 2)
  await change(cluster.addKeyVersion('records', 2, next))
  // Grace revives no version that has ended.
  await change(cluster.activate('records', 2, next, 60_000))
  expect(await write(1)).toEqual([epoch])
  const envelope = alice.envelope({ keyEpoch: 2 })
  expect(await driver.apply(alice.bundle([envelope, alice.put('a', envelope.id, { keyEpoch: 2 })]))).toEqual([0, 0])
  expect(useIn(driver)).toEqual(used(1))
})

test('key rules that are set late count the remaining allowance from the moment they are set', async () => {
  const { driver, write, change } = await started()
  await write(9)
  await change(rulesOf({ rotateAfterEntries: 3, endAfterEntries: 2 }))
  expect(useIn(driver)).toEqual(used(9))
  expect([await write(1), await write(1), await write(1)]).toEqual([[applied], [applied], [epoch]])
  await change(rulesOf({ rotateAfterEntries: 4, endAfterEntries: 1 }))
  expect([await write(1), await write(1)], 'other rules').toEqual([[applied], [epoch]])
})

test('older rules do not count the use of key versions', async () => {
  const { driver, write } = await started(2)
  await write(3)
  await driver.mark()
  expect(useIn(driver)).toEqual(used(0))
})

test('groups of a cluster have counted each command once, however they are split and merged', async () => {
  const { cluster, root, group, envelope } = await firstGroup()
  const before = useIn(group).entries
  expect([before, root.ledger.usedVersions]).toEqual([2, []])
  const [left, right] = await split(root, group, 1, routingKeyOf('orders', Uint8Array.of(0x80)))
  expect([useIn(left), useIn(right)]).toEqual([used(before), used(0)])
  const writers = [left, right].map((half) => new Writer(cluster, 'alice', half.ledger))
  const write = async (i: number, count: number) => {
    const half = [left, right][i]!
    const names = Array.from({ length: 99 }, (_, n) => `${n}`).filter((name) =>
      rangeContains(half.ledger.range!, routingKeyOf('orders', opaque(`key ${name}`, 33))),
    )
    return half.apply(writers[i]!.bundle(names.slice(0, count).map((name) => writers[i]!.put(name, envelope))))
  }
  for (const [i, half] of [left, right].entries()) await half.apply(opening(writers[i]!, half))
  await write(0, 3)
  await write(1, 4)
  expect([useIn(left).entries, useIn(right).entries]).toEqual([before + 3, 4])
  // Both had written before the rules came, and one has since.
  const event = cluster.event(rulesOf({ rotateAfterEntries: 1, endAfterEntries: 5 }))
  await root.apply(keyEvent(event))
  await root.mark()
  for (const half of [left, right]) {
    half.now = root.now
    await half.apply(registryProposal(wordOf(root), [event]))
  }
  await write(1, 4)
  const merged = await merge(root, left, right)
  expect(useIn(merged)).toEqual(used(before + 11))
  const alice = new Writer(cluster, 'alice', merged.ledger)
  await merged.apply(opening(alice, merged))
  const put = () => merged.apply(alice.bundle([alice.put('1', envelope)]))
  expect([await put(), await put()], 'one of five is left').toEqual([[applied], [epoch]])
})
