import { encode, utf8 } from '@cipherlog/core'
import { cleared, commandArguments, suites, verdicts, wholePartition, type CommandHead } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { FixtureCluster, hourMs, keyEvent, minuteMs, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test, vi } from 'vitest'
import { groups, merge, opening, split } from '../fixtures/groups.fixture.ts'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { forAMinute, putsOf } from '../fixtures/omissions.fixture.ts'
import { transacting } from '../fixtures/transactions.fixture.ts'
import { stateKeys, statePrefixes } from '../state/state-keys.ts'

const { applied, omitted, changed, command, atomic } = verdicts
const both = cleared.subject | cleared.expiry

async function started(rulesVersion = 8) {
  const operations = ['envelope', 'put', 'delete', 'append', 'erase']
  const cluster = await FixtureCluster.build({ rulesVersion, operations })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const { envelopes, plain, ofAda } = putsOf(alice)
  const write = (...commands: Command[]) => driver.apply(alice.bundle(commands))
  await write(...envelopes)
  const erase = (parts: Pick<CommandHead, 'key' | 'args'>) =>
    alice.command({ namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing, ...parts }, {})
  return { cluster, driver, alice, envelopes, plain, ofAda, write, erase }
}

test('a put is rejected exactly if it neither has nor clears something that the live value has', async () => {
  const { plain, ofAda, write } = await started()
  const putWith = (name: string, has: number, clears?: number) =>
    (has & cleared.subject ? ofAda : plain)(
      name,
      (has & cleared.expiry) === 0 && clears === undefined
        ? undefined
        : { ...(has & cleared.expiry ? forAMinute : {}), clears },
    )
  for (const live of [0, 1, 2, 3])
    for (const has of [0, 1, 2, 3])
      for (const clears of [undefined, 1, 2, 3]) {
        const name = `${live} ${has} ${clears}`
        const expected = live & ~has & ~(clears ?? 0) ? omitted : applied
        // Both puts are in one bundle, so the second must see the first.
        expect(await write(putWith(name, live), putWith(name, has, clears)), name).toEqual([applied, expected])
      }
})

test('a condition that fails comes first, and an omission fails its whole run', async () => {
  const { driver, alice, plain, ofAda, write } = await started()
  await write(ofAda('a'))
  expect(await write(plain('a', { condition: {} }))).toEqual([changed])
  expect(await driver.apply(alice.bundle([plain('b'), plain('a')], { atomic: true }))).toEqual([atomic, omitted])
})

test('a value that is deleted, erased or expired demands nothing', async () => {
  const { driver, alice, envelopes, plain, ofAda, write, erase } = await started()
  const inPartition = Uint8Array.of(...idOf('acme'), ...opaque('name', 33))
  const ofAcme = (envelope: Uint8Array) => alice.put('', envelope, { key: inPartition })
  await write(ofAda('deleted'), ofAda('name'), ofAda('subject'), plain('expired', forAMinute), ofAcme(envelopes[1].id))
  expect(await write(plain('deleted'), plain('name'), plain('subject'), ofAcme(envelopes[0].id))).toEqual(
    Array(4).fill(omitted),
  )
  await write(
    alice.put('deleted', envelopes[0].id, { op: 'delete' }),
    erase({ key: opaque('key name', 33) }),
    erase({ key: idOf('acme'), args: encode(commandArguments, wholePartition(idOf('acme'))) }),
  )
  expect(await write(plain('deleted'), plain('name'), ofAcme(envelopes[0].id))).toEqual([applied, applied, applied])
  await write(erase({ args: encode(commandArguments, { subject: utf8('ada') }) }))
  await driver.mark()
  expect(await write(plain('subject'), plain('expired'))).toEqual([applied, omitted])
  await write(plain('expired', forAMinute))
  driver.now += minuteMs - 1
  expect(await write(plain('expired'))).toEqual([omitted])
  driver.now += 1
  expect(await write(plain('expired'))).toEqual([applied])
})

test.each([true, false])('the verdict is the same whether an expired record is still stored (%s)', async (isStored) => {
  const { driver, plain, ofAda, write } = await started()
  await write(ofAda('a', forAMinute))
  driver.now += 48 * hourMs
  if (!isStored) driver.state.delete(stateKeys.value('orders', opaque('key a', 33)))
  expect(await write(plain('a'))).toEqual([applied])
})

test('clears is only for a put to a kv', async () => {
  const { alice, envelopes, write } = await started()
  const args = encode(commandArguments, { clears: both })
  const [{ id }] = envelopes
  expect(await write(alice.put('a', id, { op: 'delete', args }), alice.append(id, { args }))).toEqual([
    command,
    command,
  ])
})

test('rules 7 take clears for unknown arguments and a declaration for undecodable, and the raise protects old values', async () => {
  const { cluster, driver, alice, envelopes, plain, ofAda, write } = await started(7)
  const unknown = alice.put('a', envelopes[0].id, { args: Uint8Array.of(0xa1, 0x0f, 0x01) })
  expect(await write(plain('a', { clears: both }), unknown)).toEqual([command, command])
  expect(await write(ofAda('a'), plain('a'), ofAda('a'))).toEqual([applied, applied, applied])
  const declare = { type: 'declare', namespace: 'orders', subjects: true, partitions: false, expiry: false } as const
  expect(await driver.commit(keyEvent(cluster.event(declare, { keep: false })))).toMatchObject({
    error: { code: 'ERR_REGISTRY_UNDECODABLE' },
  })
  await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 8 })))
  expect(await write(plain('a'))).toEqual([omitted])
})

test('a declaration changes no verdict, outlasts a restart, and is only for a kv or a log', async () => {
  const { cluster, driver, plain, write } = await started()
  const flags = { subjects: true, partitions: true, expiry: true }
  await driver.apply(keyEvent(cluster.event({ type: 'declare', namespace: 'orders', ...flags })))
  expect(await write(plain('a'))).toEqual([applied])
  await driver.mark()
  await driver.reopen()
  expect(driver.ledger.registry.declarationOf('orders')).toEqual(flags)
  for (const [namespace, code] of [
    ['revenue', 'ERR_REGISTRY_NAMESPACE'],
    ['nothing', 'ERR_REGISTRY_UNKNOWN'],
  ] as const) {
    const event = keyEvent(cluster.event({ type: 'declare', namespace, ...flags }, { keep: false }))
    expect(await driver.commit(event)).toMatchObject({ error: { code } })
  }
})

test('the prepare of a transaction is rejected for an omission, and its second leaf never is', async () => {
  const { group, alice, begin, decide, learn } = await transacting({ rulesVersion: 8 })
  await alice.write(alice.put('a', forAMinute))
  expect(await alice.prepare([alice.put('a')])).toEqual([omitted])
  const descriptor = begin()
  const part = alice.part([alice.put('a', { clears: cleared.expiry }), alice.put('a')], descriptor)
  expect(await group.apply(part)).toEqual([verdicts.prepared, verdicts.prepared])
  await decide(descriptor)
  await learn()
  expect(await group.apply(part)).toEqual([applied, applied])
})

test('a put reads no value until one of its namespace has had a subject or an expiry', async () => {
  const { driver, plain, ofAda, write } = await started()
  const get = vi.spyOn(driver.state, 'get')
  const readsOfTwoPuts = async () => {
    get.mockClear()
    expect(await write(plain('a'), plain('b'))).toEqual([applied, applied])
    const kinds = get.mock.calls.map(([key]) => key[0])
    return [statePrefixes.values, statePrefixes.valueMarks].map(
      ([kind]) => kinds.filter((each) => each === kind).length,
    )
  }
  expect(await readsOfTwoPuts()).toEqual([0, 1])
  expect(await readsOfTwoPuts()).toEqual([0, 0])
  await write(ofAda('c'))
  expect(await readsOfTwoPuts()).toEqual([2, 0])
  await driver.mark()
  await driver.reopen()
  expect(await write(plain('c'))).toEqual([omitted])
})

test('a value is protected although the first one with a subject was rolled back', async () => {
  const { driver, alice, plain, ofAda, write } = await started()
  expect(await driver.apply(alice.bundle([ofAda('a'), plain('a')], { atomic: true }))).toEqual([atomic, omitted])
  await write(ofAda('b'))
  await driver.mark()
  await driver.reopen()
  expect(await write(plain('a'), plain('b'))).toEqual([applied, omitted])
})

test('the first value with an expiry is protected if a transaction has written it', async () => {
  const { group, alice, begin, decide, learn } = await transacting({ rulesVersion: 8 })
  const descriptor = begin()
  const part = alice.part([alice.put('a', forAMinute)], descriptor)
  await group.apply(part)
  await decide(descriptor)
  await learn()
  expect(await group.apply(part)).toEqual([applied])
  expect(await alice.write(alice.put('a'))).toEqual([omitted])
})

test('a value of the right-hand group is still protected after a merge', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 8 })
  const root = await LedgerDriver.start(cluster)
  await root.apply(keyEvent(cluster.event(groups)))
  await root.mark()
  const halves = await split(root, await root.successor(), 1, routingKeyOf('orders', undefined))
  const put = async (driver: LedgerDriver, args?: typeof forAMinute) => {
    const writer = new Writer(cluster, 'alice', driver.ledger)
    await driver.apply(opening(writer, driver, 1 + driver.ledger.generation))
    const { envelopes, plain } = putsOf(writer)
    return (await driver.apply(writer.bundle([envelopes[0], plain('a', args)]))).at(-1)
  }
  expect(await put(halves[1], forAMinute)).toBe(applied)
  for (const half of halves) await half.mark()
  expect(await put(await merge(root, ...halves))).toBe(omitted)
})
