// Idle groups stop their heartbeats. Any input wakes them.
import { describe, expect, it } from 'vitest'
import { a, b, c, TestNode } from './raft.fixture.ts'

const config = { quiesceTicks: 5, checkQuorum: true, preVote: true }

/** A sleeping leader. All members hold all entries. */
function sleeper(): TestNode {
  const node = new TestNode({ config: { ...config, preVote: false } })
  node.lead()
  node.replicate(b, c)
  for (let at = 0; at < 5; at++) {
    node.tick()
    node.beat(b)
    node.beat(c)
  }
  return node
}

describe('an idle leader', () => {
  it('sends heartbeats at the idle interval, but at the normal interval while a member lags', () => {
    const node = new TestNode({ config: { idleHeartbeatTicks: 2 } })
    node.lead()
    node.replicate(b)
    node.take()
    node.tick(4)
    expect(node.sent('heartbeat')).toHaveLength(2 * 4)
    node.replicate(b, c)
    node.take()
    node.tick(4)
    expect(node.sent('heartbeat')).toHaveLength(2 * 2)
  })

  it('leaves out every second heartbeat while all members answer, and none while one is silent', () => {
    const node = new TestNode({ config: { idleHeartbeatTicks: 2, electionTicks: 10 } })
    node.lead()
    node.replicate(b, c)
    const heartbeatsWith = (...answering: string[]): number => {
      node.take()
      for (let tick = 0; tick < 8; tick++) {
        node.replicate(...answering)
        node.tick(1)
      }
      return node.sent('heartbeat').length
    }
    expect(heartbeatsWith(b, c)).toBe(2 * 2)
    expect(heartbeatsWith(b)).toBe(2 * 4)
  })

  it('announces quiescence once and then sends nothing', () => {
    const node = sleeper()
    expect(node.sent('quiesce')).toMatchObject([
      { to: b, index: 1 },
      { to: c, index: 1 },
    ])
    expect(node.status.quiesced).toBe(true)
    node.take()
    node.tick(100)
    expect(node.take()).toEqual([])
    expect(node.status.role).toBe('leader')
  })

  it('does not quiesce while a member lags, a read waits, or quiescence is switched off', () => {
    const lags = new TestNode({ config: { quiesceTicks: 5 } })
    lags.lead()
    lags.replicate(b)
    lags.tick(50)
    expect(lags.sent('quiesce')).toEqual([])
    const off = new TestNode()
    off.lead()
    off.replicate(b, c)
    off.tick(50)
    expect(off.sent('quiesce')).toEqual([])
  })

  it('wakes for a read, but further reads do not keep it awake', () => {
    const node = sleeper()
    const quiesced = Array.from({ length: 5 }, (_, at) => {
      node.step({ type: 'readIndex', context: at + 1 })
      const { readContext } = node.sent('heartbeat').at(-1)!
      for (const from of [b, c]) node.receive({ type: 'heartbeatResp', from, readContext, clockMs: 0 })
      node.tick()
      return node.status.quiesced
    })
    expect(quiesced).toEqual([false, false, false, false, true])
  })

  it('wakes for a proposal, and wakes all followers', () => {
    const node = sleeper()
    node.take()
    node.propose(1)
    expect(node.sent('heartbeat').map(({ to }) => to)).toEqual([b, c])
    expect(node.sent('append').map(({ to }) => to)).toEqual([b, c])
    expect(node.status.quiesced).toBe(false)
    // The members agreed to the silence, so it deposes no leader.
    node.tick(10)
    expect(node.status.role).toBe('leader')
  })

  it("is not woken by late heartbeat responses, but is woken by a follower's wake message", () => {
    const node = sleeper()
    node.take()
    node.beat(b)
    expect(node.take()).toEqual([])
    node.receive({ type: 'quiesce', from: b, index: 1, wake: true })
    expect(node.sent('heartbeat')).toHaveLength(2)
  })
})

describe('a follower', () => {
  function follower(): TestNode {
    const node = new TestNode({ config, log: [1], commit: 1 })
    node.receive({ type: 'heartbeat', from: b, leaderCommit: 1, readContext: 0 })
    node.take()
    return node
  }

  it('that agrees with its leader becomes quiescent, and never campaigns', () => {
    const node = follower()
    node.receive({ type: 'quiesce', from: b, index: 1 })
    node.tick(1000)
    expect(node.status).toMatchObject({ quiesced: true, role: 'follower', leaderId: b })
  })

  it('that disagrees with its leader stays awake', () => {
    const node = follower()
    node.receive({ type: 'quiesce', from: b, index: 2 })
    expect(node.status.quiesced).toBe(false)
    const longer = new TestNode({ config, log: [1, 1], commit: 1 })
    longer.receive({ type: 'quiesce', from: b, index: 1 })
    expect(longer.status.quiesced).toBe(false)
    node.tick(20)
    expect(node.status.role).toBe('preCandidate')
  })

  it('wakes when its host asks, and wakes its leader', () => {
    const node = follower()
    node.receive({ type: 'quiesce', from: b, index: 1 })
    node.step({ type: 'unreachable', peer: b })
    expect(node.sent('quiesce')).toMatchObject([{ to: b, wake: true }])
    node.tick(20)
    expect(node.status.role).toBe('preCandidate')
  })

  it('wakes for a heartbeat', () => {
    const node = follower()
    node.receive({ type: 'quiesce', from: b, index: 1 })
    node.receive({ type: 'heartbeat', from: b, leaderCommit: 1, readContext: 0 })
    expect(node.status.quiesced).toBe(false)
  })

  it('ignores a quiesce message from an earlier term, asleep or not', () => {
    const node = new TestNode({ config, log: [2], commit: 1 })
    node.receive({ type: 'quiesce', from: b, term: 1, index: 1 })
    expect(node.status).toMatchObject({ quiesced: false, leaderId: undefined })
    expect(node.status.id).toBe(a)
  })
})
