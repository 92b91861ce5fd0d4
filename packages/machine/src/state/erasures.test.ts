import { compareBytes, decode, encode, toHex, utf8 } from '@cipherlog/core'
import {
  batchRecord,
  commandArguments,
  commandBundle,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  suites,
  verdicts,
  type CommandArguments,
} from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { describe, expect, test } from 'vitest'
import { keyEvent, FixtureCluster, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import {
  contentsOf,
  firstDifference,
  LedgerDriver,
  ledgerOptions,
  replayLeaves,
} from '../fixtures/ledger-driver.fixture.ts'
import { firstGroup, joinedLate, merge, opening, split, wordOf } from '../fixtures/groups.fixture.ts'
import { Ledger } from '../ledger.ts'
import { registryProposal } from '../plan/root-sync.ts'
import { createMemoryState } from './state.ts'

const { applied, envelope: notUsable, grant, command: notTaken, changed } = verdicts
/** The bundle of a leaf. */
const bundleOf = ({ signed }: { readonly signed: Uint8Array }) =>
  decode(commandBundle, decode(signedCommandBundle, signed)[0])
const keyOf = (name: string) => opaque(`key ${name}`, 33)

async function started(rulesVersion = 3) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  // One who may erase everywhere, one who may in orders, which shares its keyset with events.
  const add = (name: string, namespaces: string) =>
    driver.apply(keyEvent(cluster.event(cluster.addClient(name, [{ namespaces, operations: ['erase'] }]))))
  await add('dpo', '*')
  await add('clerk', 'orders')
  const [alice, dpo, clerk] = [new Writer(cluster), new Writer(cluster, 'dpo'), new Writer(cluster, 'clerk')]
  for (const writer of [alice, dpo, clerk]) await driver.apply(writer.open())
  const [envelope, ofAda] = [alice.envelope(), alice.envelope({ subject: 'ada' })]
  await driver.apply(alice.bundle([envelope, ofAda]))
  await driver.mark()
  /** Applies commands, and returns their position. */
  const write = async (commands: readonly Command[]) => {
    const leaf = driver.ledger.treeSize
    expect(await driver.apply(alice.bundle(commands))).toEqual(commands.map(() => applied))
    return leaf
  }
  const erasedOf = (leaf: number) => driver.ledger.erasures.of(leaf, bundleOf(driver.leaves[leaf]!))
  return { cluster, driver, alice, dpo, clerk, envelope: envelope.id, ofAda: ofAda.id, write, erasedOf }
}

const head = { keyset: idOf('records'), suite: suites.hpkeXwing, op: 'erase' }
const eraseKey = (writer: Writer, name: string, args?: CommandArguments, namespace = 'orders') =>
  writer.command({ ...head, namespace, key: keyOf(name), args: args && encode(commandArguments, args) }, {})
const eraseSubject = (writer: Writer, subject: string, namespace = 'orders') =>
  writer.command({ ...head, namespace, args: encode(commandArguments, { subject: utf8(subject) }) }, {})

describe('an erased key', () => {
  test('has no value, and its earlier values are erased, but later ones are not', async () => {
    const { driver, alice, dpo, envelope, write, erasedOf } = await started()
    const first = await write([alice.put('a', envelope), alice.put('b', envelope), alice.put('a', envelope)])
    const second = await write([alice.put('a', envelope, { op: 'delete' }), alice.append(envelope)])
    expect([erasedOf(first), erasedOf(second), driver.ledger.erasures.newest]).toEqual([[], [], undefined])
    const leaf = driver.ledger.treeSize
    expect(await driver.apply(dpo.bundle([eraseKey(dpo, 'a')]))).toEqual([applied])
    expect(driver.ledger.reads.value('orders', keyOf('a'))).toBeUndefined()
    expect(driver.ledger.reads.value('orders', keyOf('b'))).toBeDefined()
    const later = await write([alice.put('a', envelope)])
    expect([erasedOf(first), erasedOf(second), erasedOf(later)]).toEqual([[0, 2], [0], []])
    expect(driver.ledger.erasures.newest).toMatchObject({ leaf, command: 0 })
    expect(driver.ledger.reads.value('orders', keyOf('a'))).toBeDefined()
  })

  test('takes effect at its position within a bundle', async () => {
    const { driver, cluster, envelope } = await started()
    await driver.apply(
      keyEvent(
        cluster.event(cluster.addClient('both', [{ namespaces: '*', operations: ['erase', 'put', 'envelope'] }])),
      ),
    )
    const both = new Writer(cluster, 'both')
    await driver.apply(both.open())
    const own = both.envelope()
    const leaf = driver.ledger.treeSize
    const commands = [own, both.put('a', own.id), eraseKey(both, 'a'), both.put('a', own.id), both.put('a', envelope)]
    // The last one names the envelope of another client, so it is rejected. Its body is on the log all the same.
    expect(await driver.apply(both.bundle(commands))).toEqual([applied, applied, applied, applied, notUsable])
    expect(driver.ledger.erasures.of(leaf, bundleOf(driver.leaves[leaf]!))).toEqual([1])
    await driver.apply(both.bundle([eraseKey(both, 'a')]))
    expect(driver.ledger.erasures.of(leaf, bundleOf(driver.leaves[leaf]!))).toEqual([1, 3, 4])
  })

  test('needs the right `erase`, a kv namespace, a command with only a key, and rules 3', async () => {
    const { driver, alice, dpo } = await started()
    const withBody = dpo.command({ ...head, namespace: 'orders', key: keyOf('a') }, { ciphertext: opaque('x', 80) })
    const commands = [
      eraseKey(dpo, 'a', { condition: {} }),
      eraseKey(dpo, 'a', undefined, 'events'),
      eraseKey(dpo, 'a', { subject: utf8('ada') }),
      withBody,
      dpo.command({ ...head, namespace: 'orders' }, {}),
    ]
    expect(await driver.apply(dpo.bundle(commands))).toEqual(commands.map(() => notTaken))
    const idempotencyKey = { key: opaque('once', 32), content: opaque('content', 32) }
    const keyed = [eraseKey(dpo, 'a', { idempotencyKey }), eraseKey(dpo, 'a', { idempotencyKey })]
    expect(await driver.apply(dpo.bundle(keyed))).toEqual([applied, verdicts.repeated])
    expect(await driver.apply(alice.bundle([eraseKey(alice, 'a')]))).toEqual([grant])
    const old = await started(2)
    expect(await old.driver.apply(old.dpo.bundle([eraseKey(old.dpo, 'a')]))).toEqual([notTaken])
  })
})

describe('an erased subject', () => {
  test('loses the wraps of its envelopes and all values under them, in all namespaces of the keyset', async () => {
    const { driver, alice, dpo, envelope, ofAda, write, erasedOf } = await started()
    const leaf = await write([alice.put('a', ofAda), alice.append(ofAda), alice.put('b', envelope)])
    expect(driver.ledger.reads.envelope(ofAda)!.wraps.length).toBeGreaterThan(1000)
    await driver.apply(dpo.bundle([eraseSubject(dpo, 'ada')]))
    await driver.mark()
    expect(erasedOf(leaf)).toEqual([0, 1])
    expect(driver.ledger.reads.envelope(ofAda)!.wraps).toEqual(new Uint8Array(0))
    expect(driver.ledger.reads.envelope(envelope)!.wraps.length).toBeGreaterThan(1000)
    expect(driver.ledger.reads.value('orders', keyOf('a'))).toBeUndefined()
    const names: string[] = []
    for await (const [key] of driver.ledger.reads.values('orders', {
      prefix: new Uint8Array(0),
      after: new Uint8Array(0),
    })) {
      names.push(toHex(key))
    }
    expect(names).toEqual([toHex(keyOf('b'))])
    // Its values count as absent for conditions too, and its envelopes are of no use any more.
    const ifAbsent = (id: Uint8Array, name: string) =>
      alice.put(name, id, { args: encode(commandArguments, { condition: {} }) })
    const late = [ifAbsent(ofAda, 'a'), ifAbsent(envelope, 'a'), ifAbsent(envelope, 'b')]
    expect(await driver.apply(alice.bundle(late))).toEqual([notUsable, applied, changed])
  })

  test('can be written again under a new envelope', async () => {
    const { driver, alice, dpo, write, erasedOf } = await started()
    await driver.apply(dpo.bundle([eraseSubject(dpo, 'ada')]))
    await driver.mark()
    const again = alice.envelope({ subject: 'ada', keyEpoch: 1, of: 'alice', count: 2 })
    // The same fixed part would be the same envelope.
    expect(await driver.apply(alice.bundle([again]))).toEqual([notUsable])
    const other = alice.envelope({ subject: 'ada2' })
    const leaf = await write([other, alice.put('a', other.id)])
    expect(erasedOf(leaf)).toEqual([])
  })

  test.each([
    [3, false],
    [4, true],
  ])('under rules %i, a write in the bundle after the erasure survives: %s', async (rulesVersion, stays) => {
    const { driver, alice, dpo, write, erasedOf } = await started(rulesVersion)
    await driver.apply(dpo.bundle([eraseSubject(dpo, 'eve')]))
    expect(driver.ledger.openLeaves).toBe(stays ? 0 : 1)
    const ofEve = alice.envelope({ subject: 'eve' })
    const leaf = await write([ofEve, alice.put('e', ofEve.id)])
    await driver.mark()
    expect([driver.ledger.reads.value('orders', keyOf('e')) !== undefined, erasedOf(leaf)]).toEqual([
      stays,
      stays ? [] : [1],
    ])
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
  })

  test('under rules 4, is absent at once, and the rest of its bundle cannot write under it', async () => {
    const { cluster, driver } = await started(4)
    const operations = ['erase', 'put', 'envelope']
    await driver.apply(keyEvent(cluster.event(cluster.addClient('shop', [{ namespaces: '*', operations }]))))
    const shop = new Writer(cluster, 'shop')
    await driver.apply(shop.open())
    const [ofEve, ofFay, ofGil] = ['eve', 'fay', 'gil'].map((subject) => shop.envelope({ subject }))
    const commands = [
      ofEve!,
      shop.put('a', ofEve!.id),
      eraseSubject(shop, 'eve'),
      eraseSubject(shop, 'fay'),
      shop.put('b', ofEve!.id),
      ofFay!,
      ofGil!,
      shop.put('c', ofGil!.id),
    ]
    const decided = await driver.apply(shop.bundle(commands))
    expect(decided).toEqual([applied, applied, applied, applied, notUsable, notUsable, applied, applied])
    const isThere = (name: string) => driver.ledger.reads.value('orders', keyOf(name)) !== undefined
    expect(['a', 'b', 'c'].map(isThere)).toEqual([false, false, true])
  })

  test('needs the right in every namespace of the keyset', async () => {
    const { driver, clerk, dpo } = await started()
    const commands = [eraseSubject(clerk, 'ada'), eraseKey(clerk, 'a')]
    expect(await driver.apply(clerk.bundle(commands))).toEqual([grant, applied])
    expect(await driver.apply(dpo.bundle([eraseSubject(dpo, 'ada', 'events')]))).toEqual([applied])
  })
})

test('a replica that opens its state again, one from a snapshot, and an audit come to the same state', async () => {
  const { driver, alice, dpo, envelope, ofAda, write } = await started()
  await write([alice.put('a', ofAda), alice.put('b', envelope)])
  await driver.apply(dpo.bundle([eraseSubject(dpo, 'ada'), eraseKey(dpo, 'b')]))
  await driver.mark()
  const before = await contentsOf(driver.state)
  const late = await joinedLate(driver)
  expect(await contentsOf(late.state)).toBe(before)
  await write([alice.put('c', envelope)])
  await driver.mark()
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
  await driver.reopen()
  expect(driver.ledger.erasures.of(9, { generation: 0, heads: [] })).toEqual([])
})

test('a replay needs all bodies except the erased ones', async () => {
  const { driver, alice, dpo, envelope, write } = await started()
  const leaf = await write([alice.put('a', envelope), alice.put('b', envelope)])
  await driver.apply(dpo.bundle([eraseKey(dpo, 'a')]))
  const { ledger } = await Ledger.create(createMemoryState(), driver.leaves[0]!.signed, ledgerOptions)
  for (const { kind, signed, record, trailBody, leafIndex } of driver.leaves.slice(2)) {
    if (kind === leafKinds.batchRecord) {
      await ledger.close(decode(batchRecord, record))
      continue
    }
    const stamp = decode(leafRecord, record)
    const plan = (body: Uint8Array, erased: readonly number[] = []) =>
      ledger.plan({ kind, signed, body, erased, wrapsIncluded: false }, stamp)
    const body = trailBody.slice()
    if (leafIndex === leaf) {
      body.fill(0, 0, 80)
      expect(plan(body)).toMatchObject({ outcome: 'refused', error: { code: 'ERR_BODY_DIGEST' } })
      body.fill(0)
      expect(plan(body, [0])).toMatchObject({ outcome: 'refused', error: { code: 'ERR_BODY_DIGEST' } })
      body.set(trailBody.subarray(80), 80)
    }
    const planned = plan(body, leafIndex === leaf ? [0] : [])
    if (planned.outcome !== 'accepted') throw new Error(`leaf ${leafIndex} is ${planned.outcome}`)
    expect(ledger.apply(kind, planned, [], stamp).record).toEqual(record)
  }
  expect(ledger.treeSize).toBe(driver.ledger.treeSize)
})

test('erasures are carried over when a group is split or two groups are merged', async () => {
  const { cluster, root, group, envelope, writer } = await firstGroup()
  const add = cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }]))
  await root.apply(keyEvent(add))
  await root.mark()
  group.now = Math.max(group.now, root.now)
  await group.apply(registryProposal(wordOf(root, group.ledger.group), [add]))
  await group.apply(opening(writer, group))
  const ofAda = writer.envelope({ subject: 'ada' })
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'].sort((a, b) => compareBytes(keyOf(a), keyOf(b)))
  const leaf = group.ledger.treeSize
  await group.apply(writer.bundle([ofAda, ...names.map((name) => writer.put(name, envelope)), writer.append(ofAda.id)]))
  const dpo = new Writer(cluster, 'dpo', group.ledger)
  await group.apply(opening(dpo, group))
  await group.apply(dpo.bundle([eraseKey(dpo, names[0]!), eraseKey(dpo, names[7]!)]))
  const bundle = bundleOf(group.leaves[leaf]!)
  expect(group.ledger.erasures.of(leaf, bundle)).toEqual([1, 8])

  const { newest } = group.ledger.erasures
  expect(newest).toMatchObject({ leaf: group.leaves.at(-1)!.leafIndex, command: 1 })
  const [left, right] = await split(root, group, 1, routingKeyOf('orders', keyOf(names[4]!).subarray(0, 16)))
  // So each half carries it out again, in its own files.
  expect([left, right].map(({ ledger }) => ledger.erasures.newest)).toEqual([newest, newest])
  // Each half erases one more, and only the right one is told to erase the subject.
  for (const [half, name] of [
    [left, names[1]!],
    [right, names[6]!],
  ] as const) {
    const eraser = new Writer(cluster, 'dpo', half.ledger)
    await half.apply(opening(eraser, half))
    const subject = half === right ? [eraseSubject(eraser, 'ada')] : []
    expect((await half.apply(eraser.bundle([eraseKey(eraser, name), ...subject]))).every((v) => v === applied)).toBe(
      true,
    )
    await half.mark()
  }
  expect(left.ledger.erasures.of(leaf, bundle)).toEqual(expect.arrayContaining([1, 2]))
  expect(right.ledger.erasures.of(leaf, bundle)).toEqual(expect.arrayContaining([7, 8, 9]))
  const merged = await merge(root, left, right)
  expect(merged.ledger.erasures.of(leaf, bundle)).toEqual([1, 2, 7, 8, 9])
  expect(merged.ledger.reads.envelope(ofAda.id)!.wraps).toEqual(new Uint8Array(0))
})
