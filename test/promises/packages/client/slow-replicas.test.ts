import { CipherlogError, sleep, systemClock, systemRandom } from '@cipherlog/core'
import { beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { HedgeDelay } from '../../../../packages/client/src/transport/hedged-request.ts'
import { Replicas } from '../../../../packages/client/src/transport/replicas.ts'
import { type Intercept, JumpingClock } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { waitingClock } from '../../../../packages/client/src/fixtures/waiting-clock.fixture.ts'

let world: TestWorld
beforeEach(async () => (world = await testWorld()))

/** Takes calls and never answers, as a frozen process or a cut link does. */
const frozen =
  (...endpoints: readonly string[]): Intercept =>
  ({ endpoint }, next) =>
    endpoints.includes(endpoint) ? new Promise(() => undefined) : next()

describe('a replica that does not answer', () => {
  test('delays no read, and later reads skip it', async () => {
    const { testLog } = world
    const log = await world.connect()
    await log.kv('orders').put('a', 1)
    for (let i = 0; i < 20; i++) await log.kv('orders').get('a')
    testLog.intercept = frozen(log.replicas.preferred)
    expect((await log.kv('orders').get('a'))?.value).toBe(1)
    testLog.calls.length = 0
    for (let i = 0; i < 5; i++) expect((await log.kv('orders').get('a'))?.value).toBe(1)
    expect(testLog.calls.filter(({ endpoint }) => endpoint === log.replicas.preferred)).toEqual([])
    await log.close()
  })

  test('does not keep a client from connecting', async () => {
    const { testLog } = world
    testLog.intercept = frozen(testLog.endpoints[0]!, testLog.endpoints[1]!)
    const log = await world.connect()
    await log.close()
  })

  test('is asked again once it answers', async () => {
    const { testLog } = world
    const [first, second] = testLog.endpoints as [string, string]
    const { dial } = testLog
    const replicas = new Replicas({
      endpoints: [first, second],
      dial,
      clock: systemClock,
      random: systemRandom,
      readMsMax: 500,
    })
    const answer = Promise.withResolvers<string>()
    const asked: string[] = []
    const ask = (_connection: unknown, address: string) => {
      asked.push(address)
      return address === first && asked.length === 1 ? answer.promise : Promise.resolve(address)
    }
    expect(await replicas.read(ask)).toBe(second)
    expect(await replicas.read(ask)).toBe(second)
    answer.resolve(first)
    await new Promise((resolve) => setImmediate(resolve))
    expect(await replicas.read(ask)).toBe(first)
    expect(asked).toEqual([first, second, second, first])
  })

  test('is waited for if it is the only one', async () => {
    const { testLog } = world
    const [only] = testLog.endpoints as [string]
    const { dial } = testLog
    const replicas = new Replicas({ endpoints: [only], dial, clock: systemClock, random: systemRandom, readMsMax: 500 })
    let asked = 0
    const slow = () => {
      asked++
      return new Promise((resolve) => setTimeout(() => resolve('at last'), 1_500))
    }
    expect(await replicas.read(slow)).toBe('at last')
    expect(asked).toBe(1)
  })
})

describe('a replica that is busy', () => {
  /** Answers reads one by one, as a processor does. */
  async function busy(log: Cipherlog, isStuck: (read: number) => boolean = () => false) {
    const { preferred } = log.replicas
    let [turn, reads] = [Promise.resolve(), 0]
    world.testLog.calls.length = 0
    world.testLog.intercept = async ({ endpoint, method }, next) => {
      if (endpoint !== preferred || method !== 'value') return next()
      if (isStuck(reads++)) return new Promise(() => undefined)
      turn = turn.then(() => sleep(log.replicas.clock, 10))
      await turn
      return next()
    }
    return () =>
      world.testLog.calls.filter(({ endpoint, method }) => endpoint !== preferred && method === 'value').length
  }

  /** One request for each call, whereas concurrent calls of `get` would share one. */
  const read = ({ replicas }: Cipherlog) =>
    replicas.read((connection) =>
      connection.value({ namespace: 'orders', key: new Uint8Array(33), linearizable: false }),
    )

  test('is given more time, and no second replica is asked', async () => {
    const log = await world.connect({ readMsMax: 10_000, clock: waitingClock(world.testLog.clock) })
    await log.kv('orders').put('a', 1)
    await log.kv('orders').get('a')
    const asked = await busy(log)
    await Promise.all(Array.from({ length: 200 }, () => read(log)))
    expect(asked()).toBe(0)
    await log.close()
  })

  test('is not waited for if it answers later requests first', async () => {
    const log = await world.connect({ readMsMax: 10_000, clock: waitingClock(world.testLog.clock) })
    await log.kv('orders').put('a', 1)
    await log.kv('orders').get('a')
    const asked = await busy(log, (read) => read === 0)
    let isAnswered = false
    const first = read(log).finally(() => (isAnswered = true))
    while (!isAnswered) await read(log)
    expect((await first).appliedLeafCount).toBe(world.testLog.size)
    expect(asked()).toBe(1)
    await log.close()
  })
})

describe('a leader that does not answer a write', () => {
  test('is abandoned as soon as another replica leads, and the resent bytes are applied once', async () => {
    const { testLog } = world
    const log = await world.connect({ proposeMsMax: 3_600_000 })
    await log.log('audit').append('before')
    const old = log.replicas.preferred
    testLog.intercept = frozen(old)
    setTimeout(() => (testLog.leader = (testLog.endpoints.indexOf(old) + 1) % 3), 300)
    await log.log('audit').append('meanwhile')
    const { entries } = await log.read({ namespace: 'audit' })
    expect(entries.map(({ value }) => value)).toEqual(['before', 'meanwhile'])
    await log.close()
  })

  test('is not abandoned for a stale leader of an earlier term', async () => {
    const { testLog } = world
    const log = await world.connect()
    await log.log('audit').append('before')
    const leader = testLog.endpoints[testLog.leader]
    testLog.intercept = async ({ method, endpoint }, next) => {
      if (method === 'propose') await new Promise((resolve) => setTimeout(resolve, 1_200))
      const answer = (await next()) as object
      if (method !== 'status') return answer
      return { ...answer, role: 'leader', term: endpoint === leader ? 7 : 6 }
    }
    testLog.calls.length = 0
    await log.log('audit').append('slow')
    expect(testLog.calls.filter(({ method }) => method === 'propose')).toHaveLength(1)
    await log.close()
  })

  test('is waited for as long as no other replica leads', async () => {
    const { testLog } = world
    const log = await world.connect()
    await log.log('audit').append('before')
    testLog.intercept = async ({ method }, next) => {
      if (method === 'propose') await new Promise((resolve) => setTimeout(resolve, 1_200))
      return next()
    }
    testLog.calls.length = 0
    await log.log('audit').append('slow')
    expect(testLog.calls.filter(({ method }) => method === 'propose')).toHaveLength(1)
    await log.close()
  })
})

describe('on a clock that jumps, a replica that never answers', () => {
  const never = () => new Promise<never>(() => undefined)
  function replicasOn(clock: JumpingClock): Replicas {
    const { endpoints, dial } = world.testLog
    return new Replicas({ endpoints, dial, clock, random: systemRandom, readMsMax: 15_000 })
  }

  test('delays the first read by half a second, and the next read not at all', async () => {
    const clock = new JumpingClock()
    const replicas = replicasOn(clock)
    const { preferred } = replicas
    const ask = (_connection: unknown, address: string) => (address === preferred ? never() : Promise.resolve())
    for (const _read of ['first', 'next']) {
      await replicas.read(ask)
      expect(clock.ms).toBe(500)
    }
  })

  test('delays a write by one second if another replica is the leader', async () => {
    const { testLog } = world
    const clock = new JumpingClock()
    const old = testLog.endpoints[(testLog.leader + 1) % 3]!
    testLog.intercept = frozen(old)
    const proposal = { kind: 3, signed: new Uint8Array(1), body: new Uint8Array(0), receipt: false } as const
    await expect(replicasOn(clock).propose(old, proposal)).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
    // Half a second for the proposal, and as long for the old leader's status.
    expect(clock.ms).toBe(1_000)
  })
})

test('the threshold for a late answer follows the observed latencies, within bounds', () => {
  const hedgeDelay = new HedgeDelay()
  expect(hedgeDelay.ms).toBe(500)
  for (let i = 0; i < 50; i++) hedgeDelay.record(5)
  expect(hedgeDelay.ms).toBe(100)
  for (let i = 0; i < 50; i++) hedgeDelay.record(i % 2 === 0 ? 180 : 220)
  expect(hedgeDelay.ms).toBeGreaterThan(3 * 180)
  expect(hedgeDelay.ms).toBeLessThan(3 * 220)
  for (let i = 0; i < 50; i++) hedgeDelay.record(5_000)
  expect(hedgeDelay.ms).toBe(1_000)
})

test('an error from the only responsive replica is not delayed by a silent replica', async () => {
  const { testLog } = world
  const [first, second] = testLog.endpoints as [string, string]
  const { dial } = testLog
  const clock = new JumpingClock()
  const replicas = new Replicas({ endpoints: [first, second], dial, clock, random: systemRandom, readMsMax: 300 })
  const ask = (_connection: unknown, address: string) =>
    address === first ? new Promise(() => undefined) : Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'x'))
  await expect(replicas.read(ask)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  expect(clock.ms).toBe(new HedgeDelay().ms)
})
