import { decode } from '@cipherlog/core'
import { directoryRootAlgorithm, group0, successorStart } from '@cipherlog/format'
import { openEntry, successorId } from '@cipherlog/registry'
import { openMemorySnapshots } from '@cipherlog/storage'
import { keyEvent } from '@cipherlog/testkit/paper-cluster'
import { cosignerSetOf } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { groups, handedOver, snapshotOf } from '../fixtures/groups.fixture.ts'
import { contentsOf, firstDifference, ledgerOptions, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'
import { Ledger } from '../ledger.ts'
import { openSnapshot } from '../open-snapshot.ts'
import { createMemoryState } from '../state/state.ts'

describe('the root log hands its data over', () => {
  test('from the leaf of the key event on, it accepts only key events and serves no reads', async () => {
    const { cluster, root: driver, alice, last } = await handedOver()
    const { ledger } = driver
    expect(ledger.range).toBeUndefined()
    const ended = { outcome: 'refused', error: { code: 'ERR_GROUP_ENDED' } }
    expect(await driver.commit(last)).toMatchObject(ended)
    expect(await driver.commit(alice.bundle([alice.add('x')]))).toMatchObject(ended)
    expect(await driver.commit(alice.open({ number: 9 }))).toMatchObject(ended)
    for (const read of [
      () => ledger.reads.value('orders', new Uint8Array(33)),
      () => ledger.reads.cell('revenue', new Uint8Array(33)),
      () => ledger.reads.cellNames('revenue', new Uint8Array(0), 10),
      () => ledger.reads.envelope(new Uint8Array(32)),
      () => ledger.reads.firstUse(alice.id, 'orders', new Uint8Array(32)),
      () => ledger.reads.sessions(alice.id),
      () => ledger.reads.lastAnswer(alice.id, 1),
    ]) {
      expect(read).toThrow(expect.objectContaining({ code: 'ERR_GROUP_ENDED' }) as Error)
    }
    expect(await driver.apply(keyEvent(cluster.event(cluster.addClient('zoe', []))))).toEqual([])
  })

  test('and its next batch record commits to a directory with the root log and its successor', async () => {
    const { cluster, root: driver } = await handedOver()
    expect(driver.ledger.successors).toEqual([])
    expect(driver.ledger.directory).toBeUndefined()
    const { size, rootHash } = (await driver.mark())!
    const { ledger, batchRecord: record } = driver
    const directory = ledger.directory!
    expect(record.stateRoot).toEqual(directory.root())
    expect(record.stateRoot![0]).toBe(directoryRootAlgorithm)
    const members = cosignerSetOf(['r1', 'r2', 'r3'])
    const [group, from] = [successorId(cluster.id, 0, 0), new Uint8Array(0)]
    expect(directory.entries.map(({ number }) => openEntry(directory.prove(number)!, record))).toEqual([
      { number: 0, group: group0, generation: 0, height: 0, from, members, successors: [group] },
      { number: 1, group, generation: 1, height: 1, from, members },
    ])
    expect(ledger.successors).toMatchObject([{ group, members, addresses: [] }])
    expect(decode(successorStart, ledger.successors[0]!.start)).toEqual({
      version: 2,
      cluster: cluster.id,
      group,
      generation: 1,
      height: 1,
      from,
      order: 0,
      predecessors: [{ origin: ledger.origin, end: { treeSize: size, rootHash } }],
      registryHead: ledger.registry.head,
      startedAt: driver.now,
    })
  })

  test('permanently: later events, a restart, a snapshot and an auditor all agree', async () => {
    const { cluster, root: driver } = await handedOver()
    await driver.mark()
    const { successors } = driver.ledger
    await driver.apply(keyEvent(cluster.event({ ...groups, registryAgeMsMax: 90_000 })))
    await driver.apply(keyEvent(cluster.event(cluster.cosignerSet(['r1', 'r2', 'r4']))))
    const closed = (await driver.mark())!
    expect(driver.ledger.directory!.entries).toHaveLength(2)
    expect(driver.ledger.successors).toEqual(successors)
    expect(
      firstDifference(
        await replayLeaves(driver.leaves),
        driver.leaves.map(({ record }) => record),
      ),
    ).toBeUndefined()

    const store = await openMemorySnapshots()
    const nobody = { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
    const { pairs, ...head } = driver.ledger.snapshot(closed)
    const snapshot = await store.write({ ...head, term: 1, confState: nobody }, pairs)
    const state = createMemoryState()
    let letters = ''
    for await (const [key, value] of store.pairs(snapshot.digest)) {
      state.put(key.slice(), value.slice())
      if (!letters.endsWith(String.fromCharCode(key[0]!))) letters += String.fromCharCode(key[0]!)
    }
    // None of the data that it has handed over.
    expect(letters).toBe('EGLdrt')

    await driver.reopen()
    const joined = await openSnapshot(state, snapshot, ledgerOptions)
    const [successor] = joined.successors
    await expect(Ledger.startSuccessor(state, successor!, ledgerOptions)).rejects.toMatchObject({
      code: 'ERR_GROUP_STATE',
    })
    for (const ledger of [driver.ledger, joined]) {
      expect(ledger.newestBatch(closed.leaf.record).rootHash).toEqual(closed.rootHash)
      expect(ledger.successors).toEqual(successors)
      expect(ledger.range).toBeUndefined()
      expect(ledger.signers.setsFor(closed.size)).toHaveLength(2)
    }
  })
  test('and may delete the data at any time, after which its state equals its snapshots', async () => {
    const { cluster, root: driver } = await handedOver()
    await driver.mark()
    const before = driver.ledger.newestBatch(driver.closed.at(-1)!.leaf.record).rootHash
    for await (const key of driver.ledger.outOfRangeKeys()) driver.state.delete(key)
    await expect(driver.successor()).rejects.toMatchObject({ code: 'ERR_GROUP_STATE' })
    expect(await contentsOf(driver.state)).toBe(await snapshotOf(driver))
    await driver.reopen()
    expect(driver.ledger.newestBatch(driver.closed.at(-1)!.leaf.record).rootHash).toEqual(before)
    await driver.apply(keyEvent(cluster.event(cluster.addClient('zoe', []))))
  })
})
