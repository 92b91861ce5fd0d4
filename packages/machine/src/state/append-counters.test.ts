import { decode, encode } from '@cipherlog/core'
import { commandArguments, leafRecord, suites, verdicts } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { FixtureCluster, keyed, keyEvent, namespace, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { groups, joinedLate, merge, opening, snapshotOf, split } from '../fixtures/groups.fixture.ts'
import { firstDifference, LedgerDriver, ledgerOptions, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'
import { commandsIn } from '../fixtures/permanent-logs.fixture.ts'
import { endOf, newReplicas } from '../fixtures/restored.fixture.ts'
import { operations, transacting } from '../fixtures/transactions.fixture.ts'
import { Ledger } from '../ledger.ts'
import { createMemoryState, pairs } from './state.ts'
import { statePrefixes } from './state-keys.ts'

const { applied, atomic, command, grant, prepared, repeated } = verdicts

const lastRecord = ({ leaves }: LedgerDriver) =>
  decode(leafRecord, leaves.findLast(({ verdicts }) => verdicts.length > 0)!.record)

async function writerIn(cluster: FixtureCluster, driver: LedgerDriver, name = 'alice') {
  const writer = new Writer(cluster, name, driver.ledger)
  await driver.apply(opening(writer, driver, 1 + driver.ledger.generation))
  const commands = commandsIn(writer, 'events')
  /** @returns the verdicts and the numbers of the leaf. */
  const write = async (...all: Command[]) => ({
    verdicts: await driver.apply(writer.bundle(all)),
    numbers: lastRecord(driver).numbers,
  })
  return { ...commands, writer, write, numbers: async (...all: Command[]) => (await write(...all)).numbers }
}

async function started(rulesVersion = 8, granted = operations) {
  const cluster = await FixtureCluster.build({ rulesVersion, operations: granted })
  const driver = await LedgerDriver.start(cluster)
  const alice = await writerIn(cluster, driver)
  await alice.write(alice.envelope)
  return { cluster, driver, ...alice }
}

test('each partition has its own numbers from 1, and so have the appends without a partition', async () => {
  const { driver, append, count, numbers, writer, envelope } = await started()
  expect(await numbers(writer.put('a', envelope.id))).toBeUndefined()
  expect(await numbers(count('a'), count())).toEqual([0, 0])
  expect(await pairs(driver.state, statePrefixes.appendCounters)).toEqual([])
  const mixed = [append('a'), append(), writer.put('a', envelope.id), append('b'), count('a'), append('a'), count('a')]
  expect(await numbers(...mixed)).toEqual([1, 1, 0, 1, 1, 2, 2])
  await driver.mark()
  await driver.reopen()
  expect(await numbers(append('b'), append(), append('a'), count('c'))).toEqual([2, 2, 3, 0])
})

test('rejected and repeated appends get no number, nor do those of a failed run', async () => {
  const { append, count, write } = await started()
  const once = { args: keyed('once') }
  const run = append('a', { args: encode(commandArguments, { atomic: 3 }) })
  const broken = append('a', { envelope: opaque('no envelope', 32) })
  expect(await write(append('a', once), append('a', once), run, count('a'), broken, append('a'))).toEqual({
    verdicts: [applied, repeated, atomic, atomic, verdicts.envelope, applied],
    numbers: [1, 0, 0, 0, 0, 2],
  })
  expect(await write(broken)).toEqual({ verdicts: [verdicts.envelope], numbers: undefined })
})

test('a counter outlasts the erasure of its partition', async () => {
  const { append, count, erase, numbers } = await started()
  expect(await numbers(append('a'), erase('a'), count('a'), append('a'))).toEqual([1, 0, 1, 2])
})

test('only a log that is created after the raise has the number 1', async () => {
  const { cluster, driver, append, count, write } = await started(7)
  expect(await write(append('a'), count('a'))).toEqual({ verdicts: [applied, grant], numbers: undefined })
  expect(await pairs(driver.state, statePrefixes.appendCounters)).toEqual([])
  await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 8 })))
  await driver.apply(keyEvent(cluster.event(namespace('later', 'log', suites.hpkeXwing, 'records'))))
  await driver.mark()
  await driver.reopen()
  const later = { namespace: 'later' }
  const { numbers } = await write(count('a'), append('a'), append('b'), count('a', later), append('a', later))
  expect(numbers).toEqual([1, 2, 2, 0, 1])
})

test('rules 7 reject a count as an unknown operation, even with a grant of that name', async () => {
  const { count, write } = await started(7, [...operations, 'count'])
  expect(await write(count('a'), count())).toEqual({ verdicts: [command, command], numbers: undefined })
})

test.each([
  [['read'], applied],
  [['append'], applied],
  [['count', 'erase', 'put'], grant],
])('a count with the grants %j gets the verdict %i', async (granted, verdict) => {
  const { count, write } = await started(8, granted)
  expect((await write(count('a'))).verdicts).toEqual([verdict])
})

test('a count has a partition id or no key, and nothing else, and needs no active key version', async () => {
  const { cluster, driver, count, append, write, envelope } = await started()
  const wrong = [{ key: opaque('key', 17) }, { args: keyed('once') }, { envelope: envelope.id }]
  const withBody = append('a', { op: 'count' })
  const { verdicts: decided } = await write(...wrong.map((each) => count('a', each)), withBody)
  expect(decided).toEqual([command, command, command, command])
  expect((await write(count('a', { namespace: 'orders' }))).verdicts).toEqual([grant])
  await driver.apply(
    keyEvent(cluster.event({ type: 'compromiseKeyVersion', keyset: idOf('records'), keyEpoch: 1, reason: '' })),
  )
  expect((await write(count('a'), count('a', { keyEpoch: 2 }))).verdicts).toEqual([applied, verdicts.epoch])
})

test('a transaction is numbered in its second leaf, and a count neither waits for it nor is part of one', async () => {
  const { group, alice, begin, decide, learn } = await transacting({ rulesVersion: 8 })
  const { envelope, append, count } = commandsIn(alice.writer, 'events')
  await alice.write(envelope)
  const [committed, aborted] = [begin(), begin()]
  const part = alice.part([append('a'), append('a')], committed)
  expect(await group.apply(part)).toEqual([prepared, prepared])
  expect(lastRecord(group).numbers).toBeUndefined()
  expect(await alice.prepare([append('a')], aborted)).toEqual([prepared])
  expect(await alice.prepare([count('a')])).toEqual([command])
  expect(await alice.write(append('a'), count('a'))).toEqual([applied, applied])
  expect(lastRecord(group).numbers).toEqual([1, 1])
  await decide(committed)
  await decide(aborted, false)
  await learn()
  await group.apply(part)
  expect(lastRecord(group).numbers).toEqual([2, 3])
  await alice.write(count('a'))
  expect(lastRecord(group).numbers).toEqual([3])
})

test('counters move with their partitions through a hand-over, a split and a merge', async () => {
  const { cluster, driver: root, ...first } = await started()
  const [low, high] = ['a', 'b'].sort((a, b) => Buffer.compare(idOf(a), idOf(b))) as [string, string]
  await first.write(first.append(low), first.append(high), first.append(high), first.append())
  await root.apply(keyEvent(cluster.event(groups)))
  await root.mark()
  const group = await root.successor()
  expect(await snapshotOf(root)).not.toMatch(/^6f/m)
  expect((await group.ledger.splitPoint())?.at).toEqual(routingKeyOf('events', idOf(low)))

  const halves = await split(root, group, 1, routingKeyOf('events', idOf(high)))
  const [lower, upper] = [await writerIn(cluster, halves[0]), await writerIn(cluster, halves[1])]
  expect(await lower.numbers(lower.append(low), lower.append())).toEqual([2, 2])
  expect(await upper.numbers(upper.append(high))).toEqual([3])
  for (const half of halves) await half.mark()
  const counters = await Promise.all(halves.map(async (half) => (await snapshotOf(half)).match(/^6f/gm)?.length))
  expect(counters).toEqual([2, 1])
  // The left half still has the outdated counter of the right one.
  const merged = await merge(root, ...halves)
  const both = await writerIn(cluster, merged)
  expect(await both.numbers(both.append(low), both.append(high), both.append())).toEqual([3, 4, 3])
})

test('a snapshot and a restore have the counters of their batch record', async () => {
  const { cluster, driver, append, write } = await started()
  await write(append('a'), append('a'))
  await driver.mark()
  expect(await snapshotOf(await joinedLate(driver))).toBe(await snapshotOf(driver))
  const restored = await driver.restored(cluster.groupStart(driver.ledger, endOf(driver), newReplicas))
  expect((await write(append('a'))).numbers).toEqual([3])
  const again = await writerIn(cluster, restored)
  expect(await again.numbers(again.append('a'))).toEqual([3])
})

test('a replay gives the same numbers with bodies, and without them from the recorded verdicts', async () => {
  const { driver, append, count, write } = await started()
  await write(append('a'), append('a', { keyEpoch: 9 }), append(), count('a'))
  await write(append('a'))
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()

  const { ledger } = await Ledger.create(createMemoryState(), driver.leaves[0]!.signed, ledgerOptions)
  for (const [i, { proposal, logTime }] of driver.entries.entries()) {
    const stamp = { logIndex: i + 1, logTime }
    if (proposal === undefined) await ledger.close(stamp)
    else {
      const { verdicts: verdictsOnTrust, record } = driver.leaves[ledger.treeSize]!
      const plan = ledger.plan({ ...proposal, body: new Uint8Array(0), verdictsOnTrust }, stamp)
      expect(plan.outcome === 'accepted' && ledger.apply(proposal.kind, plan, [], stamp).record).toEqual(record)
    }
  }
})
