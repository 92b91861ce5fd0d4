import { decode, encode, toHex, utf8 } from '@cipherlog/core'
import { commandBundle, signedCommandBundle, successorStart, type ListedErasures } from '@cipherlog/format'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { firstGroup, opening, split, wordOf } from '../fixtures/groups.fixture.ts'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { erasedAtStart } from './erasures.ts'
import { restoredSuccessor } from '../logs/lost-group.ts'
import { registryProposal } from '../plan/root-sync.ts'
import { endOf, endsOf, newReplicas } from '../fixtures/restored.fixture.ts'

const keyOf = (name: string) => opaque(`key ${name}`, 33)
const listed = (names: readonly string[], subjects: readonly string[] = []): ListedErasures => ({
  names: names.map((name) => ['orders', keyOf(name)]),
  subjects: subjects.map(utf8),
})
const erasedIn = ({ ledger }: LedgerDriver, of: LedgerDriver, leaf: number): number[] => {
  const { signed } = of.leaves[leaf]!
  return ledger.erasures.of(leaf, decode(commandBundle, decode(signedCommandBundle, signed)[0]))
}

/** A log with values of two names, and one under a subject. */
async function written(rulesVersion = 3) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const old = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await old.apply(alice.open())
  const envelope = alice.envelope()
  if (rulesVersion < 3) return { cluster, old, alice, envelope: envelope.id, ofAda: envelope.id, leaf: 0 }
  const ofAda = alice.envelope({ subject: 'ada' })
  await old.apply(alice.bundle([envelope, ofAda]))
  const leaf = old.ledger.treeSize
  await old.apply(alice.bundle([alice.put('a', envelope.id), alice.put('b', envelope.id), alice.put('c', ofAda.id)]))
  await old.mark()
  return { cluster, old, alice, envelope: envelope.id, ofAda: ofAda.id, leaf }
}

describe('a log that is restored from a backup', () => {
  test('omits the erasures that its group start lists, and keeps everything else', async () => {
    const { cluster, old, envelope, ofAda, leaf } = await written()
    const erasures = listed(['a', 'never written'], ['ada', 'nobody'])
    const next = await old.restored(cluster.groupStart(old.ledger, endOf(old), newReplicas, { erasures }))
    const { ledger } = next
    expect(['a', 'b', 'c'].map((name) => ledger.reads.value('orders', keyOf(name)) !== undefined)).toEqual([
      false,
      true,
      false,
    ])
    expect(ledger.reads.envelope(ofAda)!.wraps).toHaveLength(0)
    expect(ledger.reads.envelope(envelope)!.wraps.length).toBeGreaterThan(1000)
    expect(erasedIn(next, old, leaf)).toEqual([0, 2])
    expect(ledger.erasures.newest).toEqual({ generation: 1, leaf: 0, command: 0 })
    // Replicas look for these in the old trail.
    const found = []
    for await (const each of erasedAtStart(next.state, ledger)) found.push(toHex(Object.values(each)[0] as Uint8Array))
    expect(found.sort()).toEqual([keyOf('a'), keyOf('never written'), ofAda].map(toHex).sort())
  })

  test('keeps what is written later under the same names, after a restart too', async () => {
    const { cluster, old, envelope } = await written()
    const erasures = listed(['a'])
    const next = await old.restored(cluster.groupStart(old.ledger, endOf(old), newReplicas, { erasures }))
    const alice = new Writer(cluster, 'alice', next.ledger)
    const { size: treeSize, rootHash } = next.closed[0]!
    await next.apply(alice.open({ seen: { treeSize, rootHash }, number: 9 }))
    const leaf = next.ledger.treeSize
    await next.apply(alice.bundle([alice.put('a', envelope)]))
    await next.mark()
    await next.reopen()
    expect(next.ledger.reads.value('orders', keyOf('a'))).toBeDefined()
    expect(erasedIn(next, next, leaf)).toEqual([])
  })

  test('rejects a list under rules without erasures', async () => {
    const { cluster, old } = await written(2)
    const start = cluster.groupStart(old.ledger, endOf(old), newReplicas, { erasures: listed(['a']) })
    await expect(old.restored(start)).rejects.toMatchObject({ code: 'ERR_VERIFY_GROUP_START' })
  })
})

test('each group of a restored cluster omits the listed erasures in its range', async () => {
  const { cluster, root, group, writer, envelope } = await firstGroup()
  await group.apply(opening(writer, group))
  const ofAda = writer.envelope({ subject: 'ada' })
  await group.apply(writer.bundle([ofAda]))
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'of ada']
  await group.apply(writer.bundle(names.map((name) => writer.put(name, name === 'of ada' ? ofAda.id : envelope))))
  const halves = await split(root, group, 1, routingKeyOf('orders', Uint8Array.of(0x80)))
  const event = cluster.event({ type: 'backup' })
  await root.apply(keyEvent(event))
  for (const half of halves) await half.apply(registryProposal(wordOf(root), [event]))
  const changes = { groups: endsOf(halves), erasures: listed(names.slice(1, -1), ['ada']) }
  const next = await root.restored(cluster.groupStart(root.ledger, endOf(root), newReplicas, changes))
  const restored = []
  for (const [i, half] of halves.entries()) restored.push(await half.restoredGroup(next, next.ledger.successors[i]!))
  const valuesIn = (drivers: readonly LedgerDriver[]): string[][] =>
    drivers.map(({ ledger }) =>
      names.filter(
        (name) =>
          rangeContains(ledger.range!, routingKeyOf('orders', keyOf(name))) &&
          ledger.reads.value('orders', keyOf(name)) !== undefined,
      ),
    )
  const before = valuesIn(halves)
  expect(before.map(({ length }) => length > 1)).toEqual([true, true])
  expect(before.flat().sort()).toEqual(names)
  expect(valuesIn(restored).flat()).toEqual(['a'])
  for (const { ledger } of restored) {
    expect(ledger.reads.envelope(ofAda.id)!.wraps).toHaveLength(0)
    expect(ledger.erasures.newest).toEqual({ generation: ledger.generation, leaf: 0, command: 0 })
  }
})

test('a group that operators restore omits the erasures that their event lists', async () => {
  const { cluster, root, group, writer, envelope } = await firstGroup()
  await group.apply(opening(writer, group))
  await group.apply(writer.bundle([writer.put('a', envelope), writer.put('b', envelope)]))
  await group.mark()
  const start = encode(successorStart, {
    version: 2,
    cluster: cluster.id,
    group: idOf('behind it'),
    generation: root.ledger.directory!.nextGeneration,
    height: 2,
    from: new Uint8Array(0),
    order: 0,
    predecessors: [{ origin: group.ledger.origin, end: endOf(group) }],
    registryHead: root.ledger.registry.head,
    startedAt: group.ledger.logTime,
  })
  const erasures = listed(['a'])
  await root.apply(keyEvent(cluster.event({ type: 'restoreGroup', start, members: [idOf('r1')], erasures })))
  await root.mark()
  const { ledger } = await group.restoredGroup(root, restoredSuccessor(root.ledger.registry, idOf('behind it'))!)
  expect(ledger.reads.value('orders', keyOf('a'))).toBeUndefined()
  expect(ledger.reads.value('orders', keyOf('b'))).toBeDefined()
})
