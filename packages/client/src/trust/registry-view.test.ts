import { describe, expect, test } from 'vitest'
import { toHex, type CipherlogError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { flipped, anyBytes } from '../fixtures/test-bytes.fixture.ts'
import { Keyring } from '../keys/keyring.ts'
import { inMemory } from './trusted-state.ts'
import { testGenesis, TestClock, TestLog } from '../fixtures/test-log.fixture.ts'
import { everything, testWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

describe('connecting', () => {
  test('a cluster other than the pinned one is refused', async () => {
    const [ours, theirs] = [await TestLog.create(), await TestLog.create()]
    const error = ours.connect({ dial: (_address, check) => theirs.dial(theirs.endpoints[0]!, check) })
    await expect(error).rejects.toMatchObject({ code: 'ERR_POLICY_GENESIS' })
  })

  test('a checkpoint without recent cosignatures of a quorum is rejected', async () => {
    const log = await TestLog.create()
    const late = new TestClock()
    late.time += 62_000
    await expect(log.connect({ clock: late })).rejects.toMatchObject({
      code: 'ERR_KEY_UNPROVEN',
      details: { reason: 'stale' },
    })
    await expect(log.connect({ clock: late, registryMaxAgeMs: 120_000 })).resolves.toBeDefined()
  })

  describe('the error for a missing recent checkpoint says', () => {
    const hour = 3_600_000
    const problemOf = async (log: TestLog, clock = log.clock) => {
      const error = (await log.connect({ clock, readMsMax: 1 }).catch((thrown: unknown) => thrown)) as CipherlogError
      expect(error).toMatchObject({ code: 'ERR_KEY_UNPROVEN', details: { reason: 'stale' } })
      return { because: error.details['because'], message: error.message }
    }

    test.each([
      [hour, '60 minutes ahead of'],
      [-hour, '60 minutes behind'],
    ])('that the local clock is wrong, by %d ms', async (ms, how) => {
      const log = await TestLog.create(await testGenesis({ replicas: 3 }))
      const clock = new TestClock()
      clock.time += ms
      const { because, message } = await problemOf(log, clock)
      expect(because).toBe('client-clock')
      expect(message).toContain(`the clock of this machine is ${how} those of 3 replicas; set it`)
    })

    // Reported elsewhere: a clock that was some minutes off made good signatures fail, without a hint at the clock.
    // https://github.com/notaryproject/notation-go/issues/513 https://github.com/affinidi/affinidi-tdk-rs/issues/666
    test('which replica has a wrong clock, if another one is down', async () => {
      const log = await TestLog.create(await testGenesis({ replicas: 3 }))
      log.clocksAhead = [0, hour, 0]
      await expect(log.connect()).resolves.toBeDefined()
      for (const ms of [hour, -hour]) {
        log.clocksAhead = [0, ms, 'down']
        const { because, message } = await problemOf(log)
        expect(because).toBe('replica-clock')
        const second = `replica ${toHex(log.genesis.keys[1]!.peerId)} (${log.endpoints[1]})`
        expect(message).toContain(
          `the clock of ${second} is 60 minutes ${ms > 0 ? 'ahead of' : 'behind'} this machine's`,
        )
      }
    })

    test('that no quorum signs, if all clocks are right', async () => {
      const log = await TestLog.create(await testGenesis({ replicas: 3 }))
      let old: unknown
      log.intercept = async ({ method }, next) => (method === 'checkpoint' ? (old ??= await next()) : next())
      await log.connect()
      log.clock.time += 120_000
      expect(await problemOf(log)).toMatchObject({
        because: 'no-quorum',
        message: expect.stringContaining('3 replicas answer and their clocks are right'),
      })
      log.clocksAhead = [0, 'down', 'down']
      expect((await problemOf(log)).message).toContain('too few replicas answer: 1, while 2 must cosign')
    })
  })

  test('connect() waits for the first checkpoint of a cluster that has just started', async () => {
    const log = await TestLog.create(await testGenesis({ replicas: 3 }))
    let [old, staleAnswers]: [unknown, number] = [undefined, Infinity]
    log.intercept = async ({ method }, next) =>
      method === 'checkpoint' && staleAnswers-- > 0 ? (old ??= await next()) : next()
    await log.connect()
    log.clock.time += 120_000
    staleAnswers = 7
    await expect(log.connect({ clock: waitingClock(log.clock) })).resolves.toBeDefined()
    expect(staleAnswers).toBeLessThan(0)
  })

  test('a new registry entry is found even while an older registry refresh is still running', async () => {
    const { testLog, operator, connect, keyset } = await testWorld(await testGenesis({ replicas: 1 }))
    const { view } = await connect()
    const [answered, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    testLog.intercept = async (_call, next) => {
      testLog.intercept = (_later, answer) => answer()
      const old = await next()
      answered.resolve()
      await released.promise
      return old
    }
    const running = view.refresh()
    await answered.promise
    await operator.createNamespace({ name: 'late', machine: 'kv', suite: suites.hpkeXwing, keyset })
    const found = view.find(({ registry }) => registry.namespace('late'))
    released.resolve()
    expect((await running).registry.namespace('late')).toBeUndefined()
    expect(await found).toBeDefined()
  })

  test.each(['lastLeaf', 'policyChain'] as const)('a flipped bit in the %s is noticed', async (part) => {
    const log = await TestLog.create()
    log.intercept = async ({ method }, next) => {
      const answer = (await next()) as Record<string, Uint8Array>
      return method === 'checkpoint' ? { ...answer, [part]: flipped(answer[part]!) } : answer
    }
    await expect(log.connect()).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_(KEY_UNPROVEN|DECODE_)/) })
  })

  test('withheld and forged key events are detected', async () => {
    const { testLog } = await testWorld()
    testLog.intercept = async ({ method }, next) => {
      const answer = (await next()) as Uint8Array[]
      return method === 'keyEvents' ? answer.slice(0, 3) : answer
    }
    await expect(testLog.connect()).resolves.toBeDefined()
    testLog.intercept = async ({ method, args }, next) => {
      const answer = (await next()) as Uint8Array[]
      return method === 'keyEvents' && (args[0] as number) > 2 ? [] : (answer.slice?.(0, 3) ?? answer)
    }
    await expect(testLog.connect()).rejects.toMatchObject({ details: { reason: 'shortened' } })
    testLog.intercept = async ({ method }, next) => {
      const answer = (await next()) as Uint8Array[]
      return method === 'keyEvents' ? answer.map((event, i) => (i === 2 ? flipped(event) : event)) : answer
    }
    await expect(testLog.connect()).rejects.toMatchObject({ code: 'ERR_KEY_UNPROVEN', details: { reason: 'events' } })
  })

  test('invalid options are refused before any connection is made', async () => {
    const log = await TestLog.create()
    await expect(log.connect({ endpoints: [] })).rejects.toThrow(TypeError)
    await expect(log.connect({ endpoints: ['http://plain.test'] })).rejects.toThrow(TypeError)
    await expect(log.connect({ endpoints: ['https://user:secret@a.test'] })).rejects.toThrow(TypeError)
    for (const ms of [0, -1, NaN]) {
      await expect(log.connect({ registryMaxAgeMs: ms })).rejects.toThrow(RangeError)
      await expect(log.connect({ proposeMsMax: ms })).rejects.toThrow(RangeError)
      await expect(log.connect({ readMsMax: ms })).rejects.toThrow(RangeError)
    }
    const identity = { client: new Uint8Array(3), secretKey: new Uint8Array(32) }
    await expect(log.connect({ identity })).rejects.toThrow(RangeError)
    expect(log.calls).toEqual([])
  })
})

describe('rollback protection', () => {
  test('a registry is proven again once it is older than registryMaxAgeMs, and not before', async () => {
    const { testLog, connect } = await testWorld()
    const log = await connect()
    await log.log('audit').append(1)
    testLog.calls.length = 0
    testLog.clock.time += 50_000
    await log.log('audit').append(2)
    expect(testLog.calls.filter(({ method }) => method === 'checkpoint')).toEqual([])
    testLog.clock.time += 20_000
    await log.log('audit').append(3)
    expect(testLog.calls.filter(({ method }) => method === 'checkpoint')).toHaveLength(1)
  })

  test('a grown log is verified to extend the trusted checkpoint, across tile boundaries', async () => {
    const { testLog, connect } = await testWorld()
    const memory = inMemory()
    const log = await connect({ memory })
    for (let i = 0; i < 150; i++) await log.log('audit').append(i)
    expect(testLog.size).toBeGreaterThan(300)
    testLog.calls.length = 0
    await log.view.refresh()
    expect(testLog.calls.some(({ method }) => method === 'tile')).toBe(true)
    const again = await connect({ memory })
    expect(again.view.trusted.head!.treeSize).toBe(testLog.size)
  })

  test('a rollback is detected by a client with trusted state, with both checkpoints as evidence', async () => {
    const memory = inMemory()
    const { testLog, connect } = await testWorld()
    const before = await testLog.fork()
    const log = await connect({ memory })
    await log.log('audit').append('lost')
    await log.view.refresh()
    await expect(before.connect({ memory, readMsMax: 500, clock: waitingClock(before.clock) })).rejects.toMatchObject({
      code: 'ERR_POLICY_ROLLED_BACK',
      details: { note: before.note(), knownNote: testLog.note() },
    })
  })

  test.each([
    ['of the same size', 1, 'ERR_VERIFY_SPLIT_VIEW'],
    ['that is larger', 2, 'ERR_VERIFY_CONSISTENCY'],
  ])('a fork %s under the same keys is noticed, with both checkpoints as evidence', async (_what, count, code) => {
    const memory = inMemory()
    const { testLog, connect, keyring } = await testWorld()
    const fork = await testLog.fork()
    const log = await connect({ memory })
    await log.log('audit').append('ours')
    await log.view.refresh()
    const entries = keyring.entries.filter(({ type }) => type !== 'contentKey')
    const forked = await fork.connect({ keyring: new Keyring(entries) })
    for (let i = 0; i < count; i++) await forked.log('audit').append('theirs')
    const error = await fork.connect({ memory }).catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code })
    const evidence = JSON.stringify((error as CipherlogError).details)
    expect(evidence).toContain(JSON.stringify(fork.note()).slice(1, -1))
  })

  test('a checkpoint that one replica has not published yet is found at another', async () => {
    const { testLog, operator, connect } = await testWorld()
    const old = await testLog.dial(testLog.endpoints[0]!, () => undefined).checkpoint()
    const identity = await operator.addClient({ grants: [everything] })
    testLog.intercept = ({ method, endpoint }, next) =>
      method === 'checkpoint' && endpoint === testLog.endpoints[0] ? Promise.resolve(old) : next()
    const log = await connect({ identity })
    expect(log.view.current.registry.client(identity.client)).toBeUndefined()
    await log.log('audit').append('by a client that has just been added')
    // The log does not know this client.
    const stranger = await connect({ identity: { ...identity, client: new Uint8Array(16) } })
    await expect(stranger.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_POLICY_CLIENT' })
  })

  test('one replica that lags or lies about tiles does not stop a client', async () => {
    const { testLog, connect } = await testWorld()
    const log = await connect()
    const old = testLog.note()
    await log.log('audit').append(1)
    await log.view.refresh()
    await log.log('audit').append(2)
    let lagged = 0
    testLog.intercept = async ({ method, endpoint }, next) => {
      const answer = await next()
      if (endpoint !== testLog.endpoints[0]) return answer
      if (method === 'tile') return flipped(answer as Uint8Array)
      if (method === 'checkpoint' && lagged++ === 0) return { ...(answer as object), checkpoint: old }
      return answer
    }
    await log.view.refresh()
    expect(log.view.current.checkpoint.size).toBe(testLog.size)
    expect(lagged).toBeGreaterThan(0)
  })

  test('the starting checkpoint of the trust policy is enforced from the first connection on', async () => {
    const { testLog } = await testWorld()
    const { trusted } = (await testLog.connect()).view
    const { treeSize, rootHash } = trusted.head!
    const start = { treeSize, rootHash }
    await expect(testLog.connect({ trustPolicy: { ...testLog.trustPolicy, start } })).resolves.toBeDefined()
    const other = { treeSize: treeSize - 2, rootHash: anyBytes(32) }
    await expect(testLog.connect({ trustPolicy: { ...testLog.trustPolicy, start: other } })).rejects.toMatchObject({
      code: 'ERR_VERIFY_CONSISTENCY',
    })
  })
})
