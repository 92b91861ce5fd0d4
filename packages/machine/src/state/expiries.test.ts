import { encode } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments, type Expiry } from '@cipherlog/format'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import { FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import {
  contentsOf,
  deleteExpired,
  firstDifference,
  LedgerDriver,
  replayLeaves,
} from '../fixtures/ledger-driver.fixture.ts'

const { applied, changed, command: notTaken } = verdicts

const keyOf = (name: string) => opaque(`key ${name}`, 33)
const after = (ms: number): Expiry => ({ type: 'after', ms })
const at = (time: number): Expiry => ({ type: 'at', time })

async function started(rulesVersion = 3) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const put = (name: string, expiry?: Expiry, others: CommandArguments = {}) => {
    const args = { ...others, expiry }
    const isPlain = Object.values(args).every((field) => field === undefined)
    return alice.put(name, envelope.id, isPlain ? {} : { args: encode(commandArguments, args) })
  }
  const isThere = (name: string) => driver.ledger.reads.value('orders', keyOf(name)) !== undefined
  return { cluster, driver, alice, envelope, put, isThere }
}

/** Values in the state, whether they have expired or not. */
async function valuesIn({ state }: LedgerDriver): Promise<number> {
  const lines = (await contentsOf(state)).split('\n')
  return lines.filter((line) => line.startsWith(Buffer.from('k').toString('hex'))).length
}

describe('a value that expires', () => {
  test('is absent from its log time on, to the millisecond, for reads and conditions', async () => {
    const { driver, alice, put, isThere } = await started()
    const leaf = driver.ledger.treeSize
    await driver.apply(alice.bundle([put('a', after(1000)), put('b', at(driver.now + 1000)), put('c')]))
    const position = { generation: 0, leaf, command: 0 }
    driver.now += 999
    expect(await driver.apply(alice.bundle([put('a', undefined, { condition: {} })]))).toEqual([changed])
    expect(['a', 'b', 'c'].map(isThere)).toEqual([true, true, true])
    driver.now += 1
    const late = [put('a', undefined, { condition: { position } }), put('a', undefined, { condition: {} })]
    expect(await driver.apply(alice.bundle(late))).toEqual([changed, applied])
    expect(['a', 'b', 'c'].map(isThere)).toEqual([true, false, true])
  })

  test('is absent for a reader whose clock is ahead of an idle log', async () => {
    const { driver, alice, put } = await started()
    await driver.apply(alice.bundle([put('a', after(1000))]))
    const valueAt = (now: number) => driver.ledger.reads.value('orders', keyOf('a'), now)
    expect(valueAt(driver.now + 999)).toBeDefined()
    expect(valueAt(driver.now + 1000)).toBeUndefined()
  })

  test('uses the expiry of the newest write', async () => {
    const { driver, alice, put, isThere } = await started()
    const writes = [
      put('longer', after(10)),
      put('longer', after(50)),
      put('shorter', after(50)),
      put('shorter', after(10)),
    ]
    await driver.apply(alice.bundle([...writes, put('for ever', after(10)), put('for ever'), put('far', at(8.64e15))]))
    await driver.apply(alice.bundle([put('overflow', after(Number.MAX_SAFE_INTEGER))]))
    driver.now += 10
    await driver.apply(alice.bundle([put('x')]))
    const names = ['longer', 'shorter', 'for ever', 'far', 'overflow']
    expect(names.map(isThere)).toEqual([true, false, true, true, true])
    driver.now += 40
    await driver.apply(alice.bundle([put('x')]))
    expect(names.map(isThere)).toEqual([false, false, true, true, true])
  })

  test('can be deleted from the state once it has expired, unless a newer value has replaced it', async () => {
    const { driver, alice, put, isThere } = await started()
    const before = await valuesIn(driver)
    const writes = Array.from({ length: 30 }, (_, i) => put(`${i}`, after(100)))
    await driver.apply(alice.bundle([...writes, put('later', after(101)), put('for ever')]))
    expect(await deleteExpired(driver)).toBe(0)
    driver.now += 100
    await driver.apply(alice.bundle([put('0')]))
    expect(await deleteExpired(driver)).toBe(29)
    expect(['0', '1', 'later', 'for ever'].map(isThere)).toEqual([true, false, true, true])
    expect(await valuesIn(driver)).toBe(before + 3)
  })

  test('stays in snapshots until it expires, whether or not a replica has deleted other expired values', async () => {
    const { driver, alice, put } = await started()
    const names = ['a', 'b', 'c']
    await driver.apply(alice.bundle(names.map((name, i) => put(name, after(10 * (i + 1))))))
    const valuesOf = async (): Promise<number> => {
      const closed = (await driver.mark())!
      let count = 0
      for await (const [key] of driver.ledger.snapshot(closed).pairs) if (key[0] === 'k'.charCodeAt(0)) count++
      return count
    }
    const whole = await valuesOf()
    for (const left of [2, 1, 0]) {
      driver.now += 10
      await driver.apply(alice.bundle([alice.envelope()]))
      expect(await valuesOf()).toBe(whole - 3 + left)
      if (left === 1) await deleteExpired(driver)
    }
  })

  test('is counted as omitted by each snapshot after its expiry, until it is deleted', async () => {
    const { driver, alice, put } = await started()
    await driver.apply(alice.bundle([put('a', after(10)), put('b')]))
    const leftOut = async (): Promise<number> => {
      let count = 0
      for await (const _ of driver.ledger.snapshot((await driver.mark())!, () => count++).pairs);
      return count
    }
    expect(await leftOut()).toBe(0)
    driver.now += 10
    await driver.apply(alice.bundle([alice.envelope()]))
    expect(await leftOut()).toBe(1)
    await deleteExpired(driver)
    await driver.apply(alice.bundle([alice.envelope()]))
    expect(await leftOut()).toBe(0)
  })

  test('is refused by older rules, by other machines and in deletions', async () => {
    const older = await started(2)
    expect(await older.driver.apply(older.alice.bundle([older.put('a', after(1)), older.put('a')]))).toEqual([
      notTaken,
      0,
    ])
    const { driver, alice, envelope } = await started()
    const args = encode(commandArguments, { expiry: after(1) })
    const others = [alice.append(envelope.id, { args }), alice.put('a', envelope.id, { op: 'delete', args })]
    expect(await driver.apply(alice.bundle(others))).toEqual([notTaken, notTaken])
  })
})

test(`randomly expiring values match a plain map, on restarting replicas and for auditors (seed ${seed})`, async () => {
  const random = new Prng(seed)
  const { driver, alice, envelope, put, isThere } = await started()
  const twin = new Map<string, number>()
  const names = Array.from({ length: 12 }, (_, i) => `${i}`)
  let expired = 0
  for (let i = 0; i < 400; i++) {
    driver.now += random.pick([0, 1, 5, 20, 60])
    const isPresent = (name: string) => (twin.get(name) ?? 0) > driver.now
    const writes = Array.from({ length: random.between(1, 4) }, () => {
      const name = random.pick(names)
      const wasPresent = isPresent(name)
      if (!wasPresent && twin.delete(name)) expired++
      const ifAbsent = random.chance(0.3)
      const verdict = ifAbsent && wasPresent ? changed : applied
      if (random.chance(0.15)) {
        if (verdict === applied) twin.delete(name)
        const args = ifAbsent ? { args: encode(commandArguments, { condition: {} }) } : {}
        return { verdict, command: alice.put(name, envelope.id, { op: 'delete', ...args }) }
      }
      const ms = random.pick([undefined, 1, 10, 30, 100, 300])
      if (verdict === applied) twin.set(name, ms === undefined ? Infinity : driver.now + ms)
      const expiry = ms === undefined ? undefined : random.pick([after(ms), at(driver.now + ms)])
      return { verdict, command: put(name, expiry, ifAbsent ? { condition: {} } : {}) }
    })
    const bundle = alice.bundle(writes.map(({ command }) => command))
    expect(await driver.apply(bundle)).toEqual(writes.map(({ verdict }) => verdict))
    expect(names.map(isThere)).toEqual(names.map(isPresent))
    if (random.chance(0.2)) await driver.mark()
    if (random.chance(0.05)) await deleteExpired(driver)
    if (random.chance(0.05) && driver.ledger.openLeaves === 0) await driver.reopen()
  }
  expect(expired).toBeGreaterThan(50)
  // Nothing that has expired stays in the state.
  driver.now += 1000
  await driver.apply(alice.bundle([put('last')]))
  await deleteExpired(driver)
  const lasting = [...twin.values()].filter((time) => time === Infinity).length
  expect(await valuesIn(driver)).toBe(lasting + 1)
  await driver.mark()
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
})
