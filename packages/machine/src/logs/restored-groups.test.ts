import { decode, equalBytes } from '@cipherlog/core'
import { storedValue, successorStart } from '@cipherlog/format'
import { originOfGroup, routingKeyOf } from '@cipherlog/registry'
import { keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { beforeAll, describe, expect, test } from 'vitest'
import { joinedLate, opening, wordOf } from '../fixtures/groups.fixture.ts'
import { contentsOf, type LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { orderProposal } from '../plan/order.ts'
import { registryProposal } from '../plan/root-sync.ts'
import { type backedUp, endOf, endsOf, newReplicas, restored } from '../fixtures/restored.fixture.ts'

const refused = (code: string) => ({ outcome: 'refused', error: { code } })

describe('a restored cluster with groups', () => {
  let parts: Awaited<ReturnType<typeof backedUp>>
  let root: LedgerDriver
  let orders: LedgerDriver
  let revenue: LedgerDriver
  beforeAll(async () => void ({ before: parts, root, lower: orders, upper: revenue } = await restored()))

  test('has a directory in which each group has a successor on the new replicas', () => {
    const { entries } = root.ledger.directory!
    const [first, second] = root.ledger.successors
    const { directory, successors } = parts.root.ledger
    const handedOver = decode(successorStart, successors[0]!.start).predecessors[0]!.end
    expect(entries.slice(0, 2)).toEqual([{ ...directory!.entries[0]!, recorded: handedOver }, directory!.entries[1]])
    expect(entries.slice(2)).toMatchObject([
      { successors: [first!.group], recorded: endOf(parts.halves[0]) },
      { successors: [second!.group], recorded: endOf(parts.halves[1]) },
      { group: first!.group, height: 3, from: new Uint8Array(0), to: routingKeyOf('p') },
      { group: second!.group, height: 3, from: routingKeyOf('p') },
    ])
    expect(entries.at(-1)!.members).toEqual(root.ledger.signers.sets.at(-1)!.set)
    const generations = entries.slice(2).map(({ generation }) => generation)
    expect(new Set(entries.slice(1).map(({ group }) => group.join()))).toHaveProperty('size', 5)
    expect(Math.min(...generations.slice(2))).toBeGreaterThan(Math.max(...generations.slice(0, 2)))
  })

  test('keeps values and sums, each in its group, and takes new ones', async () => {
    const { cluster, envelope } = parts
    const alice = new Writer(cluster, 'alice', orders.ledger)
    const key = opaque('key a', 33)
    expect(decode(storedValue, orders.ledger.reads.value('orders', key)!)).toMatchObject({ generation: 1 })
    await orders.apply(opening(alice, orders, 9))
    expect(await orders.apply(alice.bundle([alice.put('a', envelope)]))).toEqual([0])
    const { generation } = orders.ledger
    expect(decode(storedValue, orders.ledger.reads.value('orders', key)!)).toMatchObject({ generation })
    const sum = alice.add('x').head.key!
    expect(revenue.ledger.reads.cell('revenue', sum)).toBeDefined()
    expect(() => orders.ledger.reads.cell('revenue', sum)).toThrow(
      expect.objectContaining({ code: 'ERR_GROUP_RANGE' }) as Error,
    )
  })

  test('rejects bundles for the groups from before the restore, and syncs with the restored root log', async () => {
    const { cluster, halves, envelope } = parts
    const before = new Writer(cluster, 'alice', halves[0].ledger)
    expect(
      await orders.commit(before.bundle([before.put('a', envelope)], { session: 1, firstSequence: 1 })),
    ).toMatchObject(refused('ERR_OTHER_GROUP'))
    const event = cluster.event(cluster.addClient('zoe', []), {
      after: root.ledger.registry,
      seen: endOf(root),
      keep: false,
    })
    await root.apply(keyEvent(event))
    await root.mark()
    orders.now = Math.max(orders.now, root.now)
    await orders.apply(registryProposal(wordOf(root, orders.ledger.group, { replicas: ['n1', 'n2'] }), [event]))
    expect(orders.ledger.registry.head).toEqual(root.ledger.registry.head)
    // The word of the root log before the restore counts for nothing.
    expect(await orders.commit(registryProposal(wordOf(parts.root), []))).toMatchObject({ outcome: 'refused' })
  })

  test('never reuses the number of an order that may have been lost', async () => {
    const { group: id } = root.ledger.directory!.entries.at(-1)!
    const order = (number: number) =>
      orderProposal({ version: 1, number, group: id, change: { type: 'split', at: routingKeyOf('r') } })
    expect(await root.commit(order(2))).toMatchObject(refused('ERR_GROUP_ORDER'))
    await root.apply(order(root.ledger.role.lastOrder! + 1))
    expect(root.ledger.role.lastOrder).toBeGreaterThan(2 ** 32)
  })

  test('is unchanged after reopening, also from a snapshot', async () => {
    for (const driver of [root, orders, revenue]) {
      const alice = new Writer(parts.cluster, 'alice', driver.ledger)
      if (driver !== root) await driver.apply(opening(alice, driver, 20))
      await driver.mark()
      const joined = await joinedLate(driver)
      expect(joined.ledger.successors).toEqual(driver.ledger.successors)
      for await (const key of driver.ledger.outOfRangeKeys()) driver.state.delete(key)
      const before = await contentsOf(driver.state)
      await driver.reopen()
      expect(await contentsOf(driver.state)).toBe(before)
    }
  })

  test.each<[string, (groups: ReturnType<typeof endsOf>) => ReturnType<typeof endsOf>]>([
    ['leaves a group out', (groups) => groups.slice(1)],
    ['names none', () => []],
    ['names a group that had ended', ([one, two]) => [{ ...one!, group: parts.group.ledger.group }, two!]],
  ])('does not begin with a group start that %s', async (_, change) => {
    const { cluster, halves } = parts
    const groups = change(endsOf(halves))
    const start = cluster.groupStart(parts.root.ledger, endOf(parts.root), newReplicas, { groups })
    await expect(parts.root.restored(start)).rejects.toMatchObject({ code: 'ERR_VERIFY_GROUP_START' })
  })

  test('can be restored again', async () => {
    const { cluster } = parts
    const groups = endsOf([orders, revenue])
    const start = cluster.groupStart(root.ledger, endOf(root), ['o1'], { groups })
    const again = await root.restored(start)
    const next = await orders.restoredGroup(again, again.ledger.successors[0]!)
    expect(next.ledger.reads.value('orders', opaque('key b', 33))).toBeDefined()
    const origins = again.ledger.directory!.entries.map((entry) => originOfGroup(root.ledger.registry, entry))
    expect(new Set(origins).size).toBe(origins.length)
    expect(again.ledger.successors.some(({ group }) => equalBytes(group, orders.ledger.group))).toBe(false)
  })
})
