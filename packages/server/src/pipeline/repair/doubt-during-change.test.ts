// A replica in doubt while members change: they may wait for each other. The disks are as the simulator of the whole system
// left them when it found that out, event by event.
import { readU32, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { encodeMembershipChange, entryKinds, group0 } from '@cipherlog/format'
import { walRecordBytes, walRecordHeaderBytes, walSegmentHeaderBytes } from '@cipherlog/format/wal-record'
import type { ConfChange, ConfChangeSingle } from '@cipherlog/raft'
import { createMemoryDisk, createMemoryWal, type MemoryDisk } from '@cipherlog/storage'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it } from 'vitest'
import { createdAt, idOf } from '../fixtures/cluster.fixture.ts'
import { RaftCluster } from '../consensus/raft-cluster.fixture.ts'

useScheduler()

interface Event {
  readonly kind: number
  readonly payload: Uint8Array
}
const written: Event = { kind: entryKinds.commandBundle, payload: utf8('sealed') }
const change = (transition: ConfChange['transition'], type: ConfChangeSingle['type'], name: string): Event => ({
  kind: entryKinds.membership,
  payload: encodeMembershipChange({ transition, changes: [{ type, peer: toHex(idOf(name)) }] }),
})
/** The leader leaves a joint configuration by itself. */
const left: Event = { kind: entryKinds.membership, payload: new Uint8Array(0) }

/** The log of a replica: term and vote, one record for each of `events`, and the last known commit index. */
async function diskOf(name: string, commit: number, events: readonly Event[]): Promise<MemoryDisk> {
  const disk = createMemoryDisk()
  const wal = createMemoryWal({ identity: { cluster: new Uint8Array(32), peerId: idOf(name) } }, disk)
  await wal.open()
  const batch = { group: group0, fencingTerm: 1, entries: [] }
  const hardState = { term: 1, votedFor: toHex(idOf('r1')), commit: 0 }
  await wal.append({ ...batch, hardState })
  for (const [at, { kind, payload }] of events.entries()) {
    const ref = { index: at + 1, term: 1, kind, time: createdAt, bytes: payload.length, digest: sha256(payload) }
    await wal.append({ ...batch, entries: [{ ref, payload }] })
  }
  await wal.append({ ...batch, hardState: { ...hardState, commit } })
  await wal.close()
  return disk
}

/** The headers of records `from` to `to` are unreadable from now on, and so are their copies; record 0 holds the vote. */
function lose(disk: MemoryDisk, from: number, to = Infinity): void {
  const [refs, wal] = ['.refs', '.wal'].map((ending) => disk.paths().find((path) => path.endsWith(ending))!)
  const offsets: number[] = []
  disk.damage(refs!, (copies) => {
    let offset = walSegmentHeaderBytes
    for (let at = walSegmentHeaderBytes, record = 0; at < copies.length; at += walRecordHeaderBytes, record++) {
      const bytes = walRecordBytes(readU32(copies, at))
      if (record >= from && record <= to) {
        offsets.push(offset)
        copies.fill(0xee, at, at + walRecordHeaderBytes)
      }
      offset += bytes
    }
    return copies
  })
  disk.damage(wal!, (bytes) => {
    for (const offset of offsets) bytes.fill(0xee, offset, offset + walRecordHeaderBytes)
    return bytes
  })
}

describe('a recovering replica whose vote is needed for a membership change', () => {
  let raft: RaftCluster
  afterEach(() => raft.stop())

  /** Restores the power. Then there must be a leader, and its commits must reach every replica. */
  async function expectService(disks: Readonly<Record<string, MemoryDisk>>, inDoubt: string): Promise<void> {
    raft = new RaftCluster(Object.keys(disks))
    for (const [name, disk] of Object.entries(disks)) await raft.startNode(name, disk)
    const nodes = [...raft.nodes.values()]
    expect(nodes.filter(({ replicator }) => replicator.isRecovering).map(({ name }) => name)).toEqual([inDoubt])
    const leader = await raft.elect()
    const outcome = await leader.replicator.propose(entryKinds.commandBundle, utf8('at last'))
    expect(outcome.outcome).toBe('committed')
    for (let tick = 0; tick < 30; tick++) {
      raft.tick()
      await raft.settle()
    }
    const { commitIndex, configuration } = leader.replicator.status()
    for (const { replicator, faults } of nodes) {
      expect(replicator.status()).toMatchObject({ commitIndex, configuration })
      expect(faults).toEqual([])
    }
    expect(configuration).toMatchObject({
      voters: Object.keys(disks)
        .map((name) => toHex(idOf(name)))
        .sort(),
    })
    expect(configuration.votersOutgoing).toEqual([])
  }

  it('is answered by a replica that does not yet know of a third voter', async () => {
    // r1 leads. r3 is taken out, comes back as a learner and votes again; r1 knows that the last is committed, nobody else does.
    const events = [written, change('auto', 'remove', 'r3'), change('auto', 'addLearner', 'r3')]
    events.push(change('auto', 'addVoter', 'r3'))
    const disks = {
      r1: await diskOf('r1', 2, events),
      r2: await diskOf('r2', 3, events),
      r3: await diskOf('r3', 1, events),
    }
    // Power fails everywhere, and r1's disk loses its entries.
    lose(disks.r1, 1, events.length)
    await expectService(disks, 'r1')
  })

  it('is answered by replicas that do not yet know that a joint configuration has ended', async () => {
    // r3 leads. r2 is taken out, and comes back by two joint changes; r1 and r2 do not know that the second is over.
    const events = [written, change('auto', 'remove', 'r2'), change('jointImplicit', 'addLearner', 'r2'), left]
    events.push(change('jointImplicit', 'addVoter', 'r2'), left)
    const disks = {
      r1: await diskOf('r1', 5, events),
      r2: await diskOf('r2', 3, events),
      r3: await diskOf('r3', 3, events),
    }
    // Power fails, and r3's disk loses the end of its log.
    lose(disks.r3, 5)
    await expectService(disks, 'r3')
  })
})
