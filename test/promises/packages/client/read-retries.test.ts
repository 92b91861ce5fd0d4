import { CipherlogError, PolicyError } from '@cipherlog/core'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { Dial } from '../../../../packages/client/src/transport/connection.ts'
import { allOf, dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { waitingClock } from '../../../../packages/client/src/fixtures/waiting-clock.fixture.ts'

let world: TestWorld
let dial: Dial
let writer: Cipherlog
/** Each step of its reads gives up after the first failure, so only the call as a whole can try again. */
let reader: Cipherlog
/** Decides which calls of the reader fail. */
let fault: (method: string) => string | undefined

beforeEach(async () => {
  world = await testWorld()
  writer = await world.connect()
  fault = () => undefined
  dial = (...args) =>
    new Proxy(dialManyValues(world.testLog, [], 1)(...args), {
      get(connection, method: string) {
        const found: unknown = Reflect.get(connection, method)
        if (typeof found !== 'function') return found
        return (...given: unknown[]): unknown => {
          const code = fault(method)
          if (code === 'ERR_POLICY_QUORUM') return Promise.reject(new PolicyError(code, 'Too few have signed.'))
          return code === undefined ? found(...given) : Promise.reject(new CipherlogError(code, 'Not now.'))
        }
      },
    })
  reader = await world.connect({ dial, readMsMax: 1 })
  // A subject has a key of its own, which a reader has to fetch.
  for (const n of [1, 2, 3]) {
    await writer.kv('orders').put(`name ${n}`, n, { subject: `subject ${n}` })
    await writer.kv('orders').put('name 1', n, { subject: `subject ${n}` })
  }
})
afterEach(() => Promise.all([writer.close(), reader.close()]))

/** Lets every other call of a method fail. @returns how often it has. */
function failEveryOther(method: string, code: string): () => number {
  let calls = 0
  fault = (called) => (called === method && calls++ % 2 === 0 ? code : undefined)
  return () => Math.ceil(calls / 2)
}

const limits = { timeoutMs: 60_000 }
const valuesOf = (entries: readonly { readonly value?: unknown }[]) => entries.map(({ value }) => value)

describe.each(['ERR_UNAVAILABLE', 'ERR_NOT_PUBLISHED', 'ERR_TRAIL_NOT_HERE', 'ERR_CANCELED'])('%s', (code) => {
  test('does not end a get before its deadline', async () => {
    const failures = failEveryOther('values', code)
    expect((await reader.kv('orders').get('name 2', limits))?.value).toBe(2)
    expect(failures()).toBeGreaterThan(0)
  })

  test('in the middle of a list or a history neither repeats nor drops an entry', async () => {
    failEveryOther('envelope', code)
    expect(valuesOf(await allOf(reader.kv('orders').history('name 1', { ...limits, limit: 3 })))).toEqual([3, 2, 1])
    await writer.kv('orders').put('name 2', 4, { subject: 'fourth' })
    await writer.kv('orders').put('name 3', 5, { subject: 'fifth' })
    const listed = await allOf(reader.kv('orders').list(limits))
    expect(listed.map(({ name, value }) => `${name}=${value as number}`).toSorted()).toEqual([
      'name 1=3',
      'name 2=4',
      'name 3=5',
    ])
  })

  test('while a key is fetched does not make a watch yield an entry without its value', async () => {
    const failures = failEveryOther('envelope', code)
    const values: unknown[] = []
    for await (const entry of reader.watch({ namespace: 'orders', caughtUp: true })) {
      if (entry.caughtUp === true) break
      values.push(entry.value)
    }
    expect(values).toEqual([1, 1, 2, 2, 3, 3])
    expect(failures()).toBe(3)
  })

  test('does not end a watch while it searches for its start position', async () => {
    let failures = 0
    fault = (method) => (method === 'receipt' && failures++ < 2 ? code : undefined)
    const watching = reader.watch({ namespace: 'orders', since: 1 })
    expect((await watching.next()).value).toMatchObject({ value: 1 })
    await watching.return(undefined)
    expect(failures).toBeGreaterThan(2)
  })
})

test('a persistent fault reaches the caller, and no page has entries without their values', async () => {
  fault = (method) => (method === 'envelope' ? 'ERR_UNAVAILABLE' : undefined)
  await expect(reader.read({ namespace: 'orders' })).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  await expect(reader.read({ backwards: true })).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})

test('a rollback is not reported while a replica has not answered', async () => {
  const { testLog } = world
  const old = await testLog.dial(testLog.endpoints[0]!, () => undefined).checkpoint()
  await using hasty = await world.connect({ readMsMax: 500, clock: waitingClock(testLog.clock) })
  await hasty.kv('orders').put('later', 1)
  await hasty.view.refresh()
  let isDown = true
  testLog.intercept = async ({ method, endpoint }, next) => {
    if (method !== 'checkpoint') return next()
    if (isDown && endpoint === testLog.endpoints[1]) return new Promise(() => undefined)
    return old
  }
  await expect(hasty.view.refresh()).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
  isDown = false
  await expect(hasty.view.refresh()).rejects.toMatchObject({ code: 'ERR_POLICY_ROLLED_BACK' })
})

test.each(['one', 'quorum'] as const)(
  'a read from %s waits briefly for a checkpoint that the present members have signed',
  async (replicas) => {
    await using patient = await world.connect({ dial })
    const get = (failures: number) => {
      fault = (method) => (/^values?$/.test(method) && failures-- > 0 ? 'ERR_POLICY_QUORUM' : undefined)
      return patient.kv('orders').get('name 2', { replicas })
    }
    expect((await get(3))?.value).toBe(2)
    await expect(get(Infinity)).rejects.toMatchObject({ code: 'ERR_POLICY_QUORUM' })
  },
)
