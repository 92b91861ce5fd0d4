import { afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { Proposal } from '@cipherlog/api'
import { CipherlogError, decode, encode, ProposalOutcomeUnknownError, RefusedError } from '@cipherlog/core'
import {
  commandBundle,
  commandHead,
  sessionOpening,
  signedApplied,
  signedCommandBundle,
  signedSessionOpening,
  type CommandHead,
} from '@cipherlog/format'
import type { Cipherlog } from '../cipherlog.ts'
import type { ConnectOptions } from '../connect-options.ts'
import type { Intercept } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'
import type { Done } from './done.ts'
import { headBytesMax } from './seal-bundle.ts'

let world: TestWorld
beforeAll(async () => {
  world = await testWorld()
})
const pass: Intercept = (_call, next) => next()
let log: Cipherlog
const connect = async (options?: Partial<ConnectOptions>): Promise<Cipherlog> => {
  log = await world.connect(options)
  await log.log('audit').append('first')
  world.testLog.calls.length = 0
  return log
}
afterEach(async () => {
  world.testLog.intercept = pass
  world.testLog.leader = 0
  await log.close()
})

const id = (n: number) => new Uint8Array(16).fill(n)
const digest = (n: number) => new Uint8Array(32).fill(n)
const bundleOf = ({ signed }: Pick<Proposal, 'signed'>) => decode(commandBundle, decode(signedCommandBundle, signed)[0])
const openingOf = ({ signed }: Proposal) => decode(sessionOpening, decode(signedSessionOpening, signed)[0])
/** Runs `act` on the first bundle that any replica receives. */
const onFirstBundle =
  (act: (next: () => Promise<unknown>) => Promise<unknown>): Intercept =>
  (call, next) => {
    const isBundle = call.method === 'propose' && (call.args[0] as Proposal).kind === 3
    if (!isBundle) return next()
    world.testLog.intercept = pass
    return act(next)
  }

describe('bundles', () => {
  test('commands of one tick share a bundle, and those that arrive meanwhile follow in order', async () => {
    const { testLog } = world
    await connect()
    const append = (n: number) => log.log('audit').append(n)
    let later: Promise<Done>[] = []
    testLog.intercept = onFirstBundle((next) => {
      later = [4, 5].map(append)
      return next()
    })
    const all = [...(await Promise.all([1, 2, 3].map(append))), ...(await Promise.all(later))]
    expect(testLog.proposals(3).map((proposal) => bundleOf(proposal).heads.length)).toEqual([3, 2])
    expect(all.map(({ command }) => command)).toEqual([0, 1, 2, 0, 1])
    expect(testLog.proposals(3).map((proposal) => bundleOf(proposal).firstSequence)).toEqual([3, 6])
  })

  test('no write overtakes an earlier one, even while a new handle prepares its first write', async () => {
    log = await world.connect()
    const puts: Promise<Done>[] = []
    for (let n = 0; n < 60; n++) {
      // Some in one turn, some a step later: the first ones wait for the session, the grant and the content key.
      if (n % 3 === 0) await Promise.resolve()
      puts.push(log.kv('orders').put('same', n))
    }
    const done = await Promise.all(puts)
    const places = done.map(({ leaf, command }) => 256 * leaf + command)
    expect(places).toEqual(places.toSorted((a, b) => a - b))
    expect(await log.kv('orders').get('same')).toMatchObject({ value: 59 })
  })

  test('a queued write that fails does not let later writes overtake earlier ones', async () => {
    await connect()
    await log.kv('orders').put('warm', 0)
    const first = log.kv('orders').put('same', 1, { subject: 'somebody' })
    const missing = log.log('orders').append('not a log')
    const last = missing.catch(() => log.kv('orders').put('same', 2, { subject: null }))
    const [earlier, later] = await Promise.all([first, last])
    expect(256 * earlier.leaf + earlier.command).toBeLessThan(256 * later.leaf + later.command)
  })

  test('commands that wait together after a registry refresh share a bundle', async () => {
    const { testLog } = world
    await connect()
    await log.view.refresh()
    await Promise.all(Array.from({ length: 16 }, (_, n) => log.log('audit').append(n)))
    expect(testLog.proposals(3).map((proposal) => bundleOf(proposal).heads.length)).toEqual([16])
  })

  test('a bundle holds at most 256 commands', async () => {
    const { testLog } = world
    await connect()
    await Promise.all(Array.from({ length: 300 }, (_, n) => log.log('audit').append(n)))
    expect(testLog.proposals(3).map((proposal) => bundleOf(proposal).heads.length)).toEqual([256, 44])
  })

  test('the bodies of a bundle never exceed the cluster’s limit', async () => {
    const { testLog } = world
    await connect()
    const large = new Uint8Array(3_000_000)
    await Promise.all([1, 2, 3, 4].map(() => log.log('audit').append(large)))
    expect(testLog.proposals(3).map((proposal) => bundleOf(proposal).heads.length)).toEqual([2, 2])
    await expect(log.log('audit').append(new Uint8Array(8_388_608))).rejects.toThrow(RangeError)
  })

  test('the next bundle is sent before the promises of the previous one resolve', async () => {
    const { testLog } = world
    await connect()
    let later: Promise<Done> | undefined
    testLog.intercept = onFirstBundle((next) => {
      later = log.log('audit').append(2)
      return next()
    })
    const sentWhenResolved = await log
      .log('audit')
      .append(1)
      .then(() => testLog.proposals(3).length)
    expect(sentWhenResolved).toBe(2)
    await later
  })

  test('a refusal that names a command fails only that command', async () => {
    await connect()
    const others = [1, 2, 3].map((n) => log.log('audit').append(n))
    let seen = 0
    world.testLog.intercept = (call, next) => {
      const { kind } = call.args[0] as Proposal
      if (call.method === 'propose' && kind === 3 && bundleOf(call.args[0] as Proposal).heads.length === 3) {
        seen++
        return Promise.reject(new RefusedError('ERR_PROOF', 'The proof does not hold.', { details: { command: '1' } }))
      }
      return next()
    }
    const outcomes = await Promise.allSettled(others)
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
    expect(seen).toBe(1)
  })

  test('a full disk fails only the writes of a bundle, and costs no session', async () => {
    const { testLog } = world
    await connect()
    const orders = log.kv('orders')
    await orders.put('old', 'value')
    const kinds = new Set<number>()
    testLog.intercept = (call, next) => {
      if (call.method !== 'propose') return next()
      const proposal = call.args[0] as Proposal
      kinds.add(proposal.kind)
      const stores = proposal.kind === 3 && bundleOf(proposal).heads.some(({ op }) => op === 'put')
      return stores ? Promise.reject(new RefusedError('ERR_DISK_FULL', 'The disk is full.')) : next()
    }
    await expect(orders.put('a', 'value')).rejects.toMatchObject({ code: 'ERR_DISK_FULL' })
    const outcomes = await Promise.allSettled([orders.put('b', 'value'), orders.delete('old')])
    expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'fulfilled'])
    expect([await orders.get('old'), [...kinds]]).toEqual([undefined, [3]])
  })
})

describe('exactly once', () => {
  test('after a lost answer the same bytes are sent again, and the command is on the log once', async () => {
    const { testLog } = world
    await connect()
    const size = testLog.size
    testLog.intercept = onFirstBundle(async (next) => {
      await next()
      throw new ProposalOutcomeUnknownError()
    })
    const done = await log.log('audit').append('once')
    expect(done.duplicate).toBe(true)
    const [first, second] = testLog.proposals(3)
    expect(second!.signed).toEqual(first!.signed)
    expect(testLog.size).toBe(size + 2)
  })

  test.each([
    ['the connection breaks before it is sent', new CipherlogError('ERR_UNAVAILABLE', 'gone')],
    ['the leader is busy', new RefusedError('ERR_BUSY', 'busy', { details: { retryAfterMs: 1 } })],
    ['the replica has not seen the registry yet', new CipherlogError('ERR_REGISTRY_AHEAD', 'behind')],
    ['the replica fails inside', new CipherlogError('ERR_INTERNAL', 'fault')],
    ['a leader that was deposed lacks the bundle before', new RefusedError('ERR_SEQUENCE_GAP', 'a gap')],
  ])('the same bytes are sent again when %s', async (_what, error) => {
    const { testLog } = world
    await connect()
    testLog.intercept = onFirstBundle(() => Promise.reject(error))
    await log.log('audit').append(1)
    const signed = testLog.proposals(3).map((proposal) => Buffer.from(proposal.signed).toString('hex'))
    expect(new Set(signed).size).toBe(1)
    expect(signed.length).toBeGreaterThan(1)
  })

  test('the leader is found through the hint of a follower', async () => {
    const { testLog } = world
    await connect()
    testLog.leader = 2
    await log.log('audit').append(1)
    const sent = testLog.calls.filter(({ method }) => method === 'propose').map(({ endpoint }) => endpoint)
    expect(sent).toEqual([testLog.endpoints[0], testLog.endpoints[2]])
  })

  test('at the deadline, a command that may have been appended has an unknown outcome', async () => {
    log = await world.connect({ proposeMsMax: 100, clock: waitingClock(world.testLog.clock) })
    await log.log('audit').append('first')
    world.testLog.intercept = (call, next) =>
      call.method === 'propose' ? Promise.reject(new ProposalOutcomeUnknownError()) : next()
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
    world.testLog.intercept = pass
    // The next command goes under a session of its own: the old one may have used its sequence.
    await expect(log.log('audit').append(2)).resolves.toMatchObject({ verdict: 'applied' })
  })

  test('at the deadline, a command that was never sent is reported as unsent', async () => {
    log = await world.connect({ proposeMsMax: 100, clock: waitingClock(world.testLog.clock) })
    world.testLog.intercept = (call, next) =>
      call.method === 'propose' ? Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'down')) : next()
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  })

  test('an unknown outcome stays unknown after a later refusal', async () => {
    await connect({ proposeMsMax: 2_000, clock: waitingClock(world.testLog.clock) })
    let sent = 0
    world.testLog.intercept = (call, next) => {
      if (call.method !== 'propose') return next()
      sent++
      return Promise.reject(
        sent === 1 ? new ProposalOutcomeUnknownError() : new RefusedError('ERR_SESSION_EXPIRED', 'no longer open'),
      )
    }
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
    expect(sent).toBeGreaterThan(1)
  })
})

describe('sessions', () => {
  test('an evicted session is replaced, and commands that were refused for it go under the new one', async () => {
    const { testLog } = world
    await connect()
    testLog.intercept = onFirstBundle(() => Promise.reject(new RefusedError('ERR_SESSION_EXPIRED', 'evicted')))
    const done = await log.log('audit').append('again')
    expect(done.verdict).toBe('applied')
    const [opening] = testLog.proposals(2).map(openingOf)
    const bundles = testLog.proposals(3).map(bundleOf)
    expect(bundles.at(-1)).toMatchObject({ session: opening!.number, firstSequence: 1 })
    // The command itself is the same, not one that says the same.
    expect(bundles.at(-1)!.heads).toEqual(bundles[0]!.heads)
    expect(opening!.number).toBeGreaterThan(bundles[0]!.session)
  })

  test('a session number that another process has taken is not reused', async () => {
    const { testLog } = world
    const two = await Promise.all([world.connect(), world.connect()])
    await Promise.all(two.map((each) => each.log('audit').append(1)))
    const numbers = testLog.proposals(2).map((proposal) => openingOf(proposal).number)
    expect(new Set(numbers).size).toBeGreaterThanOrEqual(2)
    log = two[0]
    await two[1].close()
  })

  // Reported elsewhere: producers with one id shut each other out.
  // https://github.com/confluentinc/librdkafka/issues/3928 https://github.com/spring-projects/spring-kafka/issues/1091
  test('many handles that make their first write concurrently each get their own session', async () => {
    const { testLog } = world
    const { clock } = testLog
    // Clocks that differ by a millisecond, and a network: each opening is another, by a mark that is old when it comes.
    const clocks = Array.from({ length: 12 }, (_, n) => ({ now: () => clock.now() + n, monotonic: clock.monotonic }))
    const many = await Promise.all(clocks.map((each) => world.connect({ clock: each })))
    testLog.calls.length = 0
    testLog.intercept = async (_call, next) => {
      const answer = await next()
      await new Promise((resolve) => setTimeout(resolve, 10))
      return answer
    }
    const outcomes = await Promise.allSettled(many.map((each, n) => each.log('audit').append(n)))
    expect(outcomes.filter(({ status }) => status === 'rejected')).toEqual([])
    expect(new Set(testLog.proposals(3).map((proposal) => bundleOf(proposal).session)).size).toBe(many.length)
    log = many[0]!
    await Promise.all(many.map((each) => each.close()))
  })

  test('two handles never share a session, even if they open it in the same millisecond', async () => {
    const two = await Promise.all([world.connect(), world.connect()])
    const commands = await two[0].lowLevel.sealAppend('audit', 'by hand')
    const sealed = await Promise.all(two.map(({ lowLevel }) => lowLevel.sealBundle(commands)))
    expect(new Set(sealed.map((bundle) => bundleOf(bundle).session)).size).toBe(2)
    log = two[0]
    await two[1].close()
  })

  test('a session opening names the newest verified checkpoint', async () => {
    const { testLog } = world
    log = await world.connect()
    const { treeSize, rootHash } = log.view.trusted.head!
    await log.log('audit').append(1)
    expect(openingOf(testLog.proposals(2).at(-1)!).seen).toEqual({ treeSize, rootHash })
  })

  test('a replica cannot exhaust the session numbers by claiming a huge one', async () => {
    log = await world.connect()
    world.testLog.intercept = async (call, next) => (call.method === 'session' ? { highWaterMark: 2 ** 52 } : next())
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_POLICY_SESSION_NUMBER' })
  })
})

describe('answers', () => {
  const corrupt: readonly [string, (answer: { applied: Uint8Array; duplicate: boolean }) => object][] = [
    ['bad bytes', (answer) => ({ ...answer, applied: new Uint8Array(3) })],
    [
      'a signature by nobody of the cosigner set',
      (answer) => {
        const [statement, signature] = decode(signedApplied, answer.applied)
        return { ...answer, applied: encode(signedApplied, [statement, signature.slice().reverse()]) }
      },
    ],
  ]
  test.each(corrupt)('%s are rejected, and the same bytes go to another replica', async (_what, change) => {
    const { testLog } = world
    await connect()
    testLog.intercept = onFirstBundle(async (next) =>
      change((await next()) as { applied: Uint8Array; duplicate: boolean }),
    )
    const done = await log.log('audit').append(1)
    expect(done).toMatchObject({ verdict: 'applied', duplicate: true })
  })

  test('an answer for a different bundle is rejected', async () => {
    const { testLog } = world
    await connect()
    let earlier: unknown
    testLog.intercept = onFirstBundle(async (next) => (earlier = await next()))
    await log.log('audit').append(1)
    testLog.intercept = onFirstBundle(async (next) => {
      await next()
      return earlier
    })
    expect(await log.log('audit').append(2)).toMatchObject({ duplicate: true })
  })

  test('if no answer verifies, none is accepted', async () => {
    log = await world.connect({ proposeMsMax: 100, clock: waitingClock(world.testLog.clock) })
    world.testLog.intercept = async (call, next) => {
      const answer = (await next()) as object
      return call.method === 'propose' ? { ...answer, applied: new Uint8Array(3) } : answer
    }
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_VERIFY_APPLIED' })
  })
})

describe('low level', () => {
  test('a bundle is sealed without being sent, and the same bytes get the first answer', async () => {
    const { testLog } = world
    await connect()
    const bundle = await log.lowLevel.sealBundle(await log.lowLevel.sealAppend('audit', 'by hand'))
    expect(testLog.proposals(3)).toEqual([])
    const first = await log.lowLevel.proposeBundle(bundle)
    const second = await log.lowLevel.proposeBundle(bundle)
    expect(first).toMatchObject({ verdictNames: ['applied'], duplicate: false })
    expect(second).toMatchObject({ leaf: first.leaf, verdictNames: ['applied'], duplicate: true })
    const next = await log.lowLevel.sealBundle(await log.lowLevel.sealAppend('audit', 'next'))
    expect(await log.lowLevel.proposeBundle(next)).toMatchObject({ verdictNames: ['applied'], duplicate: false })
  })

  test('a body that does not match its head is refused', async () => {
    await connect()
    const [command] = await log.lowLevel.sealAppend('audit', 'by hand')
    const other = { ...command!, bodies: { ciphertext: command!.bodies.ciphertext!.slice().fill(7) } }
    const bundle = await log.lowLevel.sealBundle([other])
    await expect(log.lowLevel.proposeBundle(bundle)).rejects.toMatchObject({ code: 'ERR_BODY_DIGEST' })
    const altered = await log.lowLevel.sealBundle([log.lowLevel.replaceBodies(command!, other.bodies)])
    expect((await log.lowLevel.proposeBundle(altered)).verdictNames).toEqual(['applied'])
  })

  test('an atomic bundle is applied whole or not at all', async () => {
    await connect()
    const [good] = await log.lowLevel.sealAppend('audit', 'good')
    const bad = { head: { ...good!.head, op: 'put' }, bodies: good!.bodies }
    const bundle = await log.lowLevel.sealBundle([good!, bad], { atomic: true })
    expect((await log.lowLevel.proposeBundle(bundle)).verdictNames).toEqual(['atomic', 'command'])
  })
})

test('headBytesMax() is a close upper bound on the size of a head', () => {
  const [start, hash] = [{ namespace: 'n', op: 'o', keyset: id(1), keyEpoch: 1, suite: 1, commandId: id(2) }, digest(3)]
  const body = { sha256: hash, bytes: 8_388_608 }
  const heads: CommandHead[] = [
    start,
    { ...start, key: new Uint8Array(33), envelope: hash, ciphertext: body },
    {
      ...start,
      namespace: 'n'.repeat(128),
      op: 'o'.repeat(32),
      keyEpoch: 0xffff_ffff,
      key: new Uint8Array(512),
      envelope: hash,
      circuit: 'c'.repeat(64),
      args: new Uint8Array(4096),
      ciphertext: body,
      proof: body,
      wraps: body,
    },
  ]
  for (const head of heads) {
    const { length } = encode(commandHead, head)
    expect(headBytesMax(head)).toBeGreaterThanOrEqual(length)
    expect(headBytesMax(head)).toBeLessThan(length + 64)
  }
})
