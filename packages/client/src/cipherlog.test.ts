import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { CipherlogError, RefusedError, systemClock, systemRandom, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { verifyReceipt } from '@cipherlog/registry'
import type { Connection, Dial } from './transport/connection.ts'
import { Keyring } from './keys/keyring.ts'
import { testWorld, type TestWorld } from './fixtures/test-world.fixture.ts'
import { waitingClock } from './fixtures/waiting-clock.fixture.ts'

/** One world for the tests of a group. Each test starts without the faults and calls of the one before. */
function sharedWorld(): () => TestWorld {
  let world: TestWorld
  beforeAll(async () => {
    world = await testWorld()
  })
  beforeEach(() => {
    world.testLog.calls.length = 0
    world.testLog.closeAtOnce = true
    world.testLog.intercept = (_call, next) => next()
  })
  return () => world
}

describe('kv', () => {
  const world = sharedWorld()

  test('get() returns the value that put() sealed, with its writer, position and proof', async () => {
    const { connect, testLog, identity } = world()
    const log = await connect()
    const done = await log.kv('orders').put('order-42', { total: 1999 })
    const read = await log.kv('orders').get('order-42')
    expect(read).toMatchObject({
      value: { total: 1999 },
      position: done.position,
      client: identity.client,
      newest: 'claimed',
      treeSize: testLog.size,
    })
    expect(done).toMatchObject({
      verdict: 'applied',
      duplicate: false,
      position: `${log.origin}#${done.leaf}.${done.command}`,
    })
  })

  // Reported elsewhere: an empty string came back as a missing value.
  // https://github.com/hashicorp/vault/issues/6140
  test('get() distinguishes empty values from each other and from a missing value', async () => {
    const log = await world().connect()
    const empty = ['', new Uint8Array(0), null, [], {}, false, 0, -0, NaN, [''], [[]]]
    await Promise.all(empty.map((value, i) => log.kv('orders').put(`empty ${i}`, value)))
    const read = await Promise.all(empty.map(async (_, i) => (await log.kv('orders').get(`empty ${i}`))?.value))
    expect(read).toStrictEqual(empty)
  })

  // Reported elsewhere: an option given as `undefined` meant something other than an omitted one.
  // https://github.com/Level/classic-level/issues/106
  test('an option that is undefined means the same as one that is left out', async () => {
    const { connect, identity } = world()
    const none = <Name extends string>(...names: Name[]) =>
      Object.fromEntries(names.map((name) => [name, undefined])) as Record<Name, undefined>
    const log = await connect({
      ...none('memory', 'random', 'prover', 'registryMaxAgeMs', 'proposeMsMax', 'readMsMax', 'identity'),
    })
    const done = await log.kv('orders').put('optional', 1, none('idempotencyKey'))
    expect(await log.kv('orders').get('optional', none('linearizable'))).toMatchObject({
      value: 1,
      client: identity.client,
    })
    for await (const entry of log.watch(none('from', 'after', 'namespace', 'waitForNamespace', 'signal'))) {
      expect(entry.leaf).toBeGreaterThan(0)
      if (entry.position === done.position) break
    }
  })

  test('get() returns undefined for a name that was deleted or never written', async () => {
    const { connect } = world()
    const log = await connect()
    await log.kv('orders').put('a', 1)
    await log.kv('orders').delete('a')
    expect(await log.kv('orders').get('a')).toBeUndefined()
    expect(await log.kv('orders').get('b')).toBeUndefined()
  })

  test('a receipt verifies offline from its bytes, the bundle and the trust policy alone', async () => {
    const { connect, testLog } = world()
    testLog.closeAtOnce = false
    const log = await connect()
    const done = await log.kv('orders').put('a', 1)
    const { bytes, bundle } = await done.receipt()
    const { trustPolicy } = testLog
    const verified = verifyReceipt({ receipt: bytes, trustPolicy, bundle, command: done.command })
    expect(verified).toMatchObject({ position: done.position, verdict: 0 })
  })

  // Reported elsewhere: valid entries no longer verified after a change of the server.
  // https://github.com/codenotary/immudb-py/issues/33 https://github.com/codenotary/immudb-client-examples/issues/24
  test('a receipt stays valid, and the value readable, after its key was replaced and its writer revoked', async () => {
    const { testLog, operator, keyring, keyset, connect } = await testWorld()
    const log = await connect()
    const done = await log.kv('orders').put('invoice 7', 'paid')
    const { bytes, bundle } = await done.receipt()
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
    await operator.submit({ type: 'revokeClient', client: log.identity!.client, reason: 'left' })
    await log.close()
    const { trustPolicy } = testLog
    const verified = verifyReceipt({ receipt: bytes, trustPolicy, bundle, command: done.command })
    expect(verified).toMatchObject({ position: done.position, verdict: 0 })
    const later = await connect()
    expect(await later.kv('orders').get('invoice 7')).toMatchObject({ value: 'paid', position: done.position })
    await later.close()
  })

  test('commands of one bundle share a receipt that is fetched once, each with its own position and verdict', async () => {
    const { connect, testLog } = world()
    const log = await connect()
    await log.kv('orders').put('first', 0)
    const done = await Promise.all(['a', 'b', 'c'].map((name, i) => log.kv('orders').put(name, i)))
    expect(new Set(done.map(({ leaf }) => leaf)).size).toBe(1)
    const fetched = () => testLog.calls.filter(({ method }) => method === 'receipt').length
    const receipts = await Promise.all(done.map((each) => each.receipt()))
    expect(fetched()).toBe(1)
    expect(receipts.map(({ position }) => position)).toEqual(done.map(({ position }) => position))
    // A second call asks the log again, which may know of a restore by now.
    await done[0]!.receipt()
    expect(fetched()).toBe(2)
  })

  test('no name and no value appears in anything that was sent', async () => {
    const { connect, testLog } = world()
    const log = await connect()
    await log.kv('orders').put('canary-name', 'canary-value')
    const sent = testLog
      .proposals(3)
      .map(({ signed, body }) => Buffer.from(signed).toString('latin1') + Buffer.from(body).toString('latin1'))
    expect(sent.length).toBeGreaterThan(0)
    expect(sent.join()).not.toMatch(/canary/)
  })

  test('a value that cannot be sealed is refused before anything is sent', async () => {
    const { connect, testLog } = world()
    const log = await connect()
    testLog.calls.length = 0
    await expect(log.kv('orders').put('', 1)).rejects.toThrow(RangeError)
    await expect(log.kv('orders').put('a'.repeat(1025), 1)).rejects.toThrow(RangeError)
    await expect(log.kv('orders').put('a', undefined as never)).rejects.toThrow(TypeError)
    await expect(log.kv('orders').put('a', { at: new Map() } as never)).rejects.toThrow(TypeError)
    expect(testLog.calls).toEqual([])
  })
})

describe('before it sends, a client checks the registry:', () => {
  const world = sharedWorld()

  test('a namespace of another machine, and an unknown namespace, are refused', async () => {
    const { connect, testLog } = world()
    const log = await connect()
    await expect(log.kv('audit').put('a', 1)).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
    await expect(log.kv('nothing').put('a', 1)).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
    expect(testLog.proposals(3)).toEqual([])
  })

  test('an operation or an envelope without a grant is refused', async () => {
    const { connect, testLog, operator } = world()
    const keyring = new Keyring()
    keyring.addNameKey(testLog.trustPolicy.cluster, systemRandom)
    const writer = await operator.addClient({ grants: [{ namespaces: 'orders', operations: ['put'] }], keyring })
    const log = await connect({ keyring })
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
    await expect(log.kv('orders').put('a', 1)).rejects.toMatchObject({
      code: 'ERR_POLICY_GRANT',
      details: { operation: 'envelope' },
    })
    await operator.setGrants(writer.client, [{ namespaces: 'orders', operations: ['put', 'envelope'] }])
    await expect(log.kv('orders').put('a', 1)).resolves.toMatchObject({ verdict: 'applied' })
  })

  test('a namespace that was created since the last proof is found', async () => {
    const { connect, operator, keyset } = world()
    const log = await connect()
    await operator.createNamespace({ name: 'later', machine: 'kv', suite: 1, keyset })
    await expect(log.kv('later').put('a', 1)).resolves.toMatchObject({ verdict: 'applied' })
  })

  test('a client that was never added, or was added under another key, is refused', async () => {
    const { connect, identity } = world()
    const stranger = await connect({ identity: { client: new Uint8Array(16).fill(9), secretKey: identity.secretKey } })
    await expect(stranger.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_POLICY_CLIENT' })
    const impostor = await connect({ identity: { client: identity.client, secretKey: new Uint8Array(32).fill(9) } })
    await expect(impostor.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_POLICY_CLIENT' })
  })

  test('without an identity a log can be read and not written', async () => {
    const { connect, testLog } = world()
    const log = await connect({ keyring: new Keyring() })
    await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_IDENTITY_MISSING' })
    expect((await log.status()).proven.treeSize).toBe(testLog.size)
  })
})

describe('rejected commands', () => {
  test('a revoked client gets the verdict and its position, and then stops sending', async () => {
    const { connect, operator, identity } = await testWorld()
    const log = await connect()
    await log.log('audit').append(1)
    await operator.submit({ type: 'revokeClient', client: identity.client, reason: 'left' })
    await expect(log.log('audit').append(2)).rejects.toMatchObject({
      name: 'RejectedError',
      code: 'ERR_REJECTED_REVOKED',
      verdict: 2,
      position: expect.stringMatching(/#\d+\.0$/),
    })
    await log.view.refresh()
    await expect(log.log('audit').append(3)).rejects.toMatchObject({ code: 'ERR_POLICY_REVOKED' })
  })

  test('after a rotation without grace a command is sealed again once, under the new version, and applied', async () => {
    const { connect, operator, keyset, keyring, testLog } = await testWorld()
    const log = await connect()
    await log.kv('orders').put('a', 1)
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
    const before = testLog.proposals(3).length
    const done = await log.kv('orders').put('a', 2)
    expect(done.verdict).toBe('applied')
    expect(testLog.proposals(3).length - before).toBe(2)
    expect(await log.kv('orders').get('a')).toMatchObject({ value: 2, position: done.position })
  })

  test('a rotation with a grace period causes no rejection', async () => {
    const { connect, operator, keyset, keyring, testLog } = await testWorld()
    const log = await connect()
    await log.kv('orders').put('a', 1)
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 60_000 })
    const before = testLog.proposals(3).length
    await log.kv('orders').put('a', 2)
    expect(testLog.proposals(3).length - before).toBe(1)
  })

  test('an envelope that the log lacks is created again, once', async () => {
    const { connect, keyring, testLog, keyset } = await testWorld()
    const log = await connect()
    // Sealed and never sent. Its envelope is not on the log, but the next seal would name it.
    await log.lowLevel.sealPut('orders', 'a', 1)
    const done = await log.kv('orders').put('a', 2)
    expect(done.verdict).toBe('applied')
    expect(testLog.proposals(3)).toHaveLength(2)
    expect(keyring.of('contentKey', log.cluster)).toHaveLength(1)
    expect(keyring.of('contentKey', log.cluster)[0]).toMatchObject({ keyset, keyEpoch: 1 })
  })
})

describe('readers', () => {
  const world = sharedWorld()

  test('a reader without the writer’s keyring opens values with the wrapped content key', async () => {
    const { connect, keyring, testLog } = world()
    await (await connect()).kv('orders').put('a', 'sealed')
    const { cluster } = testLog.trustPolicy
    const reader = new Keyring([...keyring.of('nameKey', cluster), ...keyring.of('keyVersion', cluster)])
    const log = await connect({ keyring: reader })
    expect(await log.kv('orders').get('a')).toMatchObject({ value: 'sealed' })
  })

  test('a client without a key of the keyset gets an error that says so', async () => {
    const { connect, keyring, testLog } = world()
    await (await connect()).kv('orders').put('a', 'sealed')
    const log = await connect({ keyring: new Keyring(keyring.of('nameKey', testLog.trustPolicy.cluster)) })
    await expect(log.kv('orders').get('a')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    const blind = await connect({ keyring: new Keyring() })
    await expect(blind.kv('orders').get('a')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  })

  test('a writer that is not a reader still reads its own values, even after an unsent put', async () => {
    const { connect, testLog, keyring, operator } = world()
    const writer = await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'envelope'] }] })
    const own = new Keyring(keyring.of('nameKey', testLog.trustPolicy.cluster))
    const log = await connect({ identity: writer, keyring: own })
    const orders = log.kv('orders')
    await orders.put('a', 1)
    await expect(orders.put('b', new Uint8Array(9_000_000))).rejects.toThrow(RangeError)
    expect(await orders.get('a')).toMatchObject({ value: 1 })
    expect(own.of('contentKey', log.cluster)).toHaveLength(1)
  })

  test('a client that was idle while every replica was replaced discovers the new replicas, and continues', async () => {
    const { connect, testLog } = world()
    const dial: Dial = (address, check) => {
      const connection = testLog.dial(address, check)
      // As with TLS: a call has begun when the key is checked.
      const admitted = async (): Promise<void> => {
        await Promise.resolve()
        const problem = check(connection.peerKey!)
        if (problem !== undefined) throw problem
      }
      const refusing = Object.entries(connection).map(([name, call]: [string, unknown]) => {
        if (typeof call !== 'function' || name === 'close' || name === 'watch') return [name, call]
        return [name, (...words: unknown[]) => admitted().then(() => call(...words) as unknown)]
      })
      return {
        ...(Object.fromEntries(refusing) as Connection),
        async *watch(...words) {
          await admitted()
          yield* connection.watch(...words)
        },
      }
    }
    const log = await connect({ dial })
    const watched = () => log.watch({ namespace: 'orders' }).next()
    for (const ask of [() => log.kv('orders').put('a', 1), () => log.kv('orders').get('a'), watched]) {
      log.replicas.pin([new Uint8Array(32)])
      await ask()
    }
  })

  test('a content key is reused by later processes of the same client, and by no other client', async () => {
    const { connect, testLog, keyring, operator } = world()
    await (await connect()).kv('orders').put('a', 1)
    const again = await connect()
    await again.kv('orders').put('b', 2)
    const other = await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'envelope'] }] })
    const others = await connect({ identity: other })
    await others.kv('orders').put('c', 3)
    expect(keyring.of('contentKey', testLog.trustPolicy.cluster)).toHaveLength(2)
    expect(await again.kv('orders').get('c')).toMatchObject({ value: 3, client: other.client })
  })
})

describe('lying replicas', () => {
  const world = sharedWorld()

  test('a substituted value, an outdated value, or the value of another name is not returned', async () => {
    const { connect, testLog } = world()
    const log = await connect({ readMsMax: 500, clock: waitingClock(testLog.clock) })
    await log.kv('orders').put('a', 1)
    await log.kv('orders').put('b', 'of b')
    const old: { value?: unknown } = {}
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method === 'value') old.value ??= answer
      return method === 'value' ? old.value : answer
    }
    expect(await log.kv('orders').get('a')).toMatchObject({ value: 1 })
    // A replica answers with the value of a for b. The name in it does not match.
    await expect(log.kv('orders').get('b')).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
    const fresh = await connect()
    await expect(fresh.kv('orders').get('b')).rejects.toMatchObject({ code: 'ERR_VERIFY_VALUE' })
    await log.kv('orders').put('a', 2)
    await expect(log.kv('orders').get('a')).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
  })

  test.each([
    ['ciphertext', 'ERR_DECODE_BODY'],
    ['signed', 'ERR_VERIFY_LEAF'],
    ['record', 'ERR_VERIFY_INCLUSION'],
  ])('a flipped bit in the %s of a value is noticed', async (part, code) => {
    const { connect, testLog } = world()
    const log = await connect()
    await log.kv('orders').put('a', 1)
    testLog.intercept = async ({ method }, next) => {
      const answer = (await next()) as { value?: Record<string, Uint8Array> }
      if (method !== 'value') return answer
      const bytes = answer.value![part]!.slice()
      bytes[bytes.length - 1]! ^= 1
      return { ...answer, value: { ...answer.value, [part]: bytes } }
    }
    await expect(log.kv('orders').get('a')).rejects.toMatchObject({ code })
  })

  test('an envelope other than the requested one is rejected', async () => {
    const { connect, testLog, keyring } = world()
    await (await connect()).kv('orders').put('a', 1)
    const { cluster } = testLog.trustPolicy
    const reader = await connect({
      keyring: new Keyring([...keyring.of('nameKey', cluster), ...keyring.of('keyVersion', cluster)]),
    })
    testLog.intercept = async ({ method }, next) => {
      const answer = (await next()) as { fixed: Uint8Array }
      return method === 'envelope' ? { ...answer, fixed: sha256(answer.fixed) } : answer
    }
    await expect(reader.kv('orders').get('a')).rejects.toMatchObject({ code: 'ERR_VERIFY_ENVELOPE' })
  })

  test('a read succeeds if one replica is honest', async () => {
    const { connect, testLog } = world()
    const log = await connect()
    await log.kv('orders').put('a', 1)
    const liar = testLog.endpoints[0]
    testLog.intercept = async ({ method, endpoint }, next) => {
      const answer = (await next()) as { value?: object }
      if (method !== 'value' || endpoint !== liar) return answer
      return { ...answer, value: { ...answer.value, ciphertext: new Uint8Array(64) } }
    }
    expect(await log.kv('orders').get('a')).toMatchObject({ value: 1 })
  })
})

describe('the clock option', () => {
  const world = sharedWorld()
  /** The next write is asked to come back after 777 ms. */
  const busyOnce = ({ testLog }: TestWorld) => {
    let failed = false
    testLog.intercept = ({ method }, next) => {
      if (failed || method !== 'propose') return next()
      failed = true
      return Promise.reject(new RefusedError('ERR_BUSY', 'x', { details: { retryAfterMs: 777 } }))
    }
  }

  test('is used to time pauses', async () => {
    const { testLog, connect } = world()
    const pauses: number[] = []
    const after = (ms: number, run: () => void) => {
      pauses.push(ms)
      return systemClock.after(0, run)
    }
    const clock = { now: () => testLog.clock.now(), monotonic: () => 0, after }
    const log = await connect({ clock })
    busyOnce(world())
    await log.kv('orders').put('a', 1)
    expect(pauses).toContain(777)
  })

  test('needs no timers', async () => {
    const log = await world().connect({ clock: { now: () => world().testLog.clock.now(), monotonic: () => 0 } })
    busyOnce(world())
    await expect(log.kv('orders').put('b', 1)).resolves.toMatchObject({ verdict: 'applied' })
  })
})

describe('one endpoint', () => {
  test('is enough to discover the others, which are used when it fails', async () => {
    const { connect, testLog } = await testWorld()
    const [only] = testLog.endpoints
    const log = await connect({ endpoints: [only!] })
    await log.kv('orders').put('a', 1)
    testLog.leader = 1
    testLog.intercept = ({ endpoint }, next) =>
      endpoint === only ? Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'It is gone.')) : next()
    expect(await log.kv('orders').get('a')).toMatchObject({ value: 1 })
    await expect(log.kv('orders').put('a', 2)).resolves.toMatchObject({ verdict: 'applied' })
  })

  test('that never lists the other replicas does not block the client', async () => {
    const { connect, testLog } = await testWorld()
    let refuse = (_error: Error): void => undefined
    testLog.intercept = ({ method }, next) =>
      method === 'status' ? new Promise((_resolve, reject) => (refuse = reject)) : next()
    const log = await connect({ endpoints: testLog.endpoints.slice(0, 1) })
    await log.kv('orders').put('a', 1)
    await log.close()
    // A closed connection does this. Without a handler for the error, the test run would fail.
    refuse(new CipherlogError('ERR_CANCELED', 'closed'))
    await new Promise((resolve) => setImmediate(resolve))
  })
})

describe('watch', () => {
  test('yields past and future commands in order, with opened values and without envelopes', async () => {
    const { connect } = await testWorld()
    const log = await connect()
    await log.log('audit').append('one')
    await log.kv('orders').put('a', 1)
    const seen: unknown[] = []
    for await (const { namespace, op, name, value, verdictName } of log.watch()) {
      seen.push([namespace, op, name, value, verdictName])
      if (seen.length === 2) await log.log('audit').append('two')
      if (seen.length === 3) break
    }
    expect(seen).toEqual([
      ['audit', 'append', '', 'one', 'applied'],
      ['orders', 'put', 'a', 1, 'applied'],
      ['audit', 'append', '', 'two', 'applied'],
    ])
  })

  test('filters by namespace, starts at a leaf, reports values that it cannot open, and proves an entry', async () => {
    const { connect, keyring, testLog } = await testWorld()
    const log = await connect()
    await log.log('audit').append('one')
    const { leaf, position } = await log.log('audit').append('two')
    await log.kv('orders').put('a', 1)
    const blind = await connect({ keyring: new Keyring(keyring.of('nameKey', testLog.trustPolicy.cluster)) })
    for await (const entry of blind.watch({ from: leaf, namespace: 'audit' })) {
      expect(entry).toMatchObject({ position, value: undefined, problem: 'ERR_KEY_MISSING' })
      expect((await entry.receipt()).position).toBe(position)
      break
    }
  })

  // Reported elsewhere: a watcher missed what was written while its server restarted.
  // https://github.com/shubhamranjan/dotnet-etcd/issues/310 https://github.com/microsoft/etcd3/issues/31
  test('continues with another replica when one is lost, and rejects omitted or altered leaves', async () => {
    const { connect, testLog } = await testWorld()
    const log = await connect()
    await log.log('audit').append('one')
    await log.log('audit').append('two')
    let lost = 0
    let left = 0
    testLog.intercept = async ({ method, endpoint }, next) => {
      const answer = (await next()) as { leaf: number; signed: Uint8Array }
      if (method !== 'watched') return answer
      if (endpoint === testLog.endpoints[0] && answer.leaf === 3) {
        lost++
        throw new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')
      }
      if (endpoint === testLog.endpoints[1] && answer.leaf === 5) {
        left++
        return { ...answer, leaf: 6 }
      }
      return answer
    }
    const values: unknown[] = []
    for await (const { value } of log.watch()) {
      values.push(value)
      if (values.length === 2) break
    }
    expect(values).toEqual(['one', 'two'])
    expect(lost).toBeGreaterThan(0)
    expect(left).toBeGreaterThan(0)
  })

  test.each([-1, 1.5, NaN, 2 ** 53])('refuses to begin at leaf %d', async (from) => {
    const { connect } = await testWorld()
    const log = await connect()
    await expect(log.watch({ from, signal: AbortSignal.timeout(1_000) }).next()).rejects.toThrow(RangeError)
  })

  test('ends when its signal aborts', async () => {
    const { connect } = await testWorld()
    const log = await connect()
    const abort = new AbortController()
    setTimeout(() => abort.abort(), 20)
    for await (const entry of log.watch({ signal: abort.signal })) expect(entry).toBeUndefined()
  })
})

test('status() separates proven facts from the claims of replicas', async () => {
  const { connect, testLog } = await testWorld()
  const log = await connect()
  testLog.intercept = ({ method, endpoint }, next) =>
    method === 'status' && endpoint === testLog.endpoints[2]
      ? Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'x'))
      : next()
  const status = await log.status()
  expect(status).toMatchObject({ origin: testLog.ledger.origin, proven: { treeSize: testLog.size } })
  expect(toHex(status.proven.rootHash)).toMatch(/^[0-9a-f]{64}$/)
  expect(status.replicas.map(({ status: said }) => said?.role)).toEqual(['leader', 'follower', undefined])
})

test('close() rejects unsent commands and all later calls', async () => {
  const { connect } = await testWorld()
  const log = await connect()
  await log.close()
  await expect(log.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_CLOSED' })
})
