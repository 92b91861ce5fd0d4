import { decode, encode, toHex, utf8 } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import {
  commandArguments,
  rewrap,
  rewrapClaim,
  suites,
  verdicts,
  wraps as wrapsCodec,
  type Rewrap,
} from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, keyOf, opaque, seedOf } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { dropStrayRewraps, fillWraps, storedEnvelopes } from '../state/envelopes.ts'
import { joinedLate } from '../fixtures/groups.fixture.ts'
import { contentsOf, copyOf, firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'
import { applyRewrap } from './rewrap.ts'
import { Transaction } from '../state/state.ts'

const { applied, command: notTaken, envelope: notUsable, epoch: oldEpoch } = verdicts

/** A log whose keyset `records` has a second version, and an envelope of the first. */
async function rotated(rulesVersion = 3, graceMs = 0) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const { id, ...envelope } = alice.envelope({ subject: 'zoe' })
  await driver.apply(alice.bundle([envelope, alice.put('before', id)]))
  const next = cluster.xwingVersion('records', 2)
  for (const operation of [cluster.addKeyVersion('records', 2, next), cluster.activate('records', 2, next, graceMs)]) {
    await driver.apply(keyEvent(cluster.event(operation)))
  }
  return { cluster, driver, alice, id }
}

const newWraps = (text: string): Uint8Array =>
  encode(wrapsCodec, [
    { wrapEpoch: 2, readerKeyId: opaque(text, 32), enc: opaque(text, 1120), ciphertext: opaque(text, 48) },
  ])

interface Made {
  readonly reader?: string
  readonly keyEpoch?: number
  readonly wraps?: Uint8Array
  readonly confirmed?: Uint8Array
}

/** A rewrap of `envelope`, or its confirmation. */
function made(alice: Writer, envelope: Uint8Array, { reader = 'ada', keyEpoch = 2, wraps, confirmed }: Made) {
  const keyset = idOf('records')
  const subject = confirmed ?? sha256(wraps!)
  const claim = encode(rewrapClaim, [alice.cluster.id, keyset, keyEpoch, envelope, subject, confirmed ? 1 : 0])
  const signature = signLabelled(seedOf(reader), labels.statement, claim)
  const value: Rewrap = { envelope, reader: keyOf(reader), signature, ...(confirmed && { confirmed }) }
  const args = encode(rewrap, value)
  const head = { namespace: 'orders', op: 'envelope', keyset, keyEpoch, suite: suites.hpkeXwing, args }
  return { ...alice.command(head, wraps === undefined ? {} : { wraps }), id: labelledHash(labels.envelopeId, args) }
}

describe('a rewrap', () => {
  test('replaces the old wraps once it is confirmed, and commands keep naming the envelope', async () => {
    const { driver, alice, id } = await rotated()
    const old = driver.ledger.reads.envelope(id)!.wraps
    const [first, second] = ['first', 'second'].map((text) => made(alice, id, { wraps: newWraps(text) }))
    expect(await driver.apply(alice.bundle([first!, second!]))).toEqual([applied, applied])
    expect(driver.ledger.reads.envelope(id)!.wraps).toEqual(old)
    // The second one took the place of the first.
    const confirm = [first!, second!].map((each) => made(alice, id, { confirmed: each.id }))
    expect(await driver.apply(alice.bundle(confirm))).toEqual([notUsable, applied])
    expect(driver.ledger.reads.envelope(id)!.wraps).toEqual(newWraps('second'))
    const third = made(alice, id, { wraps: newWraps('third') })
    const last = [third, made(alice, id, { confirmed: third.id })]
    expect(await driver.apply(alice.bundle(last))).toEqual([applied, applied])
    await driver.mark()

    // A replica that joins later has the same.
    expect((await joinedLate(driver)).ledger.reads.envelope(id)).toEqual(driver.ledger.reads.envelope(id))

    const listed = []
    for await (const each of driver.ledger.reads.envelopes(new Uint8Array(0))) listed.push(each)
    expect(listed).toMatchObject([{ id, wraps: newWraps('third'), offered: undefined }])
    // An audit has no wraps, and comes to the same records. A restore gets them back by their ids.
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
    const kept = new Map<string, Uint8Array>()
    for await (const each of storedEnvelopes(driver.state)) kept.set(toHex(each.id), each.wraps)
    expect([...kept.values()]).toEqual([newWraps('third')])
    const restored = await copyOf(driver.state)
    await fillWraps(restored, (envelope) => Promise.resolve(kept.get(toHex(envelope))!))
    expect(await contentsOf(restored)).toBe(await contentsOf(driver.state))
  })

  test.each<[string, number, (id: Uint8Array, alice: Writer) => ReturnType<typeof made>]>([
    ['by nobody who reads', notTaken, (id, alice) => made(alice, id, { reader: 'eve', wraps: newWraps('a') })],
    ['for an old version', oldEpoch, (id, alice) => made(alice, id, { keyEpoch: 1, wraps: newWraps('a') })],
    ['of no envelope', notUsable, (id, alice) => made(alice, sha256(id), { wraps: newWraps('a') })],
    ['that nobody has made is confirmed', notUsable, (id, alice) => made(alice, id, { confirmed: sha256(id) })],
    [
      'with other wraps than its reader signed',
      notTaken,
      (id, alice) => {
        const { head } = made(alice, id, { wraps: newWraps('a') })
        return { ...alice.command({ ...head, ciphertext: undefined }, { wraps: newWraps('b') }), id }
      },
    ],
  ])('%s is rejected', async (_, verdict, command) => {
    const { driver, alice, id } = await rotated()
    expect(await driver.apply(alice.bundle([command(id, alice)]))).toEqual([verdict])
  })

  test('that a command has named as its envelope gives the same verdict on every replica after its replacement', async () => {
    const { driver, alice, id } = await rotated(3, 3_600_000)
    const [first, second] = ['first', 'second'].map((text) => made(alice, id, { wraps: newWraps(text) }))
    await driver.apply(alice.bundle([first!]))
    expect(await driver.apply(alice.bundle([alice.put('early', first!.id)]))).toEqual([applied])
    await driver.apply(alice.bundle([second!]))
    await driver.mark()
    const late = await joinedLate(driver)
    const bundle = alice.bundle([alice.put('late', first!.id)])
    expect(await late.apply(bundle)).toEqual([notUsable])
    expect(await driver.apply(bundle)).toEqual([notUsable])
  })

  test('is unknown to older rules', async () => {
    const { driver, alice, id } = await rotated(2)
    expect(await driver.apply(alice.bundle([made(alice, id, { wraps: newWraps('a') })]))).toEqual([notTaken])
  })

  test('must be confirmed by a reader other than its author, if there is one', async () => {
    const { driver, alice, id } = await rotated()
    const offered = made(alice, id, { wraps: newWraps('a') })
    await driver.apply(alice.bundle([offered]))
    const readers = new Map(['ada', 'bob'].map((name, i) => [i, { signingKey: keyOf(name) }]))
    const registry = { keyset: () => ({ readers }), activeEpoch: () => 2 } as unknown as Registry
    const confirm = (reader: string) => {
      const { head, bodies } = made(alice, id, { reader, confirmed: offered.id })
      const transaction = new Transaction(driver.state, false)
      return applyRewrap(transaction, registry, decode(rewrap, head.args!), { head, bodies, leaf: 9 })
    }
    expect([confirm('ada'), confirm('bob')]).toEqual([notUsable, applied])
  })

  test('is erased with its subject, and does not reappear when two states are merged', async () => {
    const { cluster, driver, alice, id } = await rotated()
    const wrapped = made(alice, id, { wraps: newWraps('a') })
    await driver.apply(alice.bundle([wrapped, made(alice, id, { confirmed: wrapped.id })]))
    await driver.mark()
    const before = await copyOf(driver.state)
    await driver.apply(keyEvent(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }]))))
    const dpo = new Writer(cluster, 'dpo')
    await driver.apply(dpo.open())
    const args = encode(commandArguments, { subject: utf8('zoe') })
    const erase = { namespace: 'orders', op: 'erase', keyset: idOf('records'), keyEpoch: 2, suite: suites.hpkeXwing }
    expect(await driver.apply(dpo.bundle([dpo.command({ ...erase, args }, {})]))).toEqual([applied])
    await driver.mark()
    const wrapsIn = async () => {
      const found = []
      for await (const { wraps } of storedEnvelopes(driver.state)) found.push(wraps)
      return found
    }
    expect(await wrapsIn()).toEqual([])
    for await (const [key, value] of before.iterate(new Uint8Array(0))) {
      if (driver.state.get(key) === undefined) driver.state.put(key, value)
    }
    expect(await wrapsIn()).toEqual([newWraps('a')])
    await dropStrayRewraps(driver.state)
    expect(await wrapsIn()).toEqual([])
  })
})
