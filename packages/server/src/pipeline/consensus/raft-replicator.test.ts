import { errorCode, every, utf8, utf8ToString } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Message } from '@cipherlog/raft'
import { clock, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it, vi } from 'vitest'
import type { Leadership, Replicator } from '../../replicator.ts'
import { createdAt } from '../fixtures/cluster.fixture.ts'
import { MemoryReplicator, type MemoryLog } from './memory-replicator.fixture.ts'
import { RaftCluster, type RaftNode } from './raft-cluster.fixture.ts'
import { replicatorContract } from './replicator.contract.fixture.ts'

useScheduler()

replicatorContract('one node in memory', () => {
  const log: MemoryLog = { entries: [], term: 0 }
  const leader = new MemoryReplicator({ log, id: 'me', now: () => createdAt })
  leader.lead()
  return Promise.resolve({ leader, followers: [], stop: async () => leader.stop() })
})

for (const names of [['r1'], ['r1', 'r2', 'r3']]) {
  replicatorContract(`Raft, ${names.length} node${names.length > 1 ? 's' : ''}`, async () => {
    const raft = await RaftCluster.start(names)
    const leader = await raft.elect()
    const followers = [...raft.nodes.values()].filter((node) => node !== leader).map(({ replicator }) => replicator)
    await raft.settle()
    // Followers learn the last commit index with a heartbeat.
    const stopBeat = every(clock, 2, () => leader.replicator.tick())
    return {
      leader: leader.replicator,
      followers,
      stop: async () => {
        stopBeat()
        await raft.stop()
      },
    }
  })
}

describe('RaftReplicator', () => {
  let raft: RaftCluster
  afterEach(() => raft.stop())

  const kind = 3
  const textsOf = async (replicator: Replicator): Promise<string[]> =>
    (await replicator.committed(1, 1 << 20)).map(({ payload }) => utf8ToString(payload))
  const others = (leader: RaftNode): string[] => [...raft.nodes.keys()].filter((name) => name !== leader.name)

  it('keeps payloads in memory until they are applied and every follower has them', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const { replicator, wal, ...leader } = await raft.elect()
    await raft.settle()
    raft.cut([...raft.nodes.keys()].find((name) => name !== leader.name)!)
    const first = replicator.status().lastIndex + 1
    for (let n = 0; n < 20; n++) await replicator.propose(kind, utf8(`${n}`.padEnd(1000)))
    const read = vi.spyOn(wal, 'read')
    const tickAndRead = async (): Promise<number> => {
      for (let tick = 0; tick < 3; tick++) await raft.settle().then(() => raft.tick([leader.name]))
      read.mockClear()
      expect(await replicator.committed(first, 1 << 20)).toHaveLength(20)
      return read.mock.calls.length
    }
    const applyAll = () => replicator.committed(replicator.status().commitIndex, 1)
    await applyAll()
    expect(await tickAndRead()).toBe(0)
    raft.heal()
    expect(await tickAndRead()).toBe(0)
    await applyAll()
    expect(await tickAndRead()).toBe(1)
  })

  it('acknowledges no entry until a quorum holds it', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    await raft.settle()
    raft.cut(leader.name)
    let settled = false
    void leader.replicator.propose(kind, utf8('alone')).then(() => (settled = true))
    await raft.settle(50)
    expect(settled).toBe(false)
    expect(leader.replicator.status().lastIndex).toBe(leader.replicator.status().commitIndex + 1)
    raft.heal()
    raft.tick()
    await raft.settle(50)
    expect(settled).toBe(true)
  })

  it('returns the context of a proposal once, with its entry, and only on the proposing replica', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    const carried = { known: true }
    const proposed = leader.replicator.propose(kind, utf8('one'), carried)
    await raft.settle()
    raft.tick()
    await raft.settle()
    const { index } = (await proposed) as { index: number }
    const at = async ({ replicator }: RaftNode) => (await replicator.committed(index, 1))[0]
    expect((await at(leader))?.carried).toBe(carried)
    for (const node of raft.nodes.values()) expect(await at(node)).toMatchObject({ index, carried: undefined })
  })

  it('reports an unknown outcome when a later leader overwrites an entry', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const old = await raft.elect()
    await raft.settle()
    raft.cut(old.name)
    const lost = old.replicator.propose(kind, utf8('lost'))
    const successor = await raft.elect(others(old))
    expect(await successor.replicator.propose(kind, utf8('kept'))).toMatchObject({ outcome: 'committed' })
    raft.heal()
    for (let i = 0; i < 5; i++) {
      raft.tick([successor.name])
      await raft.settle()
    }
    expect(await lost).toEqual({ outcome: 'unknown' })
    expect(await textsOf(old.replicator)).toEqual(await textsOf(successor.replicator))
    expect(await textsOf(old.replicator)).toContain('kept')
  })

  it('reports an entry as committed if a later leader commits it', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const old = await raft.elect()
    await raft.settle()
    // The followers get the entry, their answers are lost.
    raft.deafen(old.name)
    const proposed = old.replicator.propose(kind, utf8('carried over'))
    await raft.settle()
    raft.cut(old.name)
    const successor = await raft.elect(others(old))
    const texts = await textsOf(successor.replicator)
    expect(texts).toContain('carried over')
    raft.heal()
    for (let i = 0; i < 5; i++) {
      raft.tick([successor.name])
      await raft.settle()
    }
    expect(await proposed).toEqual({ outcome: 'committed', index: texts.indexOf('carried over') + 1 })
  })

  it('confirms no read on a leader that was deposed without knowing it', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const old = await raft.elect()
    await raft.settle()
    raft.cut(old.name)
    const reading = old.replicator.readBarrier().then(
      () => 'confirmed',
      (error: unknown) => errorCode(error),
    )
    const successor = await raft.elect(others(old))
    await successor.replicator.propose(kind, utf8('newer'))
    raft.heal()
    for (let i = 0; i < 5; i++) {
      raft.tick([successor.name])
      await raft.settle()
    }
    expect(await reading).toBe('ERR_NOT_LEADER')
    expect(old.replicator.leadingSince()).toBeUndefined()
  })

  it('takes one round of heartbeats for reads that arrive together', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const { replicator } = await raft.elect()
    await raft.settle()
    const receivers = [...raft.nodes.values()].map((node) => vi.spyOn(node.replicator, 'receive'))
    await Promise.all([replicator.readBarrier(), replicator.readBarrier()])
    await raft.settle()
    expect(receivers.flatMap(({ mock }) => mock.calls)).toHaveLength(4)
  })

  it('lets no read share a barrier that has begun', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    await raft.settle()
    const follower = raft.nodes.get(others(leader)[0]!)!.replicator
    // The answer to the first read is on its way while a write is acknowledged.
    const held = vi.spyOn(follower, 'receive').mockReturnValue()
    const early = follower.readBarrier()
    await raft.settle()
    await leader.replicator.propose(kind, utf8('acknowledged'))
    const { commitIndex } = leader.replicator.status()
    const late = follower.readBarrier()
    const { calls } = held.mock
    held.mockRestore()
    for (const call of calls) follower.receive(...call)
    expect(await early).toBeLessThan(commitIndex)
    expect(await late).toBe(commitIndex)
  })

  it('leads from the index of its own no-op, which follows everything that earlier leaders committed', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const first = await raft.elect()
    const committed = await first.replicator.propose(kind, utf8('of the first term'))
    await raft.settle()
    raft.cut(first.name)
    const second = await raft.elect(others(first))
    const since = second.replicator.leadingSince()!
    expect(committed).toMatchObject({ outcome: 'committed' })
    expect(since).toBeGreaterThan((committed as { index: number }).index)
    const [noOp] = await second.replicator.committed(since, 1)
    expect(noOp).toMatchObject({ kind: 32, index: since })
  })

  it('handles calls from a leadership listener after the effects of the step', async () => {
    raft = await RaftCluster.start(['r1'])
    const node = raft.nodes.get('r1')!
    const seen: Leadership[] = []
    const outcomes: Promise<unknown>[] = []
    node.replicator.onLeadershipChange((leadership) => {
      seen.push(leadership)
      if (leadership.role === 'leader') outcomes.push(node.replicator.propose(kind, utf8('at once')))
    })
    await raft.elect()
    await raft.settle()
    expect(await Promise.all(outcomes)).toEqual([{ outcome: 'committed', index: 2 }])
    expect(await textsOf(node.replicator)).toEqual(['', 'at once'])
    expect(seen.filter(({ role }) => role === 'leader')).toHaveLength(1)
    expect(node.faults).toEqual([])
  })

  it('restarts from its log, and delivers only entries that it knows to be committed', async () => {
    raft = await RaftCluster.start(['r1'])
    const before = await raft.elect()
    await before.replicator.propose(kind, utf8('kept'))
    await raft.stop()
    const after = await raft.startNode('r1', before.disk)
    expect(after.replicator.leadingSince()).toBeUndefined()
    await raft.elect()
    expect(await textsOf(after.replicator)).toEqual(['', 'kept', ''])
  })

  it('refuses mismatched payloads and malformed messages, and blames the sender', async () => {
    raft = await RaftCluster.start(['r1', 'r2'])
    const [{ replicator, faults, id }, from] = [raft.nodes.get('r1')!, raft.nodes.get('r2')!.id]
    const ref = { term: 1, index: 1, kind, time: createdAt, bytes: 3, digest: sha256(utf8('abc')) }
    const append: Message = {
      type: 'append',
      from,
      to: id,
      term: 1,
      prevLogIndex: 0,
      prevLogTerm: 0,
      entries: [ref],
      leaderCommit: 0,
    }
    const codeOf = (message: Message, payloads: Uint8Array[]): string | undefined => {
      try {
        replicator.receive(message, payloads)
        return undefined
      } catch (error) {
        return errorCode(error)
      }
    }
    expect(codeOf(append, [])).toBe('ERR_PEER_PAYLOAD')
    expect(codeOf(append, [utf8('abd')])).toBe('ERR_PEER_PAYLOAD')
    expect(codeOf(append, [utf8('abcd')])).toBe('ERR_PEER_PAYLOAD')
    expect(codeOf({ ...append, entries: [{ ...ref, index: 2 }] }, [utf8('abc')])).toBe('ERR_RAFT_MESSAGE')
    expect(replicator.status().lastIndex).toBe(0)
    expect(codeOf(append, [utf8('abc')])).toBeUndefined()
    expect(replicator.status().lastIndex).toBe(1)
    expect(faults).toEqual([])
  })

  it('stops at a failed write, and does not acknowledge that write', async () => {
    raft = await RaftCluster.start(['r1'])
    const node = await raft.elect()
    node.disk.fault = ({ kind: operation }) => (operation === 'write' ? 'fail' : undefined)
    expect(await node.replicator.propose(kind, utf8('never durable'))).toEqual({ outcome: 'unknown' })
    expect(node.faults.map(errorCode)).toEqual(['ERR_STORAGE_FAILED'])
    node.disk.fault = () => undefined
    expect((await node.replicator.propose(kind, utf8('after'))).outcome).toBe('dropped')
    expect(node.faults).toHaveLength(1)
  })

  it('neither votes nor fetches a snapshot while it is not participating', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    raft.tick([leader.name])
    await raft.settle()
    const [recovering, third] = others(leader).map((name) => raft.nodes.get(name)!) as [RaftNode, RaftNode]
    const { configuration: confState, term, commitIndex: index } = recovering.replicator.status()
    const [hardState, base] = [
      { term, votedFor: undefined, commit: index },
      { index, term, time: createdAt },
    ]
    const persisted = { hardState, base, refs: [], applied: index, confState, confIndex: index }
    recovering.replicator.suspend({ persisted, addresses: new Map() })
    const offers: number[] = []
    recovering.replicator.onSnapshotOffer({
      fetch: ({ index }) => Promise.resolve(offers.push(index) === 0),
      install: () => Promise.resolve(),
      installed: () => undefined,
    })
    const meta = { index: 9, term, time: createdAt, confState, digest: sha256(utf8('snapshot')) }
    recovering.replicator.receive({ type: 'snapshot', from: leader.id, to: recovering.id, term, meta }, [])
    expect(offers).toEqual([])

    raft.cut(leader.name)
    for (let tick = 0; tick < 60; tick++) {
      raft.tick([recovering.name, third.name])
      await raft.settle(8)
    }
    expect(third.replicator.status().leaderId).toBeUndefined()
  })

  it('drops proposals as busy while too much is uncommitted', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    await raft.settle()
    raft.cut(leader.name)
    const outcomes: string[] = []
    for (let i = 0; i < 6; i++) {
      void leader.replicator.propose(kind, new Uint8Array(1024 * 1024)).then((outcome) => {
        outcomes.push(outcome.outcome === 'dropped' ? outcome.reason : outcome.outcome)
      })
    }
    await raft.settle()
    expect(outcomes).toEqual(['busy', 'busy'])
  })

  it('reads evicted entries from the log, and sends them in order', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    await raft.settle()
    const [behind] = others(leader)
    raft.cut(behind!)
    for (let i = 0; i < 40; i++) {
      const payload = new Uint8Array(8 * 1024).fill(i)
      expect((await leader.replicator.propose(kind, payload)).outcome).toBe('committed')
    }
    raft.heal()
    const { replicator } = raft.nodes.get(behind!)!
    for (let i = 0; i < 400 && replicator.status().commitIndex < leader.replicator.status().commitIndex; i++) {
      raft.tick([leader.name])
      await raft.settle(10)
    }
    const { commitIndex } = leader.replicator.status()
    expect(replicator.status().commitIndex).toBe(commitIndex)
    const payloads: Uint8Array[] = []
    while (payloads.length < commitIndex) {
      payloads.push(...(await replicator.committed(payloads.length + 1, 1024)).map(({ payload }) => payload))
    }
    expect(payloads.slice(1).map((payload) => [payload.length, payload[0], payload.at(-1)])).toEqual(
      Array.from({ length: 40 }, (_, i) => [8192, i, i]),
    )
  })
})
