import { every, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import type { Proposal } from '@cipherlog/machine'
import { createMemoryDisk, createMemoryWal } from '@cipherlog/storage'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { describe, expect, it } from 'vitest'
import { toPeerHeader } from './consensus/peer-messages.ts'
import { idOf, TestCluster, Writer } from './fixtures/cluster.fixture.ts'
import type { GroupHeader } from './groups/group-router.ts'
import { createMemberDisk, openMemoryMember } from './fixtures/member.fixture.ts'
import { groupRole } from './member-role.ts'
import type { RootLog } from './root/root-log.ts'

useScheduler()

/** A replica on disks in memory that outlive it. Its messages are dropped. */
class LoneMember {
  readonly sent: PeerHeader[] = []
  readonly #cluster: TestCluster
  readonly #log = createMemoryDisk()
  readonly #disk = createMemberDisk()
  /** Added to the time of its clock. */
  laterMs = 0

  constructor(cluster: TestCluster) {
    this.#cluster = cluster
  }

  get notes(): readonly string[] {
    return this.#disk.joinNotes
  }

  loseState(): void {
    this.#disk.state.clear()
  }

  loseTrail(): void {
    this.#disk.trail = createMemoryDisk()
  }

  async start({
    readOnly = false,
    ticking = true,
    root,
  }: { readOnly?: boolean; ticking?: boolean; root?: RootLog } = {}) {
    const identity = { cluster: this.#cluster.id, peerId: idOf('r1') }
    // Small segments, so that a log which is compacted loses some.
    const wal = createMemoryWal({ identity, segmentBytes: 4096 }, this.#log)
    const opened = await wal.open()
    const contents = opened.group(group0)
    const member = await openMemoryMember(
      {
        cluster: this.#cluster,
        group: group0,
        wal,
        contents: opened,
        disk: this.#disk,
        readOnly,
        clock: {
          ...clock,
          now: () => clock.now(),
          monotonic: () => clock.monotonic() + this.laterMs,
        },
        send: (_to, header) => {
          this.sent.push(header)
          return true
        },
      },
      root && groupRole(root),
    )
    const stopTicks = ticking ? every(clock, 5, () => member.tick()) : undefined
    member.start()
    return {
      member,
      contents,
      async stop() {
        stopTicks?.()
        await member.stop()
        await wal.close()
      },
    }
  }
}

describe('a replica that is not participating', () => {
  it('serves the entries in its log, and never claims to lack an entry', async () => {
    const cluster = await TestCluster.build(['r1'], 'values')
    const voter = new LoneMember(cluster)
    const before = await voter.start()
    await until(() => before.member.replicator.leadingSince() !== undefined, 'it leads')
    for (const event of cluster.setup) await before.member.replica.propose({ ...event, receipt: false })
    await until(() => before.member.replica.status().publishedSize > 2, 'a batch is in its state')
    await before.stop()

    const recovering = await voter.start({ readOnly: true })
    expect(recovering.member.replicator.isRecovering).toBe(true)
    expect(recovering.member.ledger.appliedIndex).toBeGreaterThan(0)
    const names = recovering.contents.refs.map(({ index, term, digest }) => ({ index, term, digest }))
    const unknown = { index: 1_000, term: 9, digest: new Uint8Array(32) }
    recovering.member.receive(
      toHex(idOf('r2')),
      { type: 'payloadRequest', group: group0, entries: [...names, unknown] },
      new Uint8Array(0),
    )
    await until(() => voter.sent.length > 0, 'it answers')
    expect(voter.sent).toEqual([{ type: 'payloads', group: group0, entries: recovering.contents.refs }])
    await recovering.stop()
  })
})

describe('a replica whose state is lost', () => {
  it('starts from its newest snapshot if the log no longer begins with the genesis', async () => {
    const cluster = await TestCluster.build(['r1'], 'values', 1, 8)
    const lone = new LoneMember(cluster)
    const before = await lone.start()
    await until(() => before.member.replicator.leadingSince() !== undefined, 'it leads')
    const propose = (proposal: Proposal) => before.member.replica.propose({ ...proposal, receipt: false })
    for (const event of cluster.setup) await propose(event)
    const writer = new Writer(cluster)
    await propose(writer.open())
    await propose(writer.bundle(writer.envelope()))
    while (before.member.replicator.status().compactedIndex === 0) await propose(writer.bundle(writer.put('a')))
    const { treeSize } = before.member.ledger
    await before.stop()

    lone.loseState()
    const after = await lone.start()
    expect(after.contents.baseIndex).toBeGreaterThan(0)
    await until(() => after.member.ledger.treeSize >= treeSize, 'it has applied the rest of the log')
    expect(after.member.trail.trailFrom).toBe(0)
    await after.stop()
  })
})

describe('a replica whose trail is lost', () => {
  it('publishes again, even after a cosigner change whose checkpoint no other replica has', async () => {
    const cluster = await TestCluster.build(['r1'], 'values')
    const lone = new LoneMember(cluster)
    const before = await lone.start()
    await until(() => before.member.replicator.leadingSince() !== undefined, 'it leads')
    const { replica, ledger } = before.member
    for (const event of cluster.setup) await replica.propose({ ...event, receipt: false })
    for (let change = 0; change < 2; change++) {
      await replica.propose({ ...cluster.event(cluster.cosignerSet(['r1'])), receipt: false })
      await until(() => !ledger.registry.transitionPending, 'the change is in force')
    }
    const { treeSize } = ledger
    await until(() => replica.status().publishedSize >= treeSize, 'a larger size is published')
    // The replica checks once a second for notes that it must keep.
    lone.laterMs += 2_000
    await until(() => lone.notes.length === 2, 'the notes stand beside the trail')
    await before.stop()

    lone.loseTrail()
    const after = await lone.start()
    await until(() => after.member.replica.status().publishedSize >= treeSize, 'it publishes again')
    expect(after.member.problems()).toEqual([])
    await after.stop()
  })
})

it('a new group holds an election as soon as a member starts, without waiting for a timeout', async () => {
  const lone = new LoneMember(await TestCluster.build(['r1', 'r2', 'r3'], 'values'))
  const asked = (): number => lone.sent.filter(({ type }) => type === 'preVote').length
  const { member, stop } = await lone.start({
    ticking: false,
    root: { policyChain: () => new Uint8Array(0) } as RootLog,
  })
  await until(() => asked() === 2, 'it asks both for votes')
  const other = toHex(idOf('r2'))
  member.receive(other, { type: 'replicaStatus', group: group0, trailFrom: 0 }, new Uint8Array(0))
  await until(() => asked() === 4, 'it asks again, because the other one may have begun only now')
  await stop()
})

describe('a follower whose leader closes the connection', () => {
  const [self, leader, other] = ['r1', 'r2', 'r3'].map((name) => toHex(idOf(name))) as [string, string, string]

  it('campaigns without waiting for an election timeout, but not when another peer disconnects', async () => {
    const lone = new LoneMember(await TestCluster.build(['r1', 'r2', 'r3'], 'values'))
    // No time passes for the core: its timeout never comes.
    const { member, stop } = await lone.start({ ticking: false })
    const heartbeat = toPeerHeader(
      { type: 'heartbeat', from: leader, to: self, term: 3, leaderCommit: 0, readContext: 0 },
      group0,
    ) as GroupHeader
    member.receive(leader, heartbeat, new Uint8Array(0))
    expect(member.replicator.status().leaderId).toBe(leader)
    member.peerStateChanged(other, false)
    expect(member.replicator.status().leaderId).toBe(leader)
    member.peerStateChanged(leader, false)
    expect(member.replicator.status().leaderId).toBeUndefined()
    await until(() => lone.sent.filter(({ type }) => type === 'preVote').length === 2, 'it asks both for votes')
    await stop()
  })
})
