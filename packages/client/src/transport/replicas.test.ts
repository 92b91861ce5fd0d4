import { describe, expect, test } from 'vitest'
import {
  CipherlogError,
  DecodeError,
  equalBytes,
  extendingBytesMax,
  NotLeaderError,
  PolicyError,
  RefusedError,
  systemClock,
  systemRandom,
  VerificationError,
} from '@cipherlog/core'
import type { Connection, Dial } from './connection.ts'
import { isLoneClaim } from './faults.ts'
import { quorumRead } from './quorum-read.ts'
import { retryUntilAborted } from './read-retries.ts'
import { Replicas } from './replicas.ts'
import { JumpingClock, TestLog } from '../fixtures/test-log.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

const testLog = await TestLog.create()
const [first, second, third] = testLog.endpoints as [string, string, string]
const replicasOf = (
  endpoints: readonly string[] = testLog.endpoints,
  readMsMax = 300,
  clock = waitingClock(systemClock),
) => new Replicas({ endpoints, dial: testLog.dial, clock, random: systemRandom, readMsMax })

/** Runs a read that fails with the next error at each endpoint. Returns the endpoints that were asked. */
async function ask(replicas: Replicas, errors: readonly unknown[]): Promise<string[]> {
  const asked: string[] = []
  await replicas.read(() => {
    const error = errors[asked.length]
    asked.push(replicas.preferred)
    return error === undefined ? Promise.resolve() : Promise.reject(error as Error)
  })
  return asked
}

describe('read()', () => {
  test('keeps using a replica that answers', async () => {
    const replicas = replicasOf()
    expect(await ask(replicas, [])).toEqual([first])
    expect(await ask(replicas, [])).toEqual([first])
  })

  test.each([
    ['cannot be reached', new CipherlogError('ERR_UNAVAILABLE', 'x')],
    ['is behind', new CipherlogError('ERR_REPLICA_BEHIND', 'x')],
    ['shows a foreign key', new PolicyError('ERR_POLICY_ENDPOINT', 'x')],
    ['has not applied what is asked for', new CipherlogError('ERR_NOT_FOUND', 'x')],
    ['refuses', new RefusedError('ERR_SIGNATURE', 'x')],
    ['calls the request invalid', new CipherlogError('ERR_REQUEST_INVALID', 'x')],
    ['hands out what does not decode', new DecodeError('ERR_DECODE_VALUE', 'x')],
    ['hands out what does not verify', new VerificationError('ERR_VERIFY_INCLUSION', 'x')],
  ])('tries the next replica after one that %s', async (_what, error) => {
    expect(await ask(replicasOf(), [error])).toEqual([first, second])
  })

  test.each([0, 1, 2])('throws the refusal of most replicas, if number %i sends another', async (liar) => {
    const errors = [0, 1, 2].map((i) => new CipherlogError(i === liar ? 'ERR_REQUEST_INVALID' : 'ERR_NOT_FOUND', 'x'))
    const error = await ask(replicasOf(), errors).catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code: 'ERR_NOT_FOUND' })
    expect(isLoneClaim(error)).toBe(false)
  })

  test('marks a refusal as the claim of one replica while the others are down, and a reader without a limit outlasts it', async () => {
    const replicas = replicasOf(testLog.endpoints, 10_000, new JumpingClock())
    let refusals = 0
    const read = () =>
      replicas.read(async (_, at) => {
        if (at !== first && refusals < 4) throw new CipherlogError('ERR_UNAVAILABLE', 'x')
        if (at !== first) return at
        refusals++
        throw new RefusedError('ERR_REFUSED', 'x')
      })
    const { signal } = new AbortController()
    expect(isLoneClaim(await retryUntilAborted(replicas, 60_000, signal, read).catch((error: unknown) => error))).toBe(
      true,
    )
    expect(await retryUntilAborted(replicas, Infinity, signal, read)).not.toBe(first)
    expect(refusals).toBeGreaterThanOrEqual(4)
  })

  test('a reader without a limit ends at a restore that the only remaining replica has proven', async () => {
    const replicas = replicasOf(testLog.endpoints, 10_000, new JumpingClock())
    const restored = new PolicyError('ERR_POLICY_GENERATION', 'x')
    let attempts = 0
    const read = async () => {
      if (++attempts > 1) return 'repeated'
      return replicas
        .read((_, at) => Promise.reject(at === first ? restored : new CipherlogError('ERR_UNAVAILABLE', 'x')))
        .finally(() => replicas.endGeneration(restored))
    }
    await expect(retryUntilAborted(replicas, Infinity, new AbortController().signal, read)).rejects.toBe(restored)
  })

  test('finds a log that has moved off its known nodes, even if a node was replaced and the first look-up is stale', async () => {
    const lookUps = [[first], [third]]
    const replicas: Replicas = new Replicas({
      endpoints: [first, second],
      dial: testLog.dial,
      clock: new JumpingClock(),
      random: systemRandom,
      readMsMax: 10_000,
      onExhausted: () => replicas.learn(lookUps.shift() ?? []),
    })
    const errors = {
      [first]: new CipherlogError('ERR_UNAVAILABLE', 'x'),
      [second]: new PolicyError('ERR_POLICY_ENDPOINT', 'x'),
    }
    const read = replicas.read((_, at) => (at in errors ? Promise.reject(errors[at]) : Promise.resolve(at)))
    expect(await read).toBe(third)
  })

  test('follows the leader hint of a follower, even to an unknown replica', async () => {
    testLog.leader = 2
    const leaderId = testLog.ledger.registry.cosignerSets[0]!.set.members[2]!.peerId
    const replicas = replicasOf([first])
    expect(await ask(replicas, [new NotLeaderError(Buffer.from(leaderId).toString('hex'))])).toEqual([first, third])
    expect(replicas.addresses).toEqual([first, third])
    testLog.leader = 0
  })

  test.each(['http://plain.test', 'https://a.test/path', 'https://me@a.test', 'file:///etc/passwd', ''])(
    'does not follow a hint to %j',
    async (apiAddress) => {
      const replicas = replicasOf([first])
      testLog.intercept = async ({ method }, next) => {
        const answer = (await next()) as { peers: object[] }
        return method === 'status'
          ? { ...answer, peers: answer.peers.map((peer) => ({ ...peer, apiAddress })) }
          : answer
      }
      const leaderId = Buffer.from(testLog.genesis.keys[1]!.peerId).toString('hex')
      await replicas.follow(leaderId, first)
      testLog.intercept = (_call, next) => next()
      expect(replicas.addresses).toEqual([first])
    },
  )

  test('throws a verification error once every replica has been tried', async () => {
    let asked = 0
    const forged = () => {
      asked++
      return Promise.reject(new VerificationError('ERR_VERIFY_INCLUSION', 'x'))
    }
    await expect(replicasOf().read(forged)).rejects.toMatchObject({ code: 'ERR_VERIFY_INCLUSION' })
    expect(asked).toBe(3)
  })

  test('waits for a late replica, however often the others could be asked in the meantime', async () => {
    const asked: string[] = []
    const ask = async (_connection: Connection, address: string) => {
      asked.push(address)
      if (address !== third) throw new PolicyError('ERR_POLICY_READ', 'not here')
      await new Promise((resolve) => setTimeout(resolve, 700))
      return 'found'
    }
    expect(await replicasOf(undefined, 15_000).read(ask)).toBe('found')
    expect(asked).toEqual([first, second, third])
  })

  test.each([
    ['a conclusion of the client', new CipherlogError('ERR_KEY_MISSING', 'x')],
    ['a fork', new VerificationError('ERR_VERIFY_SPLIT_VIEW', 'x')],
    ['a fault of our own', new TypeError('x')],
  ])('%s is thrown at once', async (_what, error) => {
    let asked = 0
    const fail = () => {
      asked++
      return Promise.reject(error)
    }
    await expect(replicasOf().read(fail)).rejects.toBe(error)
    expect(asked).toBe(1)
  })

  test('gives up after readMsMax with the last error', async () => {
    const clock = new JumpingClock()
    const fail = () => Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'down'))
    await expect(replicasOf(undefined, 100, clock).read(fail)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    expect(clock.ms).toBeLessThanOrEqual(100)
  })
})

describe('read() of a call that older versions do not implement', () => {
  const unknown = new CipherlogError('ERR_UNIMPLEMENTED', 'x')
  const down = new CipherlogError('ERR_UNAVAILABLE', 'x')

  test.each([
    ['that all are of one', () => unknown],
    ['that one is, while the others are down', (address: string) => (address === third ? unknown : down)],
  ])('reports at once %s', async (_what, errorAt) => {
    const asked: string[] = []
    const ask = (_connection: Connection, address: string) => {
      asked.push(address)
      return Promise.reject(errorAt(address))
    }
    const clock = new JumpingClock()
    await expect(replicasOf(undefined, 15_000, clock).read(ask)).rejects.toBe(unknown)
    expect(clock.ms).toBeLessThan(2_000)
    expect([...new Set(asked)].toSorted()).toEqual(testLog.endpoints)
    expect(asked.filter((address) => address === third)).toHaveLength(1)
  })

  test('finds the only replica that implements the call, even if it is asked last, and continues with the leader', async () => {
    const replicas = replicasOf(undefined, 15_000)
    const silent = (_connection: Connection, address: string) =>
      address === second ? new Promise<string>(() => undefined) : Promise.resolve(address)
    replicas.next(first)
    expect(await replicas.read(silent)).toBe(third)
    const ask = (_connection: Connection, address: string) =>
      address === second ? Promise.resolve('found') : Promise.reject(unknown)
    replicas.next(second)
    const { preferred } = replicas
    expect(await replicas.read(ask)).toBe('found')
    expect(replicas.preferred).toBe(preferred)
  })
})

describe('pin()', () => {
  test('closes connections to other keys and continues with the rest', () => {
    const closed: string[] = []
    const replicas = new Replicas({
      endpoints: testLog.endpoints,
      dial: (address, check) => ({ ...testLog.dial(address, check), close: () => closed.push(address) }) as Connection,
      clock: systemClock,
      random: systemRandom,
      readMsMax: 100,
    })
    for (const address of testLog.endpoints) replicas.connection(address)
    replicas.pin([replicas.connection(second).peerKey!, replicas.connection(third).peerKey!])
    expect(closed).toEqual([first])
    expect(replicas.preferred).toBe(second)
  })

  const keys = testLog.endpoints.map((endpoint) => testLog.dial(endpoint, () => undefined).peerKey!)
  const statusCalls = () => testLog.calls.filter(({ method }) => method === 'status').length
  const settled = () => new Promise((resolve) => setImmediate(resolve))

  test('asks for the addresses of the other replicas, once for each set of keys', async () => {
    const replicas = replicasOf([second])
    testLog.calls.length = 0
    replicas.pin(keys.slice(0, 2))
    await settled()
    expect(replicas.addresses).toEqual([second, first])
    replicas.pin(keys)
    replicas.pin(keys)
    await settled()
    expect(replicas.addresses).toEqual([second, first, third])
    expect(statusCalls()).toBe(2)
  })

  test('asks again at the next proof if no answer came', async () => {
    const replicas = replicasOf([first])
    testLog.intercept = () => Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'x'))
    replicas.pin(keys)
    await settled()
    expect(replicas.addresses).toEqual([first])
    testLog.intercept = (_call, next) => next()
    replicas.pin(keys)
    await settled()
    expect(replicas.addresses).toEqual(testLog.endpoints)
  })

  test('accepts at most one address per pinned key from a single replica', async () => {
    const replicas = replicasOf([first])
    const peers = Array.from({ length: 100 }, (_, i) => ({ peerId: `${i}`, apiAddress: `https://nobody-${i}.test` }))
    testLog.intercept = async (_call, next) => ({ ...((await next()) as object), peers })
    replicas.pin(keys)
    await settled()
    testLog.intercept = (_call, next) => next()
    expect(replicas.addresses).toHaveLength(1 + keys.length)
  })
})

test("backoff() follows the replica's retry delay within bounds, and otherwise grows with each round", () => {
  const replicas = replicasOf()
  const busy = (retryAfterMs: number) => new RefusedError('ERR_BUSY', 'x', { details: { retryAfterMs } })
  expect(replicas.backoff(0, busy(70))).toBe(70)
  expect(replicas.backoff(0, busy(1e9))).toBe(1_000)
  expect(replicas.backoff(0)).toBeLessThanOrEqual(25)
  expect(replicas.backoff(300)).toBeGreaterThanOrEqual(500)
  expect(replicas.backoff(300)).toBeLessThanOrEqual(1_000)
})

test('close() makes later requests for a connection fail with ERR_CLOSED', () => {
  const replicas = replicasOf()
  replicas.close()
  expect(() => replicas.connection()).toThrow(expect.objectContaining({ code: 'ERR_CLOSED' }))
})

describe('read() without a cluster', () => {
  const refused = new CipherlogError('ERR_UNAVAILABLE', 'x', {
    cause: new Error('connect', { cause: Object.assign(new Error('x'), { code: 'ECONNREFUSED' }) }),
  })
  const readsUntil = async (errorAt: (address: string) => Error): Promise<{ readonly error: unknown; ms: number }> => {
    const clock = new JumpingClock()
    const random = { bytes: (count: number) => new Uint8Array(count) }
    const replicas = new Replicas({ endpoints: [first, second], dial: testLog.dial, clock, random, readMsMax: 15_000 })
    const error = await replicas
      .read(() => Promise.reject(errorAt(replicas.preferred)))
      .catch((thrown: unknown) => thrown)
    return { error, ms: clock.ms }
  }

  test('gives up after 5 s if every endpoint refuses the connection, and not before 15 s if one does not', async () => {
    const alone = await readsUntil(() => refused)
    expect(alone.error).toBe(refused)
    expect(alone.ms).toSatisfy((ms) => ms > 4_000 && ms <= 5_000)
    const slow = new CipherlogError('ERR_TIMEOUT', 'x')
    const { ms } = await readsUntil((address) => (address === first ? refused : slow))
    expect(ms).toSatisfy((passed) => passed > 14_000 && passed <= 15_000)
  })

  test('reports that there is no leader, without mentioning a proposal', async () => {
    const { error } = await readsUntil(() => new NotLeaderError(undefined))
    expect(error).toMatchObject({ code: 'ERR_UNAVAILABLE', message: expect.not.stringContaining('proposal') as string })
  })

  test('reports that there is no leader if one replica says so and the other is down, in either order', async () => {
    for (const down of [first, second]) {
      const { error } = await readsUntil((address) => (address === down ? refused : new NotLeaderError(undefined)))
      expect(error).toMatchObject({ message: expect.stringMatching(/^No replica leads/) as string })
    }
  })

  test('reports the connection error if all replicas have gone down since they reported no leader', async () => {
    let asked = 0
    const { error } = await readsUntil(() => (asked++ < 2 ? new NotLeaderError(undefined) : refused))
    expect(error).toBe(refused)
  })
})

describe('a replica with several addresses', () => {
  const endpoints = [first, 'https://alias.test', second, third]
  const dial: Dial = (address, ...rest) => testLog.dial(address === endpoints[1] ? first : address, ...rest)
  const newReplicas = () =>
    new Replicas({ endpoints, dial, clock: new JumpingClock(), random: systemRandom, readMsMax: 10_000 })
  const isFaulty = ({ peerKey }: Connection) => equalBytes(peerKey!, testLog.dial(first, () => undefined).peerKey!)
  const failing = (ofOthers: string) => (connection: Connection) =>
    Promise.reject(new CipherlogError(isFaulty(connection) ? 'ERR_REQUEST_INVALID' : ofOthers, 'x'))

  test('is alone with its refusal while the others are down', async () => {
    const read = newReplicas().read(failing('ERR_UNAVAILABLE'))
    expect(isLoneClaim(await read.catch((error: unknown) => error))).toBe(true)
  })

  test('cannot fail a read of a quorum', async () => {
    await using log = await testLog.connect()
    const answers = quorumRead({ ...log.view.logs.root, replicas: newReplicas() }, 'quorum', (connection) =>
      isFaulty(connection) ? failing('')(connection) : connection.status(),
    )
    expect(await answers).toHaveLength(2)
  })
})

describe('on a slow line', () => {
  /** Replicas that answer when the test says so. Their lines are receiving as long as the test says so. */
  function slowReplicas(fixedLimits: { readonly readMsMax?: number } = {}) {
    const lines = new Map(testLog.endpoints.map((each) => [each, { isReceiving: false, busyMs: 0, bytes: 0 }]))
    const answers = new Map(testLog.endpoints.map((each) => [each, Promise.withResolvers<string>()]))
    const [asked, cancelled]: [string[], string[]] = [[], []]
    const dial: Dial = (address) =>
      ({
        line: lines.get(address),
        cancelReads: () => cancelled.push(address),
        tile: () => answers.get(address)!.promise,
      }) as unknown as Connection
    const timers = new Set<() => void>()
    let now = 0
    const after = (_ms: number, run: () => void) => (timers.add(run), () => void timers.delete(run))
    const clock = { now: () => now, monotonic: () => now, after }
    const limits = { readMsMax: 300, ...fixedLimits, fixedLimits }
    const replicas = new Replicas({ endpoints: testLog.endpoints, dial, clock, random: systemRandom, ...limits })
    const read = () => replicas.read((_, address) => (asked.push(address), answers.get(address)!.promise))
    const passHedgeDelays = async (count: number): Promise<void> => {
      for (let i = 0; i < count; i++) {
        now += 1000
        for (const run of [...timers]) if (timers.delete(run)) run()
        await new Promise(setImmediate)
      }
    }
    return { replicas, lines, answers, asked, cancelled, read, passHedgeDelays }
  }

  test('waits for a replica that is sending, until it has sent more than any answer', async () => {
    const { lines, asked, read, passHedgeDelays } = slowReplicas()
    lines.get(first)!.isReceiving = true
    void read()
    await passHedgeDelays(30)
    expect(asked).toEqual([first])
    lines.get(first)!.bytes += extendingBytesMax
    await passHedgeDelays(1)
    expect(asked).toEqual([first, second])
  })

  test('waits for a replica that is sending no longer than the application has allowed', async () => {
    const { lines, answers, asked, read, passHedgeDelays } = slowReplicas({ readMsMax: 4500 })
    lines.get(first)!.isReceiving = true
    const reading = read()
    await passHedgeDelays(4)
    expect(asked).toEqual([first])
    await passHedgeDelays(1)
    expect(asked).toEqual([first, second])
    answers.get(second)!.resolve(second)
    expect(await reading).toBe(second)
  })

  test('keeps one transfer if two replicas begin to send', async () => {
    const { lines, answers, asked, cancelled, read, passHedgeDelays } = slowReplicas()
    const reading = read()
    await passHedgeDelays(1)
    for (const line of lines.values()) line.isReceiving = true
    await passHedgeDelays(3)
    expect([asked, cancelled]).toEqual([[first, second], [second]])
    answers.get(first)!.resolve(first)
    expect([await reading, cancelled]).toEqual([first, [second]])
  })

  test('cancels a request that has lost, but not while another caller waits for that replica', async () => {
    const { replicas, answers, cancelled, read, passHedgeDelays } = slowReplicas()
    const reading = read()
    const other = replicas.connection(first).tile('')
    await passHedgeDelays(1)
    answers.get(second)!.resolve(second)
    expect([await reading, cancelled]).toEqual([second, []])
    answers.get(first)!.resolve(first)
    await other
    expect(cancelled).toEqual([first])
  })
})

test('connect() names the calls that the connection of an own dial lacks', async () => {
  const dial: Dial = (...args) =>
    new Proxy(testLog.dial(...args), {
      get: (connection, name) => (name === 'confirm' || name === 'list' ? undefined : Reflect.get(connection, name)),
    })
  await expect(testLog.connect({ dial })).rejects.toThrow(
    new TypeError('the connection of the option dial lacks list, confirm; implement every call'),
  )
})
