import { setTimeout as delay } from 'node:timers/promises'
import type { WatchedLeaf } from '@cipherlog/api'
import { CipherlogError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { countWatch } from './watch-limit.ts'
import type { WatchOptions } from './watch.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect()
})
afterEach(() => log.close())

const valuesUntilEnd = async (options: WatchOptions): Promise<unknown[]> => {
  const values: unknown[] = []
  for await (const { value } of log.watch(options)) values.push(value)
  return values
}

describe('watch of a namespace that does not exist', () => {
  // Reported elsewhere: a subscription to a topic that does not exist waited forever without an error.
  // https://github.com/confluentinc/librdkafka/issues/1201 https://github.com/redpanda-data/redpanda/issues/11136
  test('fails with the same error as a read', async () => {
    const code = 'ERR_POLICY_NAMESPACE'
    await expect(log.kv('order').get('a')).rejects.toMatchObject({ code })
    for (const namespace of ['order', 'Orders', 'orders/']) {
      await expect(log.watch({ namespace }).next()).rejects.toMatchObject({ code })
    }
  })

  test('waits for it if asked to', async () => {
    const first = log.watch({ namespace: 'notes', waitForNamespace: true }).next()
    const { keyset, operator } = world
    await operator.createNamespace({ name: 'notes', machine: 'log', suite: suites.hpkeXwing, keyset })
    await log.log('notes').append('at last')
    expect((await first).value).toMatchObject({ namespace: 'notes', value: 'at last' })
  })
})

test('another replica is asked if one silently omits a body, as older versions do', async () => {
  await log.log('audit').append('one')
  const older = world.testLog.endpoints[0]
  const asked = new Set<string>()
  world.testLog.intercept = async ({ endpoint, method }, next) => {
    const answer = await next()
    if (method !== 'watched') return answer
    asked.add(endpoint)
    return endpoint === older ? { ...(answer as WatchedLeaf), body: new Uint8Array(0) } : answer
  }
  expect((await log.watch({ namespace: 'audit' }).next()).value).toMatchObject({ value: 'one', problem: undefined })
  expect(asked).toContain(older)
})

describe('close() while the log is watched', () => {
  test.each(['waits for the next entry', 'looks for the namespace', 'has lost its replicas'])(
    'ends the iteration without an error: it %s',
    async (moment) => {
      await log.log('audit').append('one')
      if (moment === 'looks for the namespace') {
        world.testLog.intercept = async (_call, next) => {
          await delay(50)
          return next()
        }
      }
      if (moment === 'has lost its replicas') {
        world.testLog.intercept = () => Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'gone'))
      }
      const watching = valuesUntilEnd({
        namespace: moment === 'looks for the namespace' ? 'unknown' : 'audit',
        ...(moment === 'has lost its replicas' ? { waitForNamespace: true } : {}),
      })
      await delay(20)
      await log.close()
      const seen = await watching.catch((error: unknown) => error)
      expect(seen).toEqual(moment === 'waits for the next entry' ? ['one'] : [])
    },
  )

  test('does not hide the error if the handle was already closed', async () => {
    await log.close()
    await expect(log.watch().next()).rejects.toMatchObject({ code: 'ERR_CLOSED' })
  })
})

describe('the limit on watches', () => {
  test('a handle refuses one watch too many, still reads, and reuses the place of a watch that has ended', async () => {
    await log.kv('orders').put('a', 1)
    countWatch(log.view.logs, log.replicas.closed)(4095)
    for (const end of ['return', 'abort', 'return']) {
      await expect(log.watch({ namespace: 'missing' }).next()).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
      const stop = new AbortController()
      const last = log.watch({ signal: stop.signal })
      expect((await last.next()).value).toMatchObject({ value: 1 })
      for (const proven of [false, true])
        await expect(log.watch({ proven }).next()).rejects.toMatchObject({ code: 'ERR_BUSY' })
      expect((await log.read({ namespace: 'orders' })).entries).toHaveLength(1)
      if (end === 'abort') stop.abort()
      else await last.return(undefined)
    }
  })

  test('a watch fails if no replica has room for it', async () => {
    const full = new CipherlogError('ERR_BUSY', 'The node is full.', { details: { limit: 'watches' } })
    for (const address of log.replicas.addresses) {
      log.replicas.connection(address).watch = () => {
        throw full
      }
    }
    await expect(log.watch().next()).rejects.toBe(full)
  })
})

describe.each(['return', 'throw'] as const)('%s() of an idle stream', (call) => {
  const consumer = { consumer: 'mailer', offsets: 'orders' }
  const streams = {
    watch: () => log.watch({ namespace: 'audit' }),
    'an unproven watch': () => log.watch({ namespace: 'audit', proven: false }),
    'the watch of a log': () => log.log('audit').watch(),
    consume: () => log.consume('mailer', { namespace: 'audit', offsets: 'orders' }),
    changes: () => log.log('audit').changes({ signal: new AbortController().signal }),
    'the changes of a consumer': () => log.log('audit').changes(consumer),
  }
  const failure = new Error('The client has left.')
  async function end(entries: AsyncGenerator<unknown>): Promise<void> {
    const waiting = entries.next()
    await delay(20)
    const ended = call === 'return' ? entries.return(undefined) : entries.throw(failure)
    expect(await ended.catch((error: unknown) => error)).toEqual(call === 'return' ? { done: true } : failure)
    expect(await waiting).toEqual({ done: true })
  }

  test.each(Object.entries(streams))('ends %s, and frees its place', async (_name, start) => {
    await log.log('audit').append('one')
    const entries = start()
    expect((await entries.next()).value).toMatchObject({ value: 'one' })
    await end(entries)
    countWatch(log.view.logs, log.replicas.closed)(4096)
  })

  test.each(Object.entries({ ...streams, list: () => log.kv('orders').list({ timeoutMs: Infinity }) }))(
    'ends %s while no replica answers',
    async (_name, start) => {
      world.testLog.intercept = () => Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'gone'))
      await end(start())
    },
  )
})

test('a consumer continues from a start in Unix seconds that 0.6.0 has stored, and refuses a new one', async () => {
  const [since, options] = [Math.floor(Date.now() / 1000), { namespace: 'audit', offsets: 'orders' }]
  await log.log('audit').append('one')
  await log.kv('orders').put('old', { since, namespace: 'audit' })
  await using entries = log.consume('old', { ...options, since })
  expect((await entries.next()).value).toMatchObject({ value: 'one' })
  const refused = [
    log.consume('new', { ...options, since }).next(),
    log.watch({ until: since }).next(),
    log.read({ until: since }),
  ]
  await Promise.all(refused.map((each) => expect(each).rejects.toThrow('multiply Unix seconds by 1000')))
})
