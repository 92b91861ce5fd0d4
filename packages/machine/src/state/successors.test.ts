import { decode } from '@cipherlog/core'
import { commandArguments, verdicts } from '@cipherlog/format'
import { idempotencyKeyMs } from '@cipherlog/registry'
import { FixtureCluster, keyed, keyEvent } from '@cipherlog/testkit/paper-cluster'
import { idOf } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { wordOf } from '../fixtures/groups.fixture.ts'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { driveSuccessors, successorOf, writerOf } from '../fixtures/successors.fixture.ts'
import { refused, transacting } from '../fixtures/transactions.fixture.ts'
import { registryProposal } from '../plan/root-sync.ts'

const { applied, repeated, prepared, locked } = verdicts

async function started(rulesVersion: number) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  return { cluster, driver: await LedgerDriver.start(cluster) }
}

test('all clients of a line share their idempotency keys, and no other client does', async () => {
  const { cluster, driver } = await started(8)
  expect(await driveSuccessors(cluster, driver)).toEqual({
    before: [applied],
    bySuccessor: [repeated, applied],
    byPredecessor: [repeated, applied],
    byThird: [repeated, repeated, repeated, applied],
    byStranger: [applied, applied],
  })
  const { key } = decode(commandArguments, keyed('b')).idempotencyKey!
  const [first, third] = ['shop 1', 'shop 3'].map((name) => driver.ledger.reads.firstUse(idOf(name), 'orders', key))
  expect(first).toBeDefined()
  expect(third).toEqual(first)
})

test('a key from before the raise binds a successor until its eight days end', async () => {
  const { cluster, driver } = await started(7)
  await (
    await writerOf(cluster, driver, 'alice')
  )('a')
  const usedAt = driver.ledger.logTime
  await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 8 })))
  await driver.apply(keyEvent(cluster.event(successorOf(cluster, 'alice 2', 'alice'))))
  driver.now = usedAt + idempotencyKeyMs - 60_000
  const put = await writerOf(cluster, driver, 'alice 2')
  expect(await put('a')).toEqual([repeated])
  driver.now = usedAt + idempotencyKeyMs
  expect(await put('a')).toEqual([applied])
})

test.each([
  [7, 'alice', 'ERR_REGISTRY_UNDECODABLE'],
  [8, 'nobody', 'ERR_REGISTRY_UNKNOWN'],
  [8, 'alice 2', 'ERR_REGISTRY_UNKNOWN'],
])('rules %i refuse a successor of %s with %s, and change nothing', async (rulesVersion, replaces, code) => {
  const { cluster, driver } = await started(rulesVersion)
  const leaves = driver.leaves.length
  const outcome = await driver.commit(keyEvent(cluster.event(successorOf(cluster, 'alice 2', replaces))))
  expect(outcome).toMatchObject(refused(code))
  expect(driver.leaves).toHaveLength(leaves)
  expect(driver.ledger.registry.client(idOf('alice 2'))).toBeUndefined()
})

test("a successor's transaction locks an idempotency key against its predecessor, and then uses it up", async () => {
  const { cluster, root, group, alice, client, begin, request, learn } = await transacting({ rulesVersion: 8 })
  const event = cluster.event(successorOf(cluster, 'alice 2', 'alice'))
  await root.apply(keyEvent(event))
  await root.mark()
  await group.apply(registryProposal(wordOf(root, group.ledger.group), [event]))
  const successor = await client('alice 2')
  const [args, transaction] = [decode(commandArguments, keyed('a')), begin()]
  expect(await successor.prepare([successor.put('x', args)], transaction)).toEqual([prepared])
  expect(await alice.write(alice.put('y', args))).toEqual([locked])
  await root.apply(request(transaction, {}, 'alice 2'))
  await root.mark()
  await learn()
  await group.commit(group.ledger.locks.proposalOf(group.ledger.locks.all[0]!))
  expect(await alice.write(alice.put('y', args))).toEqual([repeated])
})
