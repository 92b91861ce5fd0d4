/** A refusal that ends a session comes from one replica, which may have appended the bytes that it refuses. */
import { CipherlogError, decode, RefusedError } from '@cipherlog/core'
import { commandBundle, leafKinds, leafRecord, signedCommandBundle, verdicts } from '@cipherlog/format'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { ConnectOptions } from '../connect-options.ts'
import type { Dial } from '../transport/connection.ts'
import { CommandOutcomeUnknownError } from './sent-commands.ts'
import type { Call, Intercept, TestLog } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => void (world = await testWorld()))
afterEach(() => log.close())

async function connect(options: Partial<ConnectOptions> = {}): Promise<void> {
  log = await world.connect(options)
  await log.log('audit').append('first')
  world.testLog.calls.length = 0
}

/** Applied commands of `audit` without the envelopes: the commands that a reader of the log would count. */
async function appended(testLog: TestLog): Promise<number> {
  const connection = testLog.dial(testLog.endpoints[1]!, () => undefined)
  let count = 0
  for (let at = 0; at < testLog.size; at++) {
    const { record, signed } = await connection.leaf(at)
    if (signed.length === 0 || decode(leafRecord, record).kind !== leafKinds.commandBundle) continue
    const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
    const { verdicts: decided = [] } = decode(leafRecord, record)
    count += heads.filter(({ op }, i) => op === 'append' && decided[i] === verdicts.applied).length
  }
  return count
}

const refusals: readonly (readonly [code: string, error: CipherlogError])[] = [
  'ERR_SESSION_EXPIRED',
  'ERR_SESSION_UNKNOWN',
  'ERR_SEQUENCE_CONFLICT',
  'ERR_SEQUENCE_PAST',
  'ERR_SIGNATURE',
].map((code) => [code, new RefusedError(code, 'so says the leader')])

/** Passes on all calls but bundles. `lie` answers these for the leader. */
function liar(lie: (call: Call, next: () => Promise<unknown>, count: number) => Promise<unknown>): Intercept {
  let count = 0
  return (call, next) => {
    const [proposal] = call.args as [{ readonly kind: number }]
    return call.method === 'propose' && proposal.kind === 3 ? lie(call, next, ++count) : next()
  }
}

describe('when a leader appends a bundle but reports a refusal', () => {
  test.each(refusals)('the command counts once if the refusal is %s', async (_code, error) => {
    await connect()
    world.testLog.intercept = liar(async (_call, next, count) => {
      const answer = await next()
      if (count === 1) throw error
      return answer
    })
    const done = await log.log('audit').append('17 EUR')
    expect(done).toMatchObject({ verdict: 'applied', duplicate: true })
    expect((await done.receipt()).position).toBe(done.position)
    expect(await appended(world.testLog)).toBe(2)
    expect(await log.log('audit').append('18 EUR')).toMatchObject({ duplicate: false })
    expect(await appended(world.testLog)).toBe(3)
  })

  test.each([
    'ERR_CLIENT_UNKNOWN',
    'ERR_OTHER_GROUP',
    'ERR_TOO_LARGE',
    'ERR_BODY_DIGEST',
    'ERR_PROOF_UNCHECKED',
    'ERR_PROOF',
    'ERR_GATE',
    'ERR_KIND',
  ])(
    'the bundle is not resent if the refusal is %s, and a repetition under the idempotency key counts once',
    async (code) => {
      await connect()
      world.testLog.intercept = liar(async (_call, next, count) => {
        const answer = await next()
        if (count === 1) throw new RefusedError(code, 'so says the leader')
        return answer
      })
      const pay = () => log.log('audit').append('17 EUR', { idempotencyKey: 'invoice 7' })
      await expect(pay()).rejects.toMatchObject({ code })
      expect(world.testLog.proposals(3).length).toBe(1)
      expect(await pay()).toMatchObject({ verdict: 'applied', duplicate: true })
      expect(await appended(world.testLog)).toBe(2)
    },
  )

  test('the bundle is applied once, even if it is appended after the client has asked the other replicas', async () => {
    const { testLog } = world
    await connect()
    let held: (() => Promise<unknown>) | undefined
    testLog.intercept = liar(async (_call, next, count) => {
      if (count === 1) {
        held = next
        throw refusals[0]![1]
      }
      // The client now uses the old sequence up, or sends in a new session. The held bytes arrive after that.
      const answer = await next()
      await held?.().catch(() => undefined)
      return answer
    })
    expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied' })
    await expect(held!()).rejects.toMatchObject({ code: 'ERR_SEQUENCE_CONFLICT' })
    expect(await appended(testLog)).toBe(2)
  })

  test('the command is applied once, even if it is appended just before the client retires its sequence number', async () => {
    const { testLog } = world
    await connect()
    let held: (() => Promise<unknown>) | undefined
    testLog.intercept = liar(async (_call, next, count) => {
      if (count > 1) await held?.().catch(() => undefined)
      else held = next
      if (count === 1) throw refusals[0]![1]
      return next()
    })
    expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied', duplicate: true })
    expect(await appended(testLog)).toBe(2)
  })

  test('the other commands are applied once if the refusal names one command', async () => {
    const { testLog } = world
    await connect()
    testLog.intercept = liar(async (_call, next, count) => {
      const answer = await next()
      if (count === 1) throw new RefusedError('ERR_PROOF', 'bad', { details: { command: '1' } })
      return answer
    })
    const outcomes = await Promise.allSettled([1, 2, 3].map((amount) => log.log('audit').append(amount)))
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
    expect(await appended(testLog)).toBe(4)
  })

  test('the leader counts as one replica, even if it answers under two addresses', async () => {
    const { testLog } = world
    const [leader, ...others] = testLog.endpoints as [string, string, string]
    const twin = 'https://also-the-leader.test:7001'
    const dial: Dial = (endpoint, check) => testLog.dial(endpoint === twin ? leader : endpoint, check)
    await connect({ endpoints: [leader, twin, ...others], dial })
    testLog.intercept = async (call, next) => {
      const answer = await next()
      if (call.method === 'session' && call.endpoint === leader) return { highWaterMark: 99, open: [] }
      // The honest ones answer last.
      if (call.method === 'session') await new Promise((resolve) => setTimeout(resolve, 50))
      if (call.method === 'propose' && testLog.proposals(3).length === 1) throw refusals[0]![1]
      return answer
    }
    expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied', duplicate: true })
    expect(await appended(testLog)).toBe(2)
  })

  test('the outcome can still be learned if the handle is closed meanwhile', async () => {
    await connect()
    world.testLog.intercept = liar(async (_call, next) => {
      await next()
      void log.close()
      throw refusals[0]![1]
    })
    const error: unknown = await log
      .log('audit')
      .append('17 EUR')
      .catch((thrown: unknown) => thrown)
    expect(error).toBeInstanceOf(CommandOutcomeUnknownError)
    world.testLog.intercept = (_call, next) => next()
    expect(await (error as CommandOutcomeUnknownError).resend()).toMatchObject({ duplicate: true })
    expect(await appended(world.testLog)).toBe(2)
  })

  test('the outcome is unknown if the leader blocks every honest answer', async () => {
    await connect({ proposeMsMax: 150, clock: waitingClock(world.testLog.clock) })
    world.testLog.intercept = (call, next) =>
      call.method === 'session'
        ? Promise.reject(new RefusedError('ERR_BUSY', 'busy'))
        : liar(async () => Promise.reject(refusals[0]![1]))(call, next)
    await expect(log.log('audit').append('17 EUR')).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
    expect(await appended(world.testLog)).toBe(1)
  })
})

test('an evicted session is replaced after one round of requests', async () => {
  const { testLog } = world
  await connect()
  const { sessionsPerClientMax } = testLog.ledger.registry.genesis.limits
  const others = await Promise.all(Array.from({ length: sessionsPerClientMax }, () => world.connect()))
  for (const other of others) await other.log('audit').append('of another process')
  testLog.calls.length = 0
  expect(await log.log('audit').append('after a long pause')).toMatchObject({ verdict: 'applied', duplicate: false })
  const asked = testLog.calls.filter(({ method, args }) => method === 'session' && args[1] !== undefined)
  expect(asked.length).toBe(testLog.endpoints.length - 1)
  // The refused one, and the same commands in the new session.
  expect(testLog.proposals(3).length).toBe(2)
  expect(await appended(testLog)).toBe(sessionsPerClientMax + 2)
  await Promise.all(others.map((other) => other.close()))
})

test('an unanswered bundle is not sent in a new session after all replicas have forgotten its ended session', async () => {
  const { testLog } = world
  await connect()
  const losesAnswer = liar(async (_call, next, count) => {
    if (count > 1) throw refusals[0]![1]
    await next()
    throw new CipherlogError('ERR_OUTCOME_UNKNOWN', 'the leader has stopped')
  })
  testLog.intercept = async (call, next) =>
    call.method === 'session'
      ? { ...((await next()) as object), open: [], lastAnswer: undefined }
      : losesAnswer(call, next)
  await expect(log.log('audit').append('17 EUR')).rejects.toBeInstanceOf(CommandOutcomeUnknownError)
  expect(testLog.proposals(3).length).toBe(2)
  expect(await appended(testLog)).toBe(2)
})
