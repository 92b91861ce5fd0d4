import { concatBytes, decode, emptyBytes, toHex } from '@cipherlog/core'
import { erasuresOf, storedValue, suites, verdicts, verifyLeaf, type ListedErasures } from '@cipherlog/format'
import { keyEvent, namespace } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { joinedLate, snapshotOf } from '../fixtures/groups.fixture.ts'
import { deleteExpired, type LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { erasureOf, keyIn, ledgerWithTenants } from '../fixtures/partitions.fixture.ts'
import { endOf, newReplicas } from '../fixtures/restored.fixture.ts'
import { ledgerWithRule } from '../fixtures/rules.fixture.ts'
import { transacting } from '../fixtures/transactions.fixture.ts'
import { eraseListed } from './erasures.ts'

const { applied, changed, command, locked } = verdicts
const [a, b, other] = [keyIn('acme', 'a'), keyIn('acme', 'b'), keyIn('zenith', 'a')]

function lastLeaf({ leaves }: LedgerDriver) {
  const { record: entry, signed } = leaves.at(-1)!
  const verified = verifyLeaf({ entry, signed }, 'proven')
  return { ...verified, leaf: leaves.length - 1, bundle: verified.bundle! }
}

async function keysOf(pairs: AsyncIterable<readonly [Uint8Array, Uint8Array]>): Promise<string[]> {
  const keys: string[] = []
  for await (const [key] of pairs) keys.push(toHex(key))
  return keys
}

async function expectValues({ ledger }: LedgerDriver, keys: Uint8Array[]): Promise<void> {
  const listed = await keysOf(ledger.reads.values('orders', { prefix: emptyBytes, after: emptyBytes }))
  expect(listed).toEqual(keys.map(toHex).sort())
  for (const key of [a, b, other]) expect(ledger.reads.value('orders', key) !== undefined).toBe(keys.includes(key))
}

test.each([
  ['orders', [0, 1]],
  ['events', [2]],
])('an erasure in %s covers only the earlier commands of its partition and namespace', async (name, erased) => {
  const { driver, put, append, erase, write } = await ledgerWithTenants()
  const unpartitioned = concatBytes(idOf('acme'), opaque('rest', 17))
  const before = [put(a), put(a, { condition: {} }), append('acme'), put(other), append('zenith'), put(unpartitioned)]
  await write(...before, erase(name, 'acme'), put(b), append('acme'))
  const last = lastLeaf(driver)
  expect(erasuresOf(last)).toEqual({
    names: [],
    subjects: [],
    partitions: [{ namespace: name, key: idOf('acme'), command: 6 }],
  })
  expect(driver.ledger.erasures.of(last.leaf, last.bundle)).toEqual(erased)
  expect(driver.ledger.erasures.among([last], last.leaf + 2)(last.leaf)).toEqual(erased)
  await expectValues(driver, [b, other, unpartitioned, ...(name === 'events' ? [a] : [])])
})

test.each([false, true])('conditions and snapshots lack erased values (records deleted: %s)', async (deletes) => {
  const { driver, put, erase, write } = await ledgerWithTenants()
  const position = { generation: 0, leaf: driver.ledger.treeSize, command: 0 }
  await write(put(a), put(b), put(other), erase('orders', 'acme'))
  await driver.mark()
  const snapshot = await snapshotOf(driver)
  if (deletes) expect(await deleteExpired(driver)).toBe(2)
  expect(await snapshotOf(driver)).toBe(snapshot)
  await expectValues(await joinedLate(driver), [other])
  expect(await write(put(a, { condition: { position } }), put(b, { condition: {} }))).toEqual([changed, applied])
  expect(await deleteExpired(driver)).toBe(deletes ? 0 : 1)
  await expectValues(driver, [b, other])
})

test('a snapshot does not see the erasures that come while it is read', async () => {
  const { driver, put, erase, write } = await ledgerWithTenants()
  const tenants = [...'abcdefgh']
  const keys = tenants.map((tenant) => keyIn(tenant, 'a'))
  await write(...keys.map((key) => put(key)), ...[...'bdex'].map((tenant) => erase('orders', tenant)), put(keys[3]!))
  await driver.mark()
  const { pairs } = driver.ledger.snapshot(driver.closed.at(-1)!)
  await write(...tenants.map((tenant) => erase('orders', tenant)))
  const stored = (await keysOf(pairs)).join()
  expect(tenants.filter((_, at) => stored.includes(toHex(keys[at]!))).join('')).toBe('acdfgh')
})

test.each([3, 4, 5])('no command under rules %i erases a partition, even after the rules are raised', async (rules) => {
  const { cluster, driver, put, erase, write } = await ledgerWithTenants(rules)
  // These rules ignore all arguments of an erasure if one of them does not fit.
  const ofName = [erase('orders', 'acme', {}), erase('orders', 'acme', { subject: idOf('acme'), tags: [idOf('tag')] })]
  const decided = await write(put(a), erase('orders', 'acme'), erase('events', 'acme'), ...ofName)
  expect(decided).toEqual([applied, command, command, applied, applied])
  const last = lastLeaf(driver)
  await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 7 })))
  const { erasures } = driver.ledger
  expect(erasuresOf(last).partitions).toEqual([])
  expect([erasures.of(last.leaf, last.bundle), erasures.among([last], last.leaf + 2)(last.leaf)]).toEqual([[], []])
  await expectValues(driver, [a])
  expect(await write(...ofName, erase('orders', 'acme'))).toEqual([command, command, applied])
  await expectValues(driver, [])
})

test('in an ordered namespace, a key of 16 bytes stays a name', async () => {
  const { cluster, driver, erase, write } = await ledgerWithTenants()
  await driver.apply(
    keyEvent(cluster.event({ ...namespace('sorted', 'kv', suites.hpkeXwing, 'records'), ordered: true })),
  )
  expect(await write(erase('sorted', 'acme'), erase('sorted', 'acme', {}))).toEqual([command, applied])
})

test('an update of a value under an earlier name key fails if the partition was erased under the current key', async () => {
  const { cluster, driver, put, erase, write } = await ledgerWithTenants()
  await write(put(a), erase('orders', 'zenith'), put(other))
  const check = concatBytes(Uint8Array.of(2), new Uint8Array(32))
  await driver.apply(keyEvent(cluster.event({ type: 'replaceNameKey', version: 2, check, shares: [] })))
  const update = (tenant: string) => put(keyIn(tenant, 'a', 2), { condition: { unwrittenUntil: driver.now + 1000 } })
  await write(put(keyIn('acme', 'b', 2)), erase('orders', 'acme'))
  expect(await write(update('acme'), update('zenith'))).toEqual([changed, applied])
  await expectValues(driver, [other, keyIn('zenith', 'a', 2)])
})

test('a value with a commitment is erased, but its name does not begin anew', async () => {
  const { cluster, driver, alice, put } = await ledgerWithRule()
  await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 7 })))
  const step = (from: string | undefined, to: string) => put('a', from, to, { head: { key: a } })
  await driver.apply(alice.bundle([step(undefined, 'one'), erasureOf(alice, 'stock', 'acme')]), () => [true])
  expect(await deleteExpired(driver)).toBe(0)
  expect(decode(storedValue, driver.ledger.reads.value('stock', a)!).removed).toBe(true)
  const next = alice.bundle([step(undefined, 'two'), step('one', 'two')])
  expect(await driver.apply(next, () => [true, true])).toEqual([changed, applied])
})

test('the erasure of a partition waits for prepared transactions, and blocks new ones meanwhile', async () => {
  const { alice, begin, decide, learn } = await transacting({ rulesVersion: 7 })
  const holder = begin()
  await alice.prepare([alice.writer.put('a', alice.envelope, { key: a })], holder)
  expect(await alice.write(erasureOf(alice.writer, 'orders', 'acme'))).toEqual([locked])
  expect(await alice.prepare([alice.check('b')])).toEqual([locked])
  await decide(holder, false)
  await learn()
  expect(await alice.write(erasureOf(alice.writer, 'orders', 'acme'))).toEqual([applied])
})

test('a restore that lists a partition erases it and raises the rules, and a listed name does not undo that', async () => {
  const { cluster, driver, put, write } = await ledgerWithTenants(5)
  await write(put(a), put(other))
  await driver.mark()
  const erasures: ListedErasures = {
    names: [['orders', idOf('acme')]],
    subjects: [],
    partitions: [['orders', idOf('acme')]],
  }
  const next = await driver.restored(cluster.groupStart(driver.ledger, endOf(driver), newReplicas, { erasures }))
  await next.reopen()
  expect(next.ledger.registry.rulesVersion).toBe(7)
  await expectValues(next, [other])
})

test('a log that begins with a listed partition keeps it erased while it still has older rules', async () => {
  const { driver, put, erase, write } = await ledgerWithTenants(5)
  await write(put(a), put(other))
  const listed: ListedErasures = { names: [], subjects: [], partitions: [['orders', idOf('acme')]] }
  await eraseListed(driver.state, listed, { generation: 1, range: { from: emptyBytes } }, driver.ledger.registry)
  const decided = await write(erase('orders', 'acme', {}), erase('orders', 'zenith', {}))
  await expectValues(driver, [other])
  expect(decided).toEqual([command, applied])
})

async function rescued(rulesVersion: number) {
  const { cluster, driver } = await ledgerWithTenants(rulesVersion)
  await driver.mark()
  const end = endOf(driver)
  const { treeSize: size } = end
  const logs = [{ origin: driver.ledger.origin, end, cosigned: size, held: size, partsFrom: size, checkpoints: [] }]
  const next = await driver.restored(
    cluster.groupStart(driver.ledger, end, newReplicas, { rescue: { rules: 6, logs } }),
  )
  return { cluster, next }
}

test('a rescue keeps rules 7', async () => {
  expect((await rescued(7)).next.batchRecord.rulesVersion).toBe(7)
})

test('a leader under rules 6 admits rules 7 only if all nodes know them', async () => {
  const { cluster, next } = await rescued(5)
  expect(next.batchRecord.rulesVersion).toBe(6)
  const event = keyEvent(cluster.event({ type: 'setRules', rulesVersion: 7 }, { seen: endOf(next) }))
  expect(next.ledger.plan(event, { logIndex: next.nextIndex, logTime: next.now })).toMatchObject({
    admission: { rulesVersion: 7 },
  })
  await next.apply(event)
  await next.mark()
  await next.reopen()
  expect(next.ledger.registry.rulesVersion).toBe(7)
})
