import { CipherlogError, encode, NotLeaderError } from '@cipherlog/core'
import { sentCommand } from '@cipherlog/format'
import { beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { CommandOutcomeUnknownError } from '../write/sent-commands.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect()
})

const failure = (work: Promise<unknown>) =>
  work.then(
    () => expect.fail('it succeeded'),
    (error: unknown) => error,
  )
const valuesOf = async (): Promise<unknown[]> =>
  (await log.read({ namespace: 'audit' })).entries.map(({ value }) => value)

describe('a timeout', () => {
  const unreachable = new CipherlogError('ERR_UNAVAILABLE', 'No route.')
  const nextEntry = () => log.watch({ namespace: 'audit', timeoutMs: 20 }).next()
  const held = () => {
    world.testLog.intercept = () => new Promise(() => undefined)
  }

  test.each([
    ['a redirection', new NotLeaderError('b'), false, () => log.kv('orders').get('a', { timeoutMs: 20 }), /20 ms\.$/],
    ['a fault', unreachable, false, () => log.kv('orders').get('a', { timeoutMs: 20 }), /20 ms\. The last .* No route/],
    ['a fault that lasts', unreachable, false, nextEntry, /waited for the next entry\. The last .* No route/],
    ['a fault that is past', unreachable, true, nextEntry, /waited for the next entry\.$/],
    [
      'a slow callback',
      unreachable,
      true,
      () => log.transaction(() => new Promise(() => undefined), { timeoutMs: 20 }),
      /waited for the callback of the transaction\.$/,
    ],
  ])('after %s names only its cause', async (_, fault, isPast, call, message) => {
    held()
    const ended = call()
    await Promise.resolve()
    log.replicas.events.failed('a', fault, ['a', 'b'])
    if (isPast) log.replicas.events.answered('b')
    await expect(ended).rejects.toThrow(message)
  })

  test('of the wait for an erasure names the replica that has not signed', async () => {
    const done = await log.kv('orders').erase('a')
    world.testLog.intercept = ({ method }, next) => (method === 'erasures' ? Promise.reject(unreachable) : next())
    await expect(log.untilErased(done, { timeoutMs: 100 })).rejects.toThrow(
      /sign the erasure: \w{32} \(does not answer\)/,
    )
  })
})

/** Proposals of bundles are taken, and answered when `release` is called. */
function holdProposals() {
  const { testLog } = world
  const taken = Promise.withResolvers<void>()
  const held = Promise.withResolvers<void>()
  testLog.intercept = async ({ method, args }, next) => {
    if (method === 'propose' && (args[0] as { kind: number }).kind === 3) {
      taken.resolve()
      await held.promise
    }
    return next()
  }
  return { taken: taken.promise, release: () => held.resolve() }
}

test('status() says which replicas do not answer in time', async () => {
  const [first] = world.testLog.endpoints
  world.testLog.intercept = ({ endpoint }, next) => (endpoint === first ? new Promise(() => undefined) : next())
  const { replicas } = await log.status({ timeoutMs: 50 })
  expect(replicas.map(({ status }) => status === undefined)).toEqual([true, false, false])
})

describe('a write that ends before its answer', () => {
  test('exposes the bytes that were sent, and can learn that they were applied', async () => {
    await log.log('audit').append('before')
    const { taken, release } = holdProposals()
    const left = new AbortController()
    const error = failure(log.log('audit').append('sent', { signal: left.signal }))
    await taken
    left.abort()
    const unknown = (await error) as CommandOutcomeUnknownError
    expect(unknown).toBeInstanceOf(CommandOutcomeUnknownError)
    expect(unknown.cause).toMatchObject({ code: 'ERR_ABORTED' })
    expect(await unknown.lookUp()).toBeUndefined()
    release()
    const done = await unknown.resend()
    expect(await unknown.lookUp()).toMatchObject({ position: done.position })
    expect(await valuesOf()).toEqual(['before', 'sent'])
  })

  test('is never sent if it was still queued', async () => {
    await log.log('audit').append('before')
    const { taken, release } = holdProposals()
    const first = log.log('audit').append('first')
    await taken
    const late = failure(log.log('audit').append('late', { timeoutMs: 20 }))
    const next = log.log('audit').append('next')
    expect(await late).toMatchObject({ code: 'ERR_TIMEOUT' })
    release()
    await Promise.all([first, next])
    expect(await valuesOf()).toEqual(['before', 'first', 'next'])
  })

  test('was never sent if the session was still being opened', async () => {
    const { testLog } = world
    const opened = Promise.withResolvers<void>()
    testLog.intercept = async ({ method }, next) => {
      if (method === 'session') await opened.promise
      return next()
    }
    expect(await failure(log.log('audit').append('late', { timeoutMs: 50 }))).toMatchObject({ code: 'ERR_TIMEOUT' })
    opened.resolve()
    await log.log('audit').append('next')
    expect(await valuesOf()).toEqual(['next'])
  })

  test('does not affect the other commands of its bundle', async () => {
    await log.log('audit').append('before')
    const { taken, release } = holdProposals()
    const left = new AbortController()
    const [first, second, third] = ['first', 'second', 'third'].map((value) =>
      log.log('audit').append(value, value === 'second' ? { signal: left.signal } : {}),
    )
    const error = failure(second!)
    await taken
    left.abort()
    const unknown = (await error) as CommandOutcomeUnknownError
    release()
    await Promise.all([first, third])
    // Its number in the bundle is right.
    expect(await unknown.lookUp()).toMatchObject({ command: 1 })
    expect(await valuesOf()).toEqual(['before', 'first', 'second', 'third'])
  })

  test('is not sealed again once its caller has been given the sent bytes', async () => {
    await log.log('audit').append('before')
    const { testLog } = world
    const taken = Promise.withResolvers<void>()
    const held = Promise.withResolvers<void>()
    // The session ends without the bundle: what was not applied goes into a new one.
    testLog.intercept = async ({ method, args }, next) => {
      if (method !== 'propose' || (args[0] as { kind: number }).kind !== 3) return next()
      taken.resolve()
      await held.promise
      testLog.intercept = (_call, go) => go()
      throw new CipherlogError('ERR_PROOF', 'Command 0 is refused.', { details: { command: '0' } })
    }
    const left = new AbortController()
    const refused = failure(log.log('audit').append('refused'))
    const error = failure(log.log('audit').append('left', { signal: left.signal }))
    const other = log.log('audit').append('other')
    await taken.promise
    left.abort()
    const unknown = (await error) as CommandOutcomeUnknownError
    held.resolve()
    expect(await refused).toMatchObject({ code: 'ERR_PROOF' })
    await other
    expect(await valuesOf()).toEqual(['before', 'other'])
    expect(unknown.bytes.length).toBeGreaterThan(
      encode(sentCommand, { version: 1, signed: new Uint8Array(1), body: new Uint8Array(0), command: 0 }).length,
    )
  })
})
