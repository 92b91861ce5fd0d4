/** Positions and reads that cross groups, also from handles that do not know the newest ones yet. */
import { CipherlogError, compareBytes, NotLeaderError, RefusedError, utf8 } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { allOf, dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import type { TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

let world: TestWorld
let testLog: TestLog
let log: Cipherlog
const handles: Cipherlog[] = []

async function connect(): Promise<Cipherlog> {
  handles.push(await world.connect({ dial: dialManyValues(testLog), readMsMax: 20_000 }))
  return handles.at(-1)!
}

beforeEach(async () => {
  world = await testWorld()
  testLog = world.testLog
  await world.operator.createNamespace({ name: 'rates', machine: 'kv', suite: suites.hpkeXwing, keyset: world.keyset })
  await world.operator.enableGroups()
  log = await connect()
})
afterEach(() => Promise.all(handles.splice(0).map((handle) => handle.close())))

/** `orders` goes to the lower group, and `rates` to the upper one. */
async function split(): Promise<void> {
  await testLog.groups[0]!.split(routingKeyOf('rates'))
  await testLog.groups[0]!.record()
}

async function merge(): Promise<void> {
  const [, lower, upper] = testLog.groups
  await lower!.merge(upper!)
  await lower!.record()
}

test('the first call of a new client needs no more requests after many splits and merges than after one', async () => {
  const change = async (): Promise<void> => {
    const ending = testLog.groups.at(-1)!
    await ending.split(routingKeyOf('rates'))
    await ending.record()
    const [lower, upper] = testLog.groups.slice(-2)
    await lower!.merge(upper!)
    await lower!.record()
  }
  const requests = async (): Promise<Record<string, number>> => {
    await log.kv('rates').put('chf', 1)
    const { position } = await log.kv('rates').put('chf', 2)
    await (await log.kv('rates').put('chf', 3)).receipt()
    const since = testLog.clock.time + 1
    const calls: Record<string, (handle: Cipherlog) => Promise<unknown>> = {
      get: (handle) => handle.kv('rates').get('chf'),
      getAt: (handle) => handle.kv('rates').get('chf', { at: position }),
      list: (handle) => allOf(handle.kv('rates').list()),
      newest: (handle) => handle.read({ backwards: true, limit: 1 }),
      after: (handle) => handle.read({ after: position }),
      watch: async (handle) => {
        for await (const { caughtUp } of handle.watch({ since, caughtUp: true })) if (caughtUp === true) break
      },
      put: (handle) => handle.kv('rates').put('chf', 4),
    }
    const counts: Record<string, number> = {}
    for (const [name, call] of Object.entries(calls)) {
      testLog.calls.length = 0
      await call(await connect())
      // The number of tiles depends on the sizes of the trees.
      counts[name] = testLog.calls.filter(({ method }) => method !== 'tile').length
      const asked = new Set(testLog.calls.flatMap(({ group }) => group ?? []))
      expect([name, asked.size, asked.has(testLog.groups.at(-1)!)]).toEqual([name, 1, true])
    }
    return counts
  }
  await change()
  const afterOne = await requests()
  for (let i = 0; i < 5; i++) await change()
  expect(await requests()).toEqual(afterOne)
})

test('a position in a group that the handle does not know yet can be used in conditions and reads', async () => {
  const rates = (handle: Cipherlog) => handle.kv('rates', { partition: 'fx' })
  const stale = [await connect(), await connect(), await connect(), await connect()] as const
  for (const handle of stale) await rates(handle).get('chf')
  await split()
  const { position } = await rates(log).put('chf', 1)
  expect((await rates(stale[0]).get('chf', { at: position }))?.value).toBe(1)
  const second = await rates(stale[1]).put('chf', 2, { ifPosition: position })
  const [third] = await stale[2].atomic([rates(stale[2]).toPut('chf', 3, { ifPosition: second.position })])
  await rates(stale[3]).delete('chf', { ifPosition: third!.position })
  expect(await rates(log).get('chf')).toBeUndefined()
})

test('a condition that names a group which the cluster does not have is refused, whatever its numbers', async () => {
  const { position } = await log.kv('rates').put('chf', 1)
  const ifPosition = position.replace(/[0-9a-f]{32}/, 'ab'.repeat(16))
  await expect(log.kv('rates').put('chf', 2, { ifPosition })).rejects.toMatchObject({ code: 'ERR_POLICY_ORIGIN' })
})

test('a read at the position of a write in another group returns the value of that time, before and after a merge', async () => {
  const write = async (rate: number) => {
    await log.kv('orders').put('last rate', rate)
    await log.kv('rates').put('chf', rate, { expiresIn: '1h' })
  }
  await write(10)
  await split()
  const inLower = (await log.log('audit').append('before the second rates')).position
  await write(20)
  const inUpper = (await log.kv('rates').put('usd', 0)).position
  await write(30)
  const read = async () => [
    (await log.kv('rates').get('chf', { at: inLower }))?.value,
    (await log.kv('orders').get('last rate', { at: inUpper }))?.value,
    (await allOf(log.kv('orders').history('last rate', { until: inUpper }))).map(({ value }) => value),
  ]
  expect(await read()).toEqual([10, 20, [20, 10]])
  await merge()
  await write(40)
  expect(await read()).toEqual([10, 20, [20, 10]])
})

test('a value is opened although its group ends between the page and the request for its key', async () => {
  await log.kv('rates').put('chf', 1, { subject: 'bank' })
  const reader = await connect()
  let isSplit = false
  testLog.intercept = async ({ method }, next) => {
    if (method === 'envelope' && !isSplit) {
      isSplit = true
      await split()
    }
    return next()
  }
  expect(await allOf(reader.kv('rates').list())).toMatchObject([{ name: 'chf', value: 1 }])
  expect(isSplit).toBe(true)
})

test.each([new CipherlogError('ERR_TRAIL_NOT_HERE', 'Ask another one.'), new NotLeaderError(undefined)])(
  'a read moves on from an ended group, even if its last replica keeps answering $code',
  async (error) => {
    await log.kv('rates').put('chf', 1)
    await split()
    let asked = 0
    testLog.intercept = async ({ group, endpoint, method }, next) => {
      if (group !== testLog.groups[0] || method !== 'value') return next()
      if (endpoint !== testLog.endpoints[2]) throw new RefusedError('ERR_GROUP_ENDED', 'The log has ended.')
      asked++
      throw error
    }
    expect((await log.kv('rates').get('chf'))?.value).toBe(1)
    expect(asked).toBeLessThanOrEqual(3)
  },
)

test('a reader waits for the log before a split, and does not skip it, while no replica has its trail yet', async () => {
  await log.log('audit').append('before')
  await split()
  await log.log('audit').append('after')
  let lacking = 5
  testLog.intercept = async ({ method, group }, next) => {
    const answer = await next()
    if (method !== 'status' || group === undefined || lacking-- <= 0) return answer
    return { ...(answer as object), olderGenerations: [] }
  }
  expect((await log.read({ namespace: 'audit' })).entries.map(({ value }) => value)).toEqual(['before', 'after'])
})

describe('an idempotency key in a namespace with two groups', () => {
  const repeated = { code: 'ERR_REJECTED_REPEATED' }
  const once = { idempotencyKey: 'invoice 7' }

  async function splitSeats(): Promise<void> {
    await testLog.groups[0]!.split(routingKeyOf('seats', utf8('m')))
    await testLog.groups[0]!.record()
  }

  beforeEach(async () => {
    const { keyset } = world
    const seats = { name: 'seats', machine: 'kv', suite: suites.hpkeXwing, keyset, ordered: true } as const
    // The call waits until the group has synced the event.
    const created = world.operator.createNamespace(seats)
    await eventually(() => expect(testLog.ledger.registry.namespace('seats')).toBeDefined())
    await testLog.groups[0]!.follow()
    await created
  })

  test('applies in both groups, also for a handle from before the split, and after a merge', async () => {
    const stale = await connect()
    await stale.kv('seats').put('b', 0)
    await splitSeats()
    const { position } = await log.kv('seats').put('x', 1, once)
    await expect(stale.kv('seats').put('c', 1, once)).rejects.toMatchObject({
      ...repeated,
      details: { first: position },
    })
    expect(await log.kv('seats').get('c')).toBeUndefined()
    await merge()
    expect(await log.kv('seats').put('x', 1, once)).toMatchObject({ duplicate: true, position })
  })

  test('applies to concurrent writes of one handle', async () => {
    await splitSeats()
    const outcomes = await Promise.allSettled(['c', 'x'].map((name) => log.kv('seats').put(name, 1, once)))
    expect(outcomes).toMatchObject([{ status: 'fulfilled' }, { reason: repeated }])
  })

  test('applies to atomic writes in partitions of two groups', async () => {
    const writes = ['a', 'b'].map((partition) => log.kv('rates', { partition }).toPut('chf', 1))
    const [lower, upper] = writes.toSorted((a, b) => compareBytes(a.place.key!, b.place.key!))
    await testLog.groups[0]!.split(routingKeyOf('rates', upper!.place.key!.subarray(0, 16)))
    await testLog.groups[0]!.record()
    const [first] = await log.atomic([lower!], once)
    await expect(log.atomic([upper!], once)).rejects.toMatchObject(repeated)
    expect(await log.atomic([lower!], once)).toMatchObject([{ duplicate: true, position: first!.position }])
  })

  test('returns the first result even if the group ends just after rejecting the repetition', async () => {
    const { position } = await log.kv('seats').put('x', 1, once)
    let asked = 0
    testLog.intercept = async ({ method }, next) => {
      if (method !== 'findCommand') return next()
      // The first answer is that of a replica that lags.
      if (++asked === 1) return undefined
      if (asked === 2) await splitSeats()
      return next()
    }
    expect(await log.kv('seats').put('x', 1, once)).toMatchObject({ duplicate: true, position })
    expect(asked).toBeGreaterThan(2)
  })
})

test('a running handle finds a group whose members all have other addresses now', async () => {
  const [first] = testLog.endpoints
  let hasMoved = false
  testLog.intercept = async ({ method, group, endpoint }, next) => {
    if (group !== undefined && hasMoved && endpoint === first) throw new CipherlogError('ERR_UNAVAILABLE', 'No member.')
    const answer = await next()
    if (method !== 'groups' || hasMoved) return answer
    const { nodes } = answer as { nodes: unknown[] }
    return { ...(answer as object), nodes: nodes.slice(0, 1) }
  }
  const running = await connect()
  await running.kv('rates').put('chf', 1)
  hasMoved = true
  expect((await running.kv('rates').get('chf'))?.value).toBe(1)
})

test.each([undefined, 'bank'])(
  'a write with subject %s waits for a new group longer than a read does',
  async (subject) => {
    await split()
    const writer = await world.connect({ readMsMax: 1, proposeMsMax: 60_000 })
    handles.push(writer)
    let failures = 0
    testLog.intercept = async ({ method, group }, next) => {
      if (method !== 'checkpoint' || group === undefined || ++failures > 3) return next()
      throw new CipherlogError('ERR_NOT_PUBLISHED', 'Not yet.')
    }
    expect(await writer.kv('rates').put('chf', 1, { subject })).toMatchObject({ verdict: 'applied' })
    expect(failures).toBeGreaterThan(3)
  },
)

test.for([false, true])(
  'a range of time can begin in the millisecond of a split (backwards: %s)',
  async (backwards) => {
    const time = testLog.clock.time + 1000
    Object.defineProperty(testLog.clock, 'time', { get: () => time, set() {} })
    await log.kv('rates').put('before', 1)
    await split()
    await (await log.kv('rates').put('after', 2)).receipt()
    const read = async (range: object) =>
      (await log.read({ namespace: 'rates', backwards, ...range })).entries
        .filter(({ op }) => op === 'put')
        .map(({ logTime }) => logTime)
    expect(await read({ since: time })).toEqual([time, time])
    expect(await read({ until: time })).toEqual([])
  },
)
