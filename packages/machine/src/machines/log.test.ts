import { encode, utf8 } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments } from '@cipherlog/format'
import { FixtureCluster, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { transacting } from '../fixtures/transactions.fixture.ts'

const { applied, command, prepared } = verdicts
const partition = opaque('partition', 16)
const tags = [opaque('tag', 16)]
const argsOf = (args: CommandArguments) => ({ args: encode(commandArguments, args) })

async function started(rulesVersion: number) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  return { cluster, driver, alice, id: envelope.id }
}

test.each([
  [4, command],
  [5, applied],
])('under rules %i, an append with a partition, tags or an atomic run gets the verdict %i', async (rules, verdict) => {
  const { driver, alice, id } = await started(rules)
  const changes = [{ key: partition }, argsOf({ tags }), { key: partition, ...argsOf({ tags, atomic: 2 }) }, {}]
  const decided = await driver.apply(alice.bundle(changes.map((each) => alice.append(id, each))))
  expect(decided).toEqual([verdict, verdict, verdict, applied])
})

test('rules 5 reject a stored key that is no partition id, and tags on a put', async () => {
  const { driver, alice, id } = await started(5)
  const appends = [15, 17, 33].map((bytes) => alice.append(id, { key: opaque('key', bytes) }))
  const commands = [...appends, alice.append(id, argsOf({ condition: {} })), alice.put('a', id, argsOf({ tags }))]
  expect(await driver.apply(alice.bundle(commands))).toEqual(commands.map(() => command))
})

test('the retention of an append in a partition counts from its write, also in the trail of a predecessor', async () => {
  const { cluster, driver, alice, id } = await started(5)
  await driver.apply(
    keyEvent(cluster.event({ type: 'setRetention', namespace: 'events', retention: { keepMs: 1000 } })),
  )
  const bundle = { generation: 7, heads: [alice.append(id, { key: partition }).head] }
  expect([999, 1000].map((ageMs) => driver.ledger.retention.outdated(3, bundle, ageMs))).toEqual([[], [0]])
})

test('prepared appends keep no command out, and only the readers of their partition wait for them', async () => {
  const { group, alice } = await transacting({ rulesVersion: 5 })
  const append = (key?: Uint8Array) => alice.writer.append(alice.envelope, { key })
  for (const key of [partition, partition, undefined]) {
    expect(await alice.prepare([append(key)])).toEqual([prepared])
  }
  expect(await alice.write(append(partition), append())).toEqual([applied, applied])
  const awaited = (prefix?: Uint8Array) => group.ledger.reads.locksIn({ namespace: 'events', prefix }, group.now).length
  expect([awaited(partition), awaited(utf8('another')), awaited()]).toEqual([2, 0, 3])
})

test('rules 4 prepare no append', async () => {
  const { alice } = await transacting()
  expect(await alice.prepare([alice.writer.append(alice.envelope)])).toEqual([command])
})
