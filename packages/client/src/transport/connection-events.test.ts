import { CipherlogError } from '@cipherlog/core'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { ConnectionEvent } from './connection-events.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

let world: TestWorld
let log: Cipherlog
let events: ConnectionEvent[]
beforeEach(async () => {
  world = await testWorld()
  events = []
  const clock = waitingClock(world.testLog.clock)
  log = await world.connect({ onConnection: (event) => events.push(event), readMsMax: 200, clock })
})
afterEach(() => log.close())

const down = () => Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'connect ECONNREFUSED'))
const kinds = (): string[] => events.map(({ kind }) => kind)

describe('onConnection', () => {
  test('reports the loss of the cluster and the reconnection, once each', async () => {
    expect(kinds()).toEqual(['connected'])
    const { testLog } = world
    testLog.intercept = down
    for (let i = 0; i < 2; i++)
      await log
        .kv('orders')
        .get('a')
        .catch(() => undefined)
    expect(kinds()).toEqual(['connected', 'disconnected'])
    expect(events[1]).toMatchObject({ error: { code: 'ERR_UNAVAILABLE' } })
    testLog.intercept = (_call, next) => next()
    await log.kv('orders').get('a')
    await log.kv('orders').get('a')
    expect(kinds()).toEqual(['connected', 'disconnected', 'connected'])
  })

  test('reports neither a single replica that is down nor a refusal', async () => {
    const [first] = world.testLog.endpoints
    world.testLog.intercept = ({ endpoint }, next) => (endpoint === first ? down() : next())
    for (let i = 0; i < 5; i++) await log.kv('orders').get('a')
    await expect(log.kv('nowhere').get('a')).rejects.toThrow('nowhere')
    expect(kinds()).toEqual(['connected'])
  })

  test('reports the endpoint of the new leader', async () => {
    const { testLog } = world
    await log.log('audit').append(1)
    testLog.leader = (testLog.leader + 1) % 3
    await log.log('audit').append(2)
    await log.log('audit').append(3)
    expect(events.slice(1)).toEqual([{ kind: 'leaderChanged', endpoint: testLog.endpoints[testLog.leader] }])
  })

  test('is also called for a client that only watches', async () => {
    const { testLog } = world
    const stop = new AbortController()
    const watching = (async () => {
      for await (const _entry of log.watch({ namespace: 'audit', signal: stop.signal }));
    })()
    testLog.intercept = down
    await log
      .log('audit')
      .append(1)
      .catch(() => undefined)
    await expect.poll(kinds).toEqual(['connected', 'disconnected'])
    stop.abort()
    await watching
  })
})

describe('ready()', () => {
  test('resolves while the client can work', async () => {
    await log.ready()
    const reader = await world.testLog.connect()
    await reader.ready()
  })

  test('rejects with the reason: no answer, no leader, or a revoked client', async () => {
    const { testLog, operator, identity } = world
    testLog.intercept = down
    await expect(log.ready()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    testLog.intercept = async ({ method }, next) => {
      const answer = (await next()) as object
      return method === 'status' ? { ...answer, leaderId: undefined } : answer
    }
    await expect(log.ready()).rejects.toThrow(/No replica leads/)
    testLog.intercept = (_call, next) => next()
    await operator.submit({ type: 'revokeClient', client: identity.client, reason: 'lost' })
    await log.view.refresh()
    await expect(log.ready()).rejects.toMatchObject({ code: 'ERR_POLICY_REVOKED' })
  })
})
