import { encode } from '@cipherlog/core'
import { successorStart, type KeyOperation, type SuccessorStart } from '@cipherlog/format'
import { keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { beforeEach, describe, expect, test } from 'vitest'
import { firstGroup, joinedLate, opening, wordOf } from '../fixtures/groups.fixture.ts'
import { restoredSuccessor } from './lost-group.ts'
import { registryProposal } from '../plan/root-sync.ts'
import { endOf } from '../fixtures/restored.fixture.ts'

const refused = (code: string) => ({ outcome: 'refused', error: { code } })

describe('a group that has permanently lost its majority', () => {
  let parts: Awaited<ReturnType<typeof firstGroup>>
  let start: SuccessorStart
  const event = (changes: Partial<SuccessorStart> = {}, peers = ['r1']): Uint8Array => {
    const operation: KeyOperation = {
      type: 'restoreGroup',
      start: encode(successorStart, { ...start, ...changes }),
      members: peers.map((peer) => idOf(peer)),
    }
    return parts.cluster.event(operation, { keep: false })
  }
  beforeEach(async () => {
    parts = await firstGroup()
    const { cluster, root, group, writer, envelope } = parts
    await group.apply(opening(writer, group))
    await group.apply(writer.bundle([writer.put('a', envelope), writer.add('x')]))
    await group.mark()
    const { origin, logTime } = group.ledger
    start = {
      version: 2,
      cluster: cluster.id,
      group: idOf('the group behind it'),
      generation: root.ledger.directory!.nextGeneration,
      height: 2,
      from: new Uint8Array(0),
      order: 0,
      predecessors: [{ origin, end: endOf(group) }],
      registryHead: root.ledger.registry.head,
      startedAt: logTime,
    }
  })

  test('continues with its data on a surviving node, and the old group stops serving', async () => {
    const { cluster, root, group, envelope } = parts
    const signed = event()
    await root.apply(keyEvent(signed))
    await root.mark()
    const { entries } = root.ledger.directory!
    expect(entries.slice(1)).toMatchObject([
      { successors: [start.group], recorded: endOf(group) },
      {
        number: 2,
        group: start.group,
        generation: start.generation,
        members: { members: [{ peerId: idOf('r1') }], quorum: 1 },
      },
    ])
    expect((await joinedLate(root)).ledger.directory!.entries).toEqual(entries)

    const { ledger } = await group.restoredGroup(root, restoredSuccessor(root.ledger.registry, start.group)!)
    expect(ledger.reads.value('orders', opaque('key a', 33))).toBeDefined()
    expect(ledger.range).toEqual({ from: new Uint8Array(0) })

    // The others come back after all.
    await group.apply(registryProposal(wordOf(root, group.ledger.group), [signed]))
    const late = new Writer(cluster, 'alice', group.ledger)
    expect(await group.commit(late.bundle([late.put('b', envelope)], { session: 1, firstSequence: 2 }))).toMatchObject(
      refused('ERR_GROUP_ENDED'),
    )
  })

  test.each<[string, () => Uint8Array]>([
    ['of another range', () => event({ from: Uint8Array.of(0x61) })],
    ['of a generation that was used', () => event({ generation: 1 })],
    ['with the id of a group that there is', () => event({ group: parts.group.ledger.group })],
    [
      'behind the root log',
      () => event({ predecessors: [{ ...start.predecessors[0]!, origin: parts.root.ledger.origin }] }),
    ],
    ['with another key event', () => event({ registryHead: { ...start.registryHead, digest: new Uint8Array(32) } })],
    ['on an unknown node', () => event({}, ['r9'])],
    ['on one node twice', () => event({}, ['r1', 'r1'])],
  ])('is not restored %s', async (_, signed) => {
    expect(await parts.root.commit(keyEvent(signed()))).toMatchObject(refused('ERR_GROUP_ORDER'))
  })
})
