import { encode } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments } from '@cipherlog/format'
import { FixtureCluster, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { transacting } from '../fixtures/transactions.fixture.ts'
import { decisionsProposal } from '../transactions/decisions.ts'

const { applied, command, indexes, locked, prepared, repeated } = verdicts

async function started(rulesVersion = 5) {
  const cluster = await FixtureCluster.build({ rulesVersion, operations: ['put', 'envelope'] })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const { registry } = driver.ledger
  const change = async (definitions?: Uint8Array, replaces = registry.indexesOf('orders')?.eventNumber ?? 0) => {
    await driver.apply(keyEvent(cluster.event({ type: 'setIndexes', namespace: 'orders', replaces, definitions })))
    return registry.head.number
  }
  const put = (args?: CommandArguments, others = {}) =>
    alice.put('a', envelope.id, { args: args && encode(commandArguments, args), ...others })
  return { registry, alice, change, put, apply: (...all: ReturnType<typeof put>[]) => driver.apply(alice.bundle(all)) }
}

test('a write to a namespace with indexes must name their newest change', async () => {
  const { change, put, apply } = await started()
  const first = await change(idOf('first'))
  expect(await apply(put(), put({ indexes: first }))).toEqual([indexes, applied])
  const second = await change(idOf('second'))
  expect(await apply(put({ indexes: first }), put({ indexes: second }))).toEqual([indexes, applied])
  await change(undefined)
  expect(await apply(put({ indexes: second }), put())).toEqual([indexes, applied])
})

test('whoever may put a record may also put and delete entries, and lock both', async () => {
  const { registry, alice, change, put, apply } = await started()
  const may = (namespace: string, op: string) => registry.grantFor(alice.id, namespace, op, 0) !== undefined
  expect(may('orders', 'transact')).toBe(false)
  await change(idOf('first'))
  const companion = { namespace: 'orders.indexes' }
  expect(await apply(put(undefined, companion), put(undefined, { ...companion, op: 'delete' }))).toEqual([
    applied,
    applied,
  ])
  expect([may('orders', 'transact'), may('orders.indexes', 'transact')]).toEqual([true, true])
  expect([may('orders', 'delete'), may('orders.indexes', 'read'), may('orders.indexes', 'erase')]).toEqual([
    false,
    false,
    false,
  ])
})

test('a change of indexes is refused if another one came first', async () => {
  const { change } = await started()
  await change(idOf('first'))
  await expect(change(idOf('second'), 0)).rejects.toMatchObject({ code: 'ERR_REGISTRY_NAMESPACE' })
})

test('rules 4 know neither the key event nor the argument', async () => {
  const { change, put, apply } = await started(4)
  expect(await apply(put({ indexes: 1 }))).toEqual([command])
  await expect(change(idOf('first'))).rejects.toMatchObject({ code: 'ERR_REGISTRY_RULES' })
})

test('a prepared write locks its idempotency key, and its second leaf uses the key up', async () => {
  const { group, alice, begin, decide, decisions } = await transacting({ rulesVersion: 5 })
  const keyed = { idempotencyKey: { key: opaque('job', 32), content: opaque('content', 32) } }
  const other = {
    idempotencyKey: { ...keyed.idempotencyKey, key: opaque('other', 32) },
    unlessUsed: keyed.idempotencyKey.key,
  }
  const descriptor = begin()
  const part = alice.part([alice.put('a', keyed)], descriptor)
  expect(await group.apply(part)).toEqual([prepared])
  expect(await alice.write(alice.put('b', keyed), alice.put('c', other))).toEqual([locked, locked])
  await decide(descriptor)
  await group.commit(decisionsProposal(decisions()))
  expect(await group.apply(part)).toEqual([applied])
  expect(await alice.write(alice.put('b', keyed), alice.put('c', other))).toEqual([repeated, verdicts.unclaimed])
})
