import { decode } from '@cipherlog/core'
import {
  batchRecord,
  leafKinds,
  leafRecord,
  storedValue,
  successorStart,
  unsignedLeaf,
  verdicts,
} from '@cipherlog/format'
import { sha256 } from '@cipherlog/crypto/hash'
import { keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { firstGroup, groups, opening, wordOf } from '../fixtures/groups.fixture.ts'
import { contentsOf } from '../fixtures/ledger-driver.fixture.ts'
import { registryProposal } from '../plan/root-sync.ts'

const refused = (code: string) => ({ outcome: 'refused', error: { code } })

describe('a group', () => {
  test('begins at log index 1 with a group start and a batch record, and inherits the data of its predecessor', async () => {
    const { root, group } = await firstGroup()
    const { ledger, leaves } = group
    expect(ledger).toMatchObject({ treeSize: 2, appliedIndex: 1, generation: 1, range: { from: new Uint8Array(0) } })
    const [start] = decode(unsignedLeaf, leaves[0]!.signed)
    expect(start).toEqual(root.ledger.successors[0]!.start)
    expect(decode(leafRecord, leaves[0]!.record)).toEqual({
      kind: leafKinds.groupStart,
      group: decode(successorStart, start).group,
      logIndex: 1,
      logTime: root.now,
      digest: sha256(leaves[0]!.signed),
    })
    expect(decode(batchRecord, leaves[1]!.record)).toMatchObject({
      firstLeaf: 0,
      registryHead: root.ledger.registry.head,
    })
    expect(decode(storedValue, ledger.reads.value('orders', opaque('key a', 33))!)).toMatchObject({ command: 1 })
    expect(ledger.reads.cell('revenue', opaque('key x', 33))?.cell.slices[0]?.count).toBe(1)
    expect(ledger.registry.groups).toBeDefined()
  })

  test('accepts only bundles of its own sessions, and returns the stored answers of its predecessor', async () => {
    const { cluster, root, alice, group, writer, envelope, last } = await firstGroup()
    expect(await group.commit(last)).toMatchObject(refused('ERR_OTHER_GROUP'))
    expect(group.ledger.reads.sessions(alice.id)).toEqual({ highWaterMark: 0, open: [] })
    const ended = root.ledger.group
    expect(group.ledger.reads.sessions(alice.id, ended)).toEqual({
      highWaterMark: 1,
      open: [{ number: 1, lastSequence: 4 }],
    })
    expect(group.ledger.reads.lastAnswer(alice.id, 1, ended)?.digest).toEqual(sha256(last.signed))
    expect(group.ledger.reads.lastAnswer(alice.id, 1)).toBeUndefined()

    expect(await group.apply(opening(writer, group))).toEqual([verdicts.applied])
    const bundle = writer.bundle([writer.put('a', envelope), writer.add('x')])
    expect(await group.apply(bundle)).toEqual([verdicts.applied, verdicts.applied])
    expect(await group.commit(bundle)).toMatchObject({ outcome: 'duplicate' })
    await group.mark()
    expect(decode(storedValue, group.ledger.reads.value('orders', opaque('key a', 33))!)).toMatchObject({
      generation: 1,
    })
    expect(group.ledger.reads.cell('revenue', opaque('key x', 33))?.cell.slices[0]?.count).toBe(2)

    const before = await contentsOf(group.state)
    await group.reopen()
    expect(await contentsOf(group.state)).toBe(before)
    expect(group.ledger.reads.sessions(alice.id)).toEqual({ highWaterMark: 1, open: [{ number: 1, lastSequence: 2 }] })
    expect(await group.commit(keyEvent(cluster.event(groups)))).toMatchObject(refused('ERR_OTHER_GROUP'))
  })

  test('syncs key events from its registry leaf on', async () => {
    const { cluster, root, group, writer } = await firstGroup()
    await group.apply(opening(writer, group))
    const zoe = new Writer(cluster, 'zoe', group.ledger)
    const events = [
      cluster.event(cluster.addClient('zoe', [{ namespaces: 'revenue', operations: ['add'] }])),
      cluster.event({ type: 'revokeClient', client: idOf('alice'), reason: 'left' }),
    ]
    for (const event of events) await root.apply(keyEvent(event))
    await root.mark()
    expect(await group.commit(opening(zoe, group))).toMatchObject(refused('ERR_CLIENT_UNKNOWN'))
    expect(await group.apply(writer.bundle([writer.add('x')]))).toEqual([verdicts.applied])
    expect(await group.commit(registryProposal(wordOf(root), events.slice(0, 1)))).toMatchObject(
      refused('ERR_REGISTRY_NUMBER'),
    )
    const word = registryProposal(wordOf(root, group.ledger.group), events)
    expect(await group.apply(word)).toEqual([])
    expect(await group.commit(word)).toMatchObject(refused('ERR_REGISTRY_NUMBER'))
    expect(await group.apply(opening(zoe, group))).toEqual([verdicts.applied])
    expect(await group.apply(writer.bundle([writer.add('x')]))).toEqual([verdicts.revoked])
    await group.mark()
    expect(group.batchRecord.registryHead).toEqual(root.ledger.registry.head)
    await group.reopen()
    expect(group.ledger.registry.head).toEqual(root.ledger.registry.head)
    expect(group.ledger.registry.client(idOf('alice'))?.revoked?.reason).toBe('left')
  })

  test('refuses bundles when its attestation of the root log is too old', async () => {
    const { root, group, writer } = await firstGroup()
    await group.apply(opening(writer, group))
    group.now += 60_000
    expect(await group.apply(writer.bundle([writer.add('x')]))).toEqual([verdicts.applied])
    const late = writer.bundle([writer.add('x')])
    group.now += 1
    expect(await group.commit(late)).toMatchObject(refused('ERR_GROUP_STALE'))
    // The word is as old as the signatures of the cosigners, whenever it comes.
    expect(await group.commit(registryProposal(wordOf(root), []))).toMatchObject(refused('ERR_GROUP_WORD'))
    const signedAt = group.now + 2_000
    expect(group.ledger.role.attestedAt).toBe(root.now)
    await group.apply(registryProposal(wordOf(root, undefined, { timeMs: signedAt }), []))
    expect(group.ledger.role.attestedAt).toBe(Math.floor(signedAt / 1000) * 1000)
    expect(await group.apply(late)).toEqual([verdicts.applied])
  })
})
