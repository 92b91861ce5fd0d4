import { CipherlogError, ProposalOutcomeUnknownError, RefusedError } from '@cipherlog/core'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { CommandOutcomeUnknownError } from './sent-commands.ts'
import type { Intercept } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

const pass: Intercept = (_call, next) => next()
let world: TestWorld
let log: Cipherlog
beforeEach(async () => void (world = await testWorld()))
afterEach(() => log.close())

/** Bundles get through or not, and no answer to them comes back. */
const mute =
  (arrives: boolean): Intercept =>
  async (call, next) => {
    if (call.method !== 'propose') return next()
    if (arrives) await next()
    throw new CipherlogError('ERR_TIMEOUT', 'the answer was lost')
  }

async function unanswered(arrives: boolean, write: (log: Cipherlog) => Promise<unknown>) {
  log = await world.connect({ proposeMsMax: 100, clock: waitingClock(world.testLog.clock) })
  await log.kv('orders').put('before', 0)
  world.testLog.intercept = mute(arrives)
  const error: unknown = await write(log).then(
    () => undefined,
    (thrown: unknown) => thrown,
  )
  world.testLog.intercept = pass
  if (!(error instanceof CommandOutcomeUnknownError)) throw new Error(`not an unknown outcome: ${String(error)}`)
  return error
}

describe('a command without an answer', () => {
  // Reported elsewhere: the client was told of an error, but the command had been applied. Sent again, it counted twice.
  // https://github.com/tidwall/summitdb/issues/5
  test.each([true, false])('is sent again as the same bytes and applied once (it had arrived: %s)', async (arrived) => {
    const error = await unanswered(arrived, (handle) => handle.kv('orders').put('order-7', 'paid'))
    expect(error).toBeInstanceOf(ProposalOutcomeUnknownError)
    expect(error.code).toBe('ERR_OUTCOME_UNKNOWN')
    const found = await error.lookUp()
    expect(found === undefined).toBe(!arrived)
    const before = world.testLog.size
    const done = await error.resend()
    expect(done).toMatchObject({ verdict: 'applied', duplicate: arrived, ...(found && { position: found.position }) })
    expect(world.testLog.size > before).toBe(!arrived)
    expect(await error.resend()).toMatchObject({ position: done.position, duplicate: true })
    expect((await done.receipt()).position).toBe(done.position)
    expect((await log.kv('orders').get('order-7'))?.position).toBe(done.position)
  })

  test('can be resent after its handle was closed, also by another process that has its bytes', async () => {
    const error = await unanswered(false, (handle) => handle.log('audit').append('17 EUR'))
    await log.close()
    const done = await error.resend()
    expect((await done.receipt()).position).toBe(done.position)
    log = await world.connect()
    expect(await log.lookUp(error.bytes.slice())).toMatchObject({ position: done.position, duplicate: true })
    expect(await log.resume(error.bytes.slice())).toMatchObject({ position: done.position, duplicate: true })
  })

  test('finds its own outcome among the commands of its bundle', async () => {
    log = await world.connect({ proposeMsMax: 100, clock: waitingClock(world.testLog.clock) })
    await log.log('audit').append('before')
    world.testLog.intercept = mute(true)
    const outcomes = await Promise.allSettled([1, 2, 3].map((amount) => log.log('audit').append(amount)))
    world.testLog.intercept = pass
    const errors = outcomes.map((outcome) => (outcome as PromiseRejectedResult).reason as CommandOutcomeUnknownError)
    const done = await Promise.all(errors.map((error) => error.resend()))
    expect(done.map(({ command }) => command)).toEqual([0, 1, 2])
    expect(new Set(done.map(({ leaf }) => leaf)).size).toBe(1)
  })

  test('is never applied once its session has ended', async () => {
    const error = await unanswered(false, (handle) => handle.log('audit').append('17 EUR'))
    const { sessionsPerClientMax } = world.testLog.ledger.registry.genesis.limits
    const others = await Promise.all(Array.from({ length: sessionsPerClientMax }, () => world.connect()))
    for (const other of others) await other.log('audit').append('of another process')
    await expect(error.resend()).rejects.toMatchObject({ name: 'RefusedError', code: 'ERR_SESSION_EXPIRED' })
    expect(await error.lookUp()).toBeUndefined()
    await Promise.all(others.map((other) => other.close()))
  })

  test.each(['ERR_SESSION_EXPIRED', 'ERR_SESSION_UNKNOWN', 'ERR_SEQUENCE_CONFLICT', 'ERR_SEQUENCE_PAST'])(
    'that was applied is not reported as lost if its leader refuses it with %s',
    async (code) => {
      const error = await unanswered(true, (handle) => handle.log('audit').append('17 EUR'))
      const found = await error.lookUp()
      world.testLog.intercept = (call, next) =>
        call.method === 'propose' ? Promise.reject(new RefusedError(code, 'so says the leader')) : next()
      expect(await error.resend()).toMatchObject({ position: found!.position, duplicate: true })
    },
  )

  test('keeps its error if the resend gets no answer either', async () => {
    const error = await unanswered(true, (handle) => handle.log('audit').append('17 EUR'))
    world.testLog.intercept = mute(true)
    const again: unknown = await error.resend().catch((thrown: unknown) => thrown)
    expect(again).toBeInstanceOf(CommandOutcomeUnknownError)
    world.testLog.intercept = pass
    expect(await (again as CommandOutcomeUnknownError).resend()).toMatchObject({ duplicate: true })
  })

  test('is reported as unsent if only the opening of its session got no answer', async () => {
    log = await world.connect({ proposeMsMax: 100, clock: waitingClock(world.testLog.clock) })
    world.testLog.intercept = mute(true)
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    expect(world.testLog.proposals(3)).toEqual([])
  })
})

test('resume() refuses bytes that are not a sent command', async () => {
  log = await world.connect()
  await expect(log.resume(new Uint8Array([1, 2, 3]))).rejects.toMatchObject({ name: 'DecodeError' })
})
