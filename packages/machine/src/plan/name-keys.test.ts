import { concatBytes, decode, encode, utf8 } from '@cipherlog/core'
import { commandArguments, type CommandArguments, type KeyOperation, storedValue, verdicts } from '@cipherlog/format'
import { describe, expect, test } from 'vitest'
import { keyEvent, namespace, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import {
  contentsOf,
  deleteExpired,
  firstDifference,
  LedgerDriver,
  replayLeaves,
} from '../fixtures/ledger-driver.fixture.ts'

const { applied, changed, nameKey } = verdicts

/** A name as it is hidden under a version of the name key, alone or in a partition. */
const hidden = (name: string, version: number, partition?: string): Uint8Array => {
  const own = concatBytes(Uint8Array.of(version), opaque(`${version} ${name}`, 32))
  return partition === undefined ? own : concatBytes(opaque(partition, 16), own)
}
const replacement = (version: number): KeyOperation => ({
  type: 'replaceNameKey',
  version,
  check: concatBytes(Uint8Array.of(version), new Uint8Array(32)),
  shares: [],
})

async function started() {
  const cluster = await FixtureCluster.build({
    rulesVersion: 3,
    operations: ['put', 'delete', 'append', 'add', 'envelope', 'erase'],
  })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const write = (op: 'put' | 'delete', key: Uint8Array, args?: CommandArguments) =>
    alice.put('a', envelope.id, { op, key, ...(args && { args: encode(commandArguments, args) }) })
  const put = (key: Uint8Array, args?: CommandArguments) => write('put', key, args)
  const remove = (key: Uint8Array, args?: CommandArguments) => write('delete', key, args)
  const erase = (key: Uint8Array) => {
    const { keyset, suite } = write('put', key).head
    return alice.command({ namespace: 'orders', op: 'erase', key, keyset, suite }, {})
  }
  const replaceKey = (version = 2) => driver.apply(keyEvent(cluster.event(replacement(version))))
  const apply = (...commands: ReturnType<typeof put>[]) => driver.apply(alice.bundle(commands))
  /** Undefined: nothing was ever written there. */
  const state = (key: Uint8Array, now?: number) => {
    const value = driver.ledger.reads.value('orders', key, now)
    return value && (decode(storedValue, value).removed === true ? 'gone' : 'value')
  }
  return { cluster, driver, alice, put, remove, erase, replaceKey, apply, state }
}

describe('once the name key is replaced', () => {
  test('names blinded by an earlier key can only be read and erased', async () => {
    const { alice, apply, put, remove, erase, replaceKey, state } = await started()
    const [old, next] = [hidden('a', 1), hidden('a', 2)]
    const sum = (version: number) => alice.add('x', undefined, undefined, { key: hidden('x', version) })
    expect(await apply(put(old), put(hidden('b', 1)), sum(1), put(next))).toEqual([applied, applied, applied, applied])
    await replaceKey()
    const late = [put(old), remove(old), put(hidden('new', 1)), sum(1), put(hidden('a', 1, 'p')), put(hidden('a', 3))]
    expect(await apply(...late)).toEqual(late.map(() => nameKey))
    expect(await apply(put(next), remove(next), sum(2), put(hidden('a', 2, 'p')))).toEqual([0, 0, 0, 0])
    expect(state(old)).toBe('value')
    expect(await apply(erase(old))).toEqual([applied])
    expect([state(old), state(hidden('b', 1))]).toEqual(['gone', 'value'])
  })

  test('a removed value leaves a tombstone, so that no older value reappears', async () => {
    const { driver, apply, put, remove, erase, replaceKey, state } = await started()
    await replaceKey()
    const [deleted, expired, erased, never] = ['deleted', 'expired', 'erased', 'never'].map((name) => hidden(name, 2))
    await apply(put(deleted!), put(expired!, { expiry: { type: 'after', ms: 1000 } }), put(erased!))
    expect([deleted!, expired!, erased!, never!].map((key) => state(key))).toEqual([
      'value',
      'value',
      'value',
      undefined,
    ])
    expect(state(expired!, driver.now + 1000)).toBe('gone')
    await apply(remove(deleted!), erase(erased!))
    driver.now += 1000
    await driver.mark()
    expect(await deleteExpired(driver)).toBe(0)
    const states = [deleted!, expired!, erased!, never!].map((key) => state(key))
    expect(states).toEqual(['gone', 'gone', 'gone', undefined])
    const listed: Uint8Array[] = []
    const all = { prefix: new Uint8Array(0), after: new Uint8Array(0) }
    for await (const [key] of driver.ledger.reads.values('orders', all)) listed.push(key)
    expect(listed).toEqual([])
    // A new value is one like any other.
    expect(await apply(put(deleted!, { condition: {} }), put(deleted!, { condition: {} }))).toEqual([applied, changed])
  })

  test('a removed value counts as outdated in a namespace with retention, although its tombstone stays', async () => {
    const { cluster, driver, alice, put, remove, replaceKey } = await started()
    await driver.apply(keyEvent(cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } })))
    await replaceKey()
    const [deleted, expires, stays] = ['deleted', 'expires', 'stays'].map((name) => hidden(name, 2))
    const expiry = { type: 'after', ms: 1000 } as const
    const commands = [put(deleted!), remove(deleted!), put(expires!, { expiry }), put(stays!)]
    const leaf = driver.ledger.treeSize
    const heads = commands.map(({ head }) => head)
    await driver.apply(alice.bundle(commands))
    const outdated = () => driver.ledger.retention.outdated(leaf, { generation: 0, heads }, 0)
    expect(outdated()).toEqual([0, 1])
    driver.now += 1000
    await driver.apply(alice.bundle([put(hidden('later', 2))]))
    expect(outdated()).toEqual([0, 1, 2])
  })

  test('a write can be conditional on a value under an earlier key that is neither replaced nor expired', async () => {
    const { driver, apply, put, remove, replaceKey } = await started()
    const [a, b] = [hidden('a', 2), hidden('b', 2)]
    await replaceKey()
    const until = (time: number, otherKey?: Uint8Array) => ({ condition: { unwrittenUntil: time, otherKey } })
    const end = driver.now + 1000
    expect(await apply(put(a, until(end, b)), put(a, until(end)), put(b, until(end, a)))).toEqual([0, changed, changed])
    await apply(remove(a))
    expect(await apply(put(a, until(end)))).toEqual([changed])
    driver.now = end - 1
    expect(await apply(put(b, until(end)))).toEqual([applied])
    driver.now = end
    expect(await apply(put(hidden('c', 2), until(end)))).toEqual([changed])
  })

  test('a log that never replaced its name key accepts names under every version, and keeps no record of deletions', async () => {
    const { driver, apply, put, remove } = await started()
    const before = await contentsOf(driver.state)
    await apply(put(hidden('a', 7)))
    await apply(remove(hidden('a', 7)))
    const values = (text: string) => text.split('\n').filter((line) => line.startsWith('6b'))
    expect(values(await contentsOf(driver.state))).toEqual(values(before))
  })

  test('a namespace with clear names, or one created under the new key, keeps no record of deletions', async () => {
    const { cluster, driver, apply, put, remove, replaceKey, state } = await started()
    await replaceKey()
    for (const [name, ordered] of [
      ['clear', true],
      ['later', false],
    ] as const) {
      const definition = { ...namespace(name, 'kv', 1, 'records'), ...(ordered ? { ordered } : {}) }
      await driver.apply(keyEvent(cluster.event(definition)))
      const key = ordered ? utf8('a') : hidden('a', 2)
      const inIt = (command: ReturnType<typeof put>) => ({ ...command, head: { ...command.head, namespace: name } })
      expect(await apply(inIt(put(key)), inIt(remove(key)))).toEqual([applied, applied])
      expect(driver.ledger.reads.value(name, key), name).toBeUndefined()
    }
    expect(state(hidden('a', 2))).toBeUndefined()
  })

  test('auditors who replay the leaves come to the same verdicts', async () => {
    const { driver, apply, put, remove, replaceKey } = await started()
    await apply(put(hidden('a', 1)))
    await replaceKey()
    await apply(put(hidden('a', 1)), put(hidden('a', 2)), remove(hidden('a', 2)), remove(hidden('b', 2)))
    await replaceKey(3)
    expect(await apply(put(hidden('a', 2)), put(hidden('a', 3), { condition: {} }))).toEqual([nameKey, applied])
    await driver.mark()
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
  })
})
