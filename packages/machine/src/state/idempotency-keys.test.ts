import { suites, verdicts } from '@cipherlog/format'
import { idempotencyKeyMs } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import { amount, keyed, keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import {
  contentsOf,
  deleteExpired,
  firstDifference,
  LedgerDriver,
  replayLeaves,
} from '../fixtures/ledger-driver.fixture.ts'

const { applied, repeated, atomic, command: notTaken } = verdicts
const dayMs = 86_400_000

async function started(rulesVersion = 3) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const put = (name: string, key: string, value = 'one') =>
    alice.put(name, envelope.id, { args: keyed(key) }, opaque(`value ${value}`, 80))
  const append = (key?: string) => alice.append(envelope.id, key === undefined ? {} : { args: keyed(key) })
  return { cluster, driver, alice, envelope, put, append }
}

/** Records that the state keeps of idempotency keys. */
async function recordsOf(driver: LedgerDriver): Promise<number> {
  let records = 0
  for await (const _ of driver.state.iterate(Uint8Array.of('i'.charCodeAt(0)))) records++
  return records
}

describe('an idempotency key', () => {
  test('applies one command, and rejects any later command with the same key without changing anything', async () => {
    const { driver, alice, put } = await started()
    expect(await driver.apply(alice.bundle([put('invoice-1', 'import 7')]))).toEqual([applied])
    const [key, before] = [opaque('key invoice-1', 33), await contentsOf(driver.state)]
    const value = driver.ledger.reads.value('orders', key)
    expect(await driver.apply(alice.bundle([put('invoice-1', 'import 7', 'two')]))).toEqual([repeated])
    expect(await driver.apply(alice.bundle([put('invoice-2', 'import 7')]))).toEqual([repeated])
    expect(driver.ledger.reads.value('orders', key)).toEqual(value)
    expect(driver.ledger.reads.value('orders', opaque('key invoice-2', 33))).toBeUndefined()
    const changed = (await contentsOf(driver.state)).split('\n').filter((line) => !before.includes(line))
    // The session, and the client's use of its quotas.
    expect(changed.map((line) => String.fromCharCode(Number.parseInt(line.slice(0, 2), 16)))).toEqual(['q', 's'])
  })

  test('also works for sums, and equal commands without a key are both applied', async () => {
    const { cluster, driver, alice, append } = await started()
    const add = (key?: string) =>
      alice.add('total', amount(cluster, 5n), opaque('proof', 128), key === undefined ? {} : { args: keyed(key) })
    expect(await driver.apply(alice.bundle([add('evt'), add('evt'), add(), add()]))).toEqual([0, repeated, 0, 0])
    await driver.mark()
    expect(driver.ledger.reads.cell('revenue', opaque('key total', 33))!.cell.slices[0]!.count).toBe(3)
    expect(await driver.apply(alice.bundle([append(), append(), append('evt'), append('evt')]))).toEqual([
      applied,
      applied,
      applied,
      repeated,
    ])
  })

  test('belongs to one client in one namespace, so no client can use up the keys of another', async () => {
    const { cluster, driver, alice, put, append } = await started()
    const bob = new Writer(cluster, 'bob')
    await driver.apply(bob.open())
    const own = bob.envelope()
    const theirs = bob.put('a', own.id, { args: keyed('k') })
    expect(await driver.apply(bob.bundle([own, theirs]))).toEqual([applied, applied])
    expect(await driver.apply(alice.bundle([put('a', 'k'), append('k'), put('b', 'k')]))).toEqual([0, 0, repeated])
  })

  test('is not used up by a command that was rejected, nor by an atomic bundle that failed', async () => {
    const { driver, alice, put, append } = await started()
    const withoutEnvelope = alice.put('a', opaque('none', 32), { args: keyed('k') })
    expect(await driver.apply(alice.bundle([withoutEnvelope]))).toEqual([verdicts.envelope])
    expect(await driver.apply(alice.bundle([put('a', 'k'), withoutEnvelope], { atomic: true }))).toEqual([
      atomic,
      // The command before it holds the key until the end of the bundle.
      repeated,
    ])
    expect(await driver.apply(alice.bundle([append('x'), append('x')], { atomic: true }))).toEqual([atomic, repeated])
    expect(await driver.apply(alice.bundle([put('a', 'k'), append('x')], { atomic: true }))).toEqual([0, 0])
    expect(await driver.apply(alice.bundle([put('a', 'k'), append('y')], { atomic: true }))).toEqual([repeated, atomic])
    expect(await driver.apply(alice.bundle([append('y')]))).toEqual([applied])
  })

  test('is found with the position of its first command, after a restart and after a restore too', async () => {
    const { cluster, driver, alice, put, append } = await started()
    const leaf = driver.ledger.treeSize
    await driver.apply(alice.bundle([append(), put('a', 'k')]))
    const use = { leaf, command: 1, logTime: driver.now }
    const key = opaque('idempotency key k', 32)
    expect(driver.ledger.reads.firstUse(alice.id, 'orders', key)).toEqual(use)
    expect(driver.ledger.reads.firstUse(alice.id, 'events', key)).toBeUndefined()
    expect(driver.ledger.reads.firstUse(idOf('bob'), 'orders', key)).toBeUndefined()
    const closed = (await driver.mark())!
    await driver.reopen()
    expect(driver.ledger.reads.firstUse(alice.id, 'orders', key)).toEqual(use)
    const end = { treeSize: closed.size, rootHash: closed.rootHash }
    const next = await driver.restored(cluster.groupStart(driver.ledger, end, ['n1', 'n2', 'n3'], { generation: 1 }))
    expect(next.ledger.reads.firstUse(alice.id, 'orders', key)).toEqual(use)
    const { size, rootHash } = next.closed[0]!
    await next.apply(alice.open({ generation: 1, seen: { treeSize: size, rootHash } }))
    const commands = [put('a', 'k'), append('k')]
    expect(await next.apply(alice.bundle(commands, { generation: 1 }))).toEqual([repeated, applied])
    expect(next.ledger.reads.firstUse(alice.id, 'events', key)).toMatchObject({ generation: 1, command: 1 })
  })

  test('is valid for exactly eight days of log time, however late it is deleted', async () => {
    const { driver, alice, put } = await started()
    expect(idempotencyKeyMs).toBe(8 * dayMs)
    await driver.apply(alice.bundle([put('a', 'k')]))
    driver.now += idempotencyKeyMs - 1
    expect(await driver.apply(alice.bundle([put('a', 'k')]))).toEqual([repeated])
    driver.now += 1
    expect(await driver.apply(alice.bundle([put('a', 'k')]))).toEqual([applied])
    expect(await driver.apply(alice.bundle([put('a', 'k')]))).toEqual([repeated])
  })

  test('can be deleted from the state only after it has expired', async () => {
    const { driver, alice, put, append } = await started()
    for (let i = 0; i < 9; i++) await driver.apply(alice.bundle([put('a', `k${i}`), append(`k${i}`)]))
    driver.now += idempotencyKeyMs - 1
    await driver.apply(alice.bundle([append('young')]))
    expect([await deleteExpired(driver), await recordsOf(driver)]).toEqual([0, 19])
    driver.now += 1
    await driver.apply(alice.bundle([append()]))
    expect([await deleteExpired(driver), await recordsOf(driver)]).toEqual([18, 1])
    expect(await driver.apply(alice.bundle([append('young'), put('a', 'k1')]))).toEqual([repeated, applied])
  })

  test('has no effect under older rules, on envelopes, or if it is malformed', async () => {
    for (const rules of [1, 2]) {
      const { driver, alice, put, append } = await started(rules)
      expect(await driver.apply(alice.bundle([put('a', 'k'), append('k'), append()]))).toEqual([notTaken, notTaken, 0])
      expect(await recordsOf(driver)).toBe(0)
    }
    const { driver, alice, envelope } = await started()
    const wrong = [opaque('anything', 40), keyed('k').slice(0, -1), new Uint8Array([0xa0])]
    const commands = wrong.map((args) => alice.append(envelope.id, { args }))
    expect(await driver.apply(alice.bundle(commands))).toEqual([notTaken, notTaken, notTaken])
    const head = { namespace: 'orders', op: 'envelope', keyset: idOf('records'), suite: suites.hpkeXwing }
    const command = alice.command({ ...head, args: keyed('k') }, { wraps: envelope.bodies.wraps! })
    expect(await driver.apply(alice.bundle([command]))).toEqual([notTaken])
  })

  test('takes effect with the rules version that introduces it', async () => {
    const { cluster, driver, alice, append } = await started(2)
    expect(await driver.apply(alice.bundle([append('k')]))).toEqual([notTaken])
    await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 3 })))
    expect(await driver.apply(alice.bundle([append('k'), append('k')]))).toEqual([applied, repeated])
  })
})

test(`randomly used keys match a plain map, on restarting replicas and for auditors (seed ${seed})`, async () => {
  const random = new Prng(seed)
  const { driver, alice, append } = await started()
  const twin = new Map<string, number>()
  for (let i = 0; i < 300; i++) {
    driver.now += random.pick([0, 1, 1000, dayMs / 2, dayMs, random.chance(0.05) ? 9 * dayMs : 1])
    const keys = Array.from({ length: random.between(1, 4) }, () => `${random.between(0, 15)}`)
    const expected = keys.map((key) => {
      const usedAt = twin.get(key)
      if (usedAt !== undefined && driver.now - usedAt < 8 * dayMs) return repeated
      twin.set(key, driver.now)
      return applied
    })
    expect(await driver.apply(alice.bundle(keys.map((key) => append(key))))).toEqual(expected)
    if (random.chance(0.2)) await driver.mark()
    if (random.chance(0.05) && driver.ledger.openLeaves === 0) await driver.reopen()
    if (random.chance(0.05)) await deleteExpired(driver)
  }
  await driver.mark()
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
})
