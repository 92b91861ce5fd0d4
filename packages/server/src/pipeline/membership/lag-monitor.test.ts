import { expect, test } from 'vitest'
import type { NodePeerStatus } from '../../node-api.ts'
import { LagMonitor, type LagMonitorOptions } from './lag-monitor.ts'

type Status = ReturnType<LagMonitorOptions['status']>

/** A leader `a1` with 10 entries a second. */
function testLog() {
  const peer = (peerId: string, matchIndex: number, learner = false) =>
    ({ peerId, matchIndex, learner, connected: true, apiAddress: '' }) as NodePeerStatus
  const world = {
    ms: 0,
    behind: 0,
    connected: true,
    learner: false,
    unapplied: 0,
    paused: undefined as Status['paused'],
  }
  const status = (): Status => {
    const commitIndex = world.ms / 100
    const [own, other] = [peer('a1', commitIndex), peer('b2', commitIndex - world.behind, world.learner)]
    return {
      peerId: 'a1',
      commitIndex,
      appliedIndex: commitIndex - world.unapplied,
      paused: world.paused,
      peers: [own, { ...other, connected: world.connected }],
    }
  }
  const watch = new LagMonitor({ status, monotonic: () => world.ms })
  const pass = (seconds: number) => {
    for (const end = world.ms + seconds * 1000; world.ms < end;) {
      world.ms += 500
      watch.tick()
    }
    return watch.problems().map(({ code, severity, says }) => `${severity} ${code}: ${says}`)
  }
  return { world, watch, pass }
}

test('a follower counts as behind once it lacks entries that were committed a minute ago', () => {
  const { world, pass } = testLog()
  expect(pass(200)).toEqual([])
  world.behind = 500
  expect(pass(100)).toEqual([])
  world.behind = 700
  const behind = 'warning follower-behind: replica b2 is more than a minute behind: it lacks 700 committed entries'
  expect(pass(100)).toEqual([behind])
  // A new replica has to catch up.
  world.learner = true
  expect(pass(5)).toEqual([behind.replace('warning', 'info')])
  world.connected = false
  expect(pass(5)).toEqual([])
})

test('a replica that lags in applying the log reports it, and is not ready if the backlog is large', () => {
  const { world, watch, pass } = testLog()
  pass(2_000)
  world.unapplied = 700
  expect(pass(5)).toEqual(['warning applying-behind: this replica has yet to apply 700 committed entries'])
  expect(watch.problems()[0]).toMatchObject({ subject: 'replica a1', isUnready: false })
  world.unapplied = 10_001
  pass(5)
  expect(watch.problems()[0]).toMatchObject({ isUnready: true })
  // It has paused, which is a finding of its own.
  world.paused = { index: 3, kind: 3, digest: undefined }
  expect(pass(5)).toEqual([])
})

test('a restarted replica is not ready at first', () => {
  const { world, watch, pass } = testLog()
  world.ms = 2_000_000
  world.unapplied = 15_000
  pass(1)
  expect(watch.problems()[0]).toMatchObject({ code: 'applying-behind', isUnready: true })
})
