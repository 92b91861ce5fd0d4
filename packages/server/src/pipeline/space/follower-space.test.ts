import { entryKinds, group0 } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import { confStateOf, type AppendMessage } from '@cipherlog/raft'
import { expect, it } from 'vitest'
import type { ReplicatorStatus } from '../../replicator.ts'
import { encodeEntry } from '../apply/log-entries.ts'
import { TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import { DiskReserve } from './disk-reserve.ts'
import { FollowerSpace } from './follower-space.ts'

const alice = new Writer(await TestCluster.build(['r1'], 'values', 3))
const session = alice.open()
alice.bundle(alice.envelope())
const entries = {
  value: alice.bundle(alice.put('a', new Uint8Array(100_000))),
  erasure: alice.bundle(alice.erase('a')),
  session,
  'malformed bundle': { ...session, kind: entryKinds.commandBundle },
}

/** One of three voters, on a disk whose reserve has 200 MB. */
function follower(freeMegabytes: number) {
  const world = {
    space: { sizeBytes: 1e10, freeBytes: freeMegabytes * 1e6 },
    isOtherUp: true,
    term: 1,
    stored: 0,
    answers: 0,
  }
  const reserve = new DiskReserve(() => world.space)
  const configuration = confStateOf(['leader', 'other', 'self'])
  const space = new FollowerSpace({
    selfId: 'self',
    group: group0,
    reserve,
    connected: () => world.isOtherUp,
    replicator: {
      status: () => ({ configuration, leaderId: 'leader', term: world.term, commitIndex: 0 }) as ReplicatorStatus,
      termAt: (index) => (index <= world.stored ? 1 : undefined),
      receive(message) {
        world.answers++
        if (message.type === 'append') world.stored = message.entries.at(-1)?.index ?? world.stored
      },
    },
  })
  const append = (proposals: readonly Proposal[], fields: Partial<AppendMessage> = {}): void => {
    const { prevLogIndex = world.stored } = fields
    const payloads = proposals.map(encodeEntry)
    const refs = proposals.map(({ kind }, at) => ({
      kind,
      term: 1,
      index: prevLogIndex + at + 1,
      time: 0,
      bytes: payloads[at]!.length,
      digest: new Uint8Array(32),
    }))
    const envelope = { type: 'append', from: 'leader', to: 'self', term: world.term } as const
    space.receive({ ...envelope, prevLogIndex, prevLogTerm: 1, leaderCommit: 0, entries: refs, ...fields }, payloads)
  }
  return { world, reserve, space, append }
}

it.each([
  ['value', 'up', 0, 100],
  ['malformed bundle', 'up', 0, 100],
  ['erasure', 'up', 0, 50],
  ['session', 'up', 0, 12.5],
  ['value', 'down', 1, 50],
  ['value', 'down', 0, 12.5],
  ['erasure', 'down', 0, 1.5],
] as const)(
  'a %s, while the other follower is %s and the commit index is %i, leaves %d MB',
  (kind, other, leaderCommit, kept) => {
    const stored = [kept, kept + 0.3].map((free) => {
      const { world, append } = follower(free)
      world.isOtherUp = other === 'up'
      append([entries[kind]], { leaderCommit })
      return world.stored
    })
    expect(stored).toEqual([0, 1])
  },
)

it('stores the entries that fit, answers no append while it waits, and continues once there is room', () => {
  const { world, space, append } = follower(100.5)
  append([entries.value, entries.value, entries.value])
  append([])
  expect(world).toMatchObject({ stored: 2, answers: 1 })
  expect(space.problems()).toMatchObject([{ code: 'waiting-for-space' }])
  expect(space.isStuck).toBe(false)
  world.space = { ...world.space }
  append([entries.value])
  expect(world.stored).toBe(3)
  expect(space.problems()).toEqual([])
})

it('hears a new leader while it waits', () => {
  const { world, append } = follower(70)
  append([entries.value])
  append([entries.erasure], { term: 2 })
  expect(world.stored).toBe(1)
})

it('claims no room for an entry that it has already', () => {
  const { reserve, append } = follower(500)
  append([entries.value])
  const { leftBytes } = reserve
  append([entries.value], { prevLogIndex: 0 })
  expect(reserve.leftBytes).toBe(leftBytes)
})

it('keeps room for the entries that it has yet to apply', () => {
  const { world, reserve, append } = follower(900)
  reserve.countUnwritten(() => 800e6)
  append([entries.value])
  expect(world.stored).toBe(0)
})
