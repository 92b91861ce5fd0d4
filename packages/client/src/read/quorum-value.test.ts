/** A reader asks a quorum or all replicas, and one of them lies, lags or is away. */
import { CipherlogError } from '@cipherlog/core'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { Dial } from '../transport/connection.ts'
import { olderState } from '../transport/replicas.ts'
import { dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testGenesis, type Call } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

let world: TestWorld
let writer: Cipherlog
let dial: Dial
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  writer = await world.connect()
  dial = dialManyValues(world.testLog)
})
afterEach(() => writer.close())

/** What a client reads that has seen nothing yet. The first replica is the one that it would ask. */
async function read(name: string, replicas: 'one' | 'quorum' | 'all', options: { readonly dial?: Dial } = {}) {
  const log = await world.connect({ dial, readMsMax: 400, clock: waitingClock(world.testLog.clock), ...options })
  try {
    return (await log.kv('orders').get(name, { replicas }))?.value
  } finally {
    await log.close()
  }
}

/** From now on, the first replica answers questions for values as it does now. */
async function freezeFirst(): Promise<void> {
  const { testLog } = world
  const answers = new Map<string, unknown>()
  const keyOf = ({ args }: Call): string => JSON.stringify((args[0] as { key: Uint8Array }).key)
  testLog.intercept = async (call, next) => {
    const answer = await next()
    if (call.method === 'value') answers.set(keyOf(call), answer)
    return answer
  }
  await read('7', 'all')
  testLog.intercept = (call, next) =>
    call.method === 'value' && call.endpoint === testLog.endpoints[0]
      ? Promise.resolve({ value: undefined, ...(answers.get(keyOf(call)) as object), appliedLeafCount: 1e6 })
      : next()
}

describe.each(['the log', 'a group'])('in %s', (where) => {
  beforeEach(async () => {
    await writer.kv('orders').put('7', 'old')
    if (where === 'a group') {
      await world.operator.enableGroups()
      await writer.kv('orders').put('7', 'old')
    }
    await freezeFirst()
  })

  test('one replica cannot hide a newer value from a read of a quorum or of all replicas', async () => {
    await writer.kv('orders').put('7', 'new')
    expect(await read('7', 'one')).toBe('old')
    expect(await read('7', 'quorum')).toBe('new')
    await expect(read('7', 'all')).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
  })

  test('one replica cannot bring a deleted value back', async () => {
    await writer.kv('orders').delete('7')
    expect(await read('7', 'one')).toBe('old')
    expect(await read('7', 'quorum')).toBeUndefined()
  })

  test('one replica cannot claim that an existing value is absent', async () => {
    await writer.kv('orders').put('8', 'new')
    expect(await read('8', 'one')).toBeUndefined()
    expect(await read('8', 'quorum')).toBe('new')
    await expect(read('8', 'all')).rejects.toMatchObject({ code: 'ERR_VERIFY_VALUE' })
  })
})

test('a read of all replicas waits for one that lags', async () => {
  await writer.kv('orders').put('7', 'old')
  await freezeFirst()
  const { intercept } = world.testLog
  let isLate = true
  let asked = 0
  world.testLog.intercept = (call, next) => {
    if (call.method === 'value' && call.endpoint === world.testLog.endpoints[0] && ++asked > 2) isLate = false
    return isLate ? intercept(call, next) : next()
  }
  await writer.kv('orders').put('7', 'new')
  expect(await read('7', 'all')).toBe('new')
  expect(isLate).toBe(false)
})

test('a read of all replicas reports that one lags, also if its time ends during a retry', async () => {
  await writer.kv('orders').put('7', 'old')
  await freezeFirst()
  await writer.kv('orders').put('7', 'new')
  const { intercept, endpoints } = world.testLog
  let asked = 0
  // The first answer is compared with the others, the second is refused as too old, and the third never arrives.
  world.testLog.intercept = (call, next) =>
    call.method === 'value' && call.endpoint === endpoints[0] && ++asked > 2
      ? new Promise(() => undefined)
      : intercept(call, next)
  await expect(read('7', 'all')).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
})

test('a read of all replicas reports that one is down, also if another has lagged and caught up', async () => {
  await writer.kv('orders').put('7', 'new')
  const { endpoints } = world.testLog
  let asked = 0
  world.testLog.intercept = (call, next) => {
    if (call.endpoint === endpoints[2]) return new Promise(() => undefined)
    if (call.method === 'value' && call.endpoint === endpoints[0] && ++asked === 1) throw olderState('orders')
    return next()
  }
  await expect(read('7', 'all')).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})

test('a value that has expired is absent for a quorum too', async () => {
  await writer.kv('orders').put('7', 'soon gone', { expiresIn: '1s' })
  expect(await read('7', 'quorum')).toBe('soon gone')
  world.testLog.clock.time += 2_000
  await writer.log('audit').append('later')
  expect(await read('7', 'quorum')).toBeUndefined()
})

test('with one replica down, a quorum read succeeds and a read of all replicas fails', async () => {
  await writer.kv('orders').put('7', 'new')
  const { testLog } = world
  testLog.intercept = (call, next) => {
    if (call.endpoint === testLog.endpoints[2]) throw new CipherlogError('ERR_UNAVAILABLE', 'gone')
    return next()
  }
  expect(await read('7', 'quorum')).toBe('new')
  await expect(read('7', 'all')).rejects.toMatchObject({
    code: 'ERR_UNAVAILABLE',
    message: expect.stringContaining('2 of 3 replicas') as string,
  })
})

test('a replica with two addresses counts once', async () => {
  await writer.kv('orders').put('7', 'new')
  const [first, second, third] = world.testLog.endpoints
  const onlyFirst: Dial = (address, check) => dial(address === second ? first! : address, check)
  world.testLog.intercept = (call, next) => {
    if (call.endpoint === third) throw new CipherlogError('ERR_UNAVAILABLE', 'gone')
    return next()
  }
  await expect(read('7', 'quorum', { dial: onlyFirst })).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})

test('wrong options are refused', async () => {
  const orders = writer.kv('orders')
  await expect(orders.get('7', { replicas: 'two' as 'all' })).rejects.toThrow(RangeError)
  await expect(orders.get('7', { replicas: 'all', at: 'x#1' })).rejects.toThrow(TypeError)
})
