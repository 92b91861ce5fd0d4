/** Clocks of replicas, first with messages by hand, then in a cluster of real nodes, one of which lives in another hour. */
import { afterAll, describe, expect, test } from 'vitest'
import { systemClock, type Clock } from '@cipherlog/core'
import { until } from '@cipherlog/testkit/eventually'
import { sentenceOf } from '../../problem.ts'
import { ClusterTime } from '../../pipeline/cluster-time.ts'
import { steadyTimeOf } from '../../pipeline/steady-clock.ts'
import { NodeCluster } from '../cluster.fixture.ts'
import { createMetrics } from '../telemetry/metrics.ts'
import { ReplicaClocks } from './replica-clocks.ts'

const hour = 3_600_000
const shifted = (ms: number): Clock => ({ now: () => Date.now() + ms, monotonic: () => systemClock.monotonic() })

/** Replicas `a`, `b`, …, each with a clock that is ahead by its offset; messages arrive at once. */
function worldOf(offsets: readonly number[]) {
  const ids = offsets.map((_offset, i) => 'abcdefg'[i]!)
  let monotonic = 0
  const gone = new Set<string>()
  const ahead = new Map(ids.map((id, i) => [id, offsets[i]!]))
  const metrics = createMetrics()
  const replicas = new Map<string, ReplicaClocks>()
  for (const selfId of ids) {
    const clock = { now: () => 1_700_000_000_000 + monotonic + ahead.get(selfId)!, monotonic: () => monotonic }
    replicas.set(
      selfId,
      new ReplicaClocks({
        selfId,
        clock,
        time: new ClusterTime(clock),
        configuration: () => ({ voters: ids, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: true }),
        connected: (peerId) => !gone.has(peerId),
        apiOf: (peerId) => `https://${peerId}.test`,
        send: (to, header) => replicas.get(to)!.receive(selfId, header),
        metrics: selfId === 'a' ? metrics : createMetrics(),
      }),
    )
  }
  const tick = (ms = 5_000) => {
    monotonic += ms
    for (const [id, replica] of replicas) if (!gone.has(id)) replica.tick()
  }
  tick()
  const found = (id: string) => replicas.get(id)!.problems()
  const of = (id: string) => found(id).map(sentenceOf)
  const ok = (id: string) => !found(id).some(({ isUnready }) => isUnready)
  return { found, of, ok, tick, gone, ahead, metrics }
}

/** Replica `a` of three, whose peers answer only when the test lets them. */
function oneOfThree() {
  const clock = { now: () => 10 * hour, monotonic: () => 0 }
  const time = new ClusterTime(clock, (each) => steadyTimeOf(each, () => 0))
  const clocks = new ReplicaClocks({
    selfId: 'a',
    clock,
    time,
    configuration: () => ({
      voters: ['a', 'b', 'c'],
      learners: [],
      votersOutgoing: [],
      learnersNext: [],
      autoLeave: true,
    }),
    connected: (peerId) => peerId === 'b',
    apiOf: () => '',
    send: () => {},
    metrics: createMetrics(),
  })
  clocks.tick()
  return { time, clocks }
}

describe('a replica', () => {
  test('does not know the time before a peer has answered', () => {
    expect(oneOfThree().time.isKnown()).toBe(false)
  })

  test('says why it still refuses commands after the clock of its only peer was corrected', () => {
    const { clocks } = oneOfThree()
    const answer = (clockMs: number) => clocks.receive('b', { type: 'clockAnswer', sequence: 0, clockMs })
    for (const hours of [9, 10]) answer(hours * hour)
    expect(clocks.problems()).toMatchObject([{ severity: 'critical', says: expect.stringContaining('set forward') }])
    clocks.greet('b')
    answer(10 * hour)
    expect(clocks.problems()).toEqual([])
  })

  test('every replica reports which clock is wrong, and by how much', () => {
    const { of, ok } = worldOf([0, 20, hour])
    const wrong = /^the clock of replica c \(https:\/\/c\.test\) is 60 minutes ahead of the others'; set it, .*NTP$/
    expect(of('a')).toEqual([expect.stringMatching(wrong)])
    expect(of('b')).toEqual([expect.stringMatching(wrong)])
    expect(of('c')).toEqual([expect.stringMatching(/^the clock of this replica is 60 minutes ahead of/)])
    // Two of three still sign what clients accept.
    expect([ok('a'), ok('b'), ok('c')]).toEqual([true, true, false])
  })

  test('is not ready once the replicas with a correct clock no longer form a quorum', () => {
    const { of, ok, gone } = worldOf([0, 20, hour])
    gone.add('b')
    expect([ok('a'), ok('c')]).toEqual([false, false])
    // The one that is gone still bears witness.
    expect(of('a')).toEqual([expect.stringMatching(/^the clock of replica c .* is 60 minutes ahead/)])
  })

  test('reports that two clocks differ if there is no third clock to decide', () => {
    const { found, of, ok } = worldOf([0, -hour])
    expect(of('a')).toEqual([expect.stringMatching(/^the clocks of this replica and of replica b .* apart/)])
    expect([ok('a'), ok('b')]).toEqual([false, false])
    // Both name the same pair, so that readers of both see one problem.
    expect(found('a')[0]?.subject).toBe(found('b')[0]?.subject)
  })

  test('does not report clocks that differ by only seconds', () => {
    const { of, ok } = worldOf([0, 9_000, -900])
    expect([of('a'), of('b'), ok('b')]).toEqual([[], [], true])
  })

  test('has the offsets in its metrics', async () => {
    const { metrics } = worldOf([0, 0, -hour])
    expect(await metrics.registry.metrics()).toMatch(/cipherlog_peer_clock_offset_seconds{peer="c"} -3600\n/)
    expect(await metrics.registry.metrics()).toMatch(/cipherlog_clock_offset_seconds 0\n/)
  })

  test('blames no peer after its own clock is corrected, not even a peer that is gone', () => {
    const { of, gone, ahead, tick } = worldOf([hour, 0, 0])
    expect(of('a')).toEqual([expect.stringMatching(/^the clock of this replica is 60 minutes ahead/)])
    gone.add('c')
    ahead.set('a', 0)
    tick()
    expect(of('a')).toEqual([])
    gone.delete('c')
    expect(of('a')).toEqual([])
  })
})

describe('in a cluster', () => {
  let cluster: NodeCluster | undefined
  afterAll(() => cluster?.stop())

  test('every node of a running cluster reports which clock is wrong', async () => {
    cluster = await NodeCluster.create(3)
    const [first, second, third] = cluster.places
    const nodes = [await cluster.start(first!), await cluster.start(second!)]
    await cluster.start(third!, {}, { clock: shifted(hour) })
    const wrong = `the clock of replica ${third!.id} (https://127.0.0.1:${third!.api}) is 60 minutes ahead of the others'`
    for (const { metrics } of nodes) {
      const offset = async () => (await metrics.registry.metrics()).includes(`offset_seconds{peer="${third!.id}"} 3`)
      await expect.poll(offset).toBe(true)
    }
    const readyz = async ({ apiUrl }: { apiUrl: string }) => {
      const { request } = await import('node:https')
      return new Promise<{ ok: boolean; reasons: string[] }>((resolve, reject) => {
        request(`${apiUrl}/readyz`, { rejectUnauthorized: false }, (response) => {
          let text = ''
          response.on('data', (chunk: Buffer) => (text += chunk.toString()))
          response.on('end', () => resolve(JSON.parse(text) as { ok: boolean; reasons: string[] }))
        })
          .on('error', reject)
          .end()
      })
    }
    await until(() => cluster!.leader !== undefined, 'somebody leads')
    for (const node of nodes) {
      await expect.poll(() => readyz(node)).toEqual({ ok: true, reasons: [expect.stringContaining(wrong)] })
    }
    // With one of the others gone, no quorum signs what clients accept.
    await cluster.halt(second!)
    await until(() => cluster!.leader !== undefined, 'somebody leads')
    await expect.poll(async () => (await readyz(nodes[0]!)).ok).toBe(false)
  })
})
