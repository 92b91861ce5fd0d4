import { decode, toHex } from '@cipherlog/core'
import { entryKinds, storedCell } from '@cipherlog/format'
import { routingKeyOf, rangeContains, successorId, type KeyRange } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import {
  checkpointOf,
  contentsOf,
  firstGroup,
  groups,
  joinedLate,
  opening,
  split,
  wordOf,
} from '../fixtures/groups.fixture.ts'
import { contentsOf as wholeOf, firstDifference, LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { deleteExpired } from '../state/retention.ts'
import { handOverProposal } from './order-answer.ts'
import { checkpointsProposal, orderProposal } from './order.ts'
import { registryProposal } from './root-sync.ts'
import { driveRandomly } from '../fixtures/random-log.fixture.ts'

const refused = (code: string) => ({ outcome: 'refused', error: { code } })
const middle = routingKeyOf('orders', Uint8Array.of(0x80))

/** A name of `orders` that the group serves. */
function nameIn({ ledger }: LedgerDriver): string {
  for (let i = 0; ; i++) if (rangeContains(ledger.range!, routingKeyOf('orders', opaque(`key ${i}`, 33)))) return `${i}`
}

describe('an order', () => {
  test('to split divides a group in two, and the directory lists both', async () => {
    const { cluster, root, group, writer, envelope } = await firstGroup()
    await group.apply(opening(writer, group))
    await group.apply(writer.bundle([writer.put('a', envelope), writer.put('b', envelope)]))
    const [lower, upper] = await split(root, group, 1, middle)
    expect(await group.commit(writer.bundle([writer.add('x')]))).toMatchObject(refused('ERR_GROUP_ENDED'))
    expect(await group.mark()).toBeUndefined()
    const ids = [successorId(cluster.id, 1, 0), successorId(cluster.id, 1, 1)]
    expect([lower, upper].map(({ ledger }) => ledger.group)).toEqual(ids)
    expect(root.ledger.directory!.entries.slice(1)).toMatchObject([
      { number: 1, successors: ids, recorded: { treeSize: group.ledger.treeSize } },
      { number: 2, group: ids[0], generation: 2, height: 2, from: new Uint8Array(0), to: middle },
      { number: 3, group: ids[1], generation: 3, height: 2, from: middle },
    ])
    for (const [own, other] of [
      [lower, upper],
      [upper, lower],
    ] as const) {
      const name = nameIn(own)
      const key = opaque(`key ${name}`, 33)
      const alice = new Writer(cluster, 'alice', own.ledger)
      await own.apply(opening(alice, own))
      expect(await own.apply(alice.bundle([alice.put(name, envelope)]))).toEqual([0])
      expect(own.ledger.reads.value('orders', key)).toBeDefined()
      expect(() => other.ledger.reads.value('orders', key)).toThrow(
        expect.objectContaining({ code: 'ERR_GROUP_RANGE' }) as Error,
      )
      const strange = [alice.put(name, envelope), alice.put(nameIn(other), envelope)]
      expect(await own.commit(alice.bundle(strange))).toMatchObject(refused('ERR_GROUP_RANGE'))
    }
    await group.reopen()
    expect(group.ledger.successors.map((each) => each.group)).toEqual(ids)
  })

  test('is answered once, and the group continues after declining it', async () => {
    const { root, group, writer } = await firstGroup()
    const { group: id } = group.ledger
    const order = (number: number, at = middle) =>
      orderProposal({ version: 1, number, group: id, change: { type: 'split', at } })
    expect(await root.commit(order(2))).toMatchObject(refused('ERR_GROUP_ORDER'))
    expect(await root.commit(order(1, new Uint8Array(0)))).toMatchObject(refused('ERR_GROUP_ORDER'))
    expect(await root.commit(order(1, routingKeyOf('orders', opaque('key', 17))))).toMatchObject(
      refused('ERR_GROUP_ORDER'),
    )
    expect([root.ledger.role.lastOrder, group.ledger.role.lastOrder]).toEqual([0, undefined])
    await root.apply(order(1))
    expect(root.ledger.role.lastOrder).toBe(1)
    expect(await root.commit(order(2))).toMatchObject(refused('ERR_GROUP_ORDER'))
    await root.mark()
    const no = handOverProposal({ version: 1, order: 1, accepted: false })
    expect(await group.commit(no)).toMatchObject(refused('ERR_GROUP_ORDER'))
    await group.apply(registryProposal(wordOf(root, id), []))
    await group.apply(no)
    expect(await group.commit(no)).toMatchObject(refused('ERR_GROUP_ORDER'))
    await group.mark()
    await root.apply(checkpointsProposal({ version: 1, checkpoints: [await checkpointOf(group)] }))
    await root.mark()
    expect(root.ledger.directory!.entries[1]!.order).toBeUndefined()
    expect(await group.apply(opening(writer, group))).toEqual([0])
    await root.reopen()
    expect(root.ledger.role.lastOrder).toBe(1)
    expect(await root.commit(order(1))).toMatchObject(refused('ERR_GROUP_ORDER'))
    await root.apply(order(2))
  })
})

test.each<[string, (parts: Awaited<ReturnType<typeof firstGroup>>) => Parameters<typeof checkpointOf>[1]]>([
  ['too few members', () => ({ replicas: ['r1'] })],
  ['others than its members', () => ({ replicas: ['r4', 'r5'] })],
])('a checkpoint of a group that %s signed is not recorded', async (_, signing) => {
  const parts = await firstGroup()
  const checkpoints = [await checkpointOf(parts.group, signing(parts))]
  expect(await parts.root.commit(checkpointsProposal({ version: 1, checkpoints }))).toMatchObject(
    refused('ERR_GROUP_CHECKPOINT'),
  )
})

/** Kinds that every log begins anew, and the list in which each one notes its beginning. */
const ofOneLog = new Set([...'LMEatuqI'].map((letter) => toHex(Uint8Array.of(letter.charCodeAt(0)))))

/** The records of the log before, each by itself: slow and obvious. */
function filtered(pairs: ReadonlyMap<string, string>, range: KeyRange): Map<string, string> {
  return new Map(
    [...pairs].filter(([key, value]) => {
      const [letter, routingKey] = [
        String.fromCharCode(parseInt(key.slice(0, 2), 16)),
        Buffer.from(key.slice(2), 'hex'),
      ]
      if (ofOneLog.has(key.slice(0, 2))) return false
      if (letter === 'k' || letter === 'n') return rangeContains(range, routingKey)
      // The left half goes on counting what was written under a key version.
      if (letter === 'v') return range.from.length === 0
      if (letter !== 'c') return true
      const { namespace, key: name } = decode(storedCell, new Uint8Array(Buffer.from(value, 'hex')))
      return rangeContains(range, routingKeyOf(namespace, name))
    }),
  )
}

test(`both successors of a split match a reference model, and so do replicas restored from a snapshot (seed ${seed})`, async () => {
  const random = new Prng(seed)
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const root = await LedgerDriver.start(cluster)
  const run = (drivers: readonly LedgerDriver[], entries: number) => driveRandomly(cluster, random, drivers, entries)
  await run([root], 100)
  const event = { ...groups, registryAgeMsMax: 86_400_000 }
  await root.apply(keyEvent(cluster.event(event, { after: root.ledger.registry })))
  await root.mark()
  const group = await root.successor()
  await run([group], 100)
  root.now = group.now
  const successors = await split(root, group, 1, routingKeyOf('orders', Uint8Array.of(random.between(1, 255))))
  const before = await contentsOf(group)
  let applied = 0
  for (const driver of successors) {
    const contents = await contentsOf(driver)
    expect(filtered(contents, { from: new Uint8Array(0) })).toEqual(filtered(before, driver.ledger.range!))
    const joined = await joinedLate(driver)
    await run([driver, joined], 60)
    const decided = driver.leaves.flatMap(({ kind, verdicts }) => (kind === entryKinds.commandBundle ? verdicts : []))
    applied += decided.filter((verdict) => verdict === 0).length
    const records = [driver, joined].map(({ leaves }) => leaves.map(({ record }) => record))
    expect(firstDifference(records[0]!, records[1]!)).toBeUndefined()
    expect(await contentsOf(joined)).toEqual(await contentsOf(driver))
    // What lies outside the range can go at any time, and so can what has lapsed.
    for await (const key of driver.ledger.outOfRangeKeys()) driver.state.delete(key)
    for (const { state, ledger } of [driver, joined]) {
      for await (const key of deleteExpired(state, () => ledger.logTime)) expect(state.get(key)).toBeUndefined()
    }
    await driver.reopen()
    expect(await wholeOf(driver.state)).toBe(await wholeOf(joined.state))
    await joined.reopen()
    expect(await contentsOf(joined)).toEqual(await contentsOf(driver))
  }
  // Otherwise the comparison says little.
  expect(applied).toBeGreaterThan(0)
})
