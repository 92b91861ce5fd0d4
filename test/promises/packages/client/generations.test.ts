import { beforeEach, describe, expect, test } from 'vitest'
import { errorCode, CipherlogError, toHex } from '@cipherlog/core'
import { entryKinds, type TrustPolicy } from '@cipherlog/format'
import { openGroupStart, verifyReceipt } from '@cipherlog/registry'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { Dial } from '../../../../packages/client/src/transport/connection.ts'
import { inMemory, type ClientMemory } from '../../../../packages/client/src/trust/trusted-state.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import type { WatchEntry } from '../../../../packages/client/src/watch/log-entry.ts'
import type { WatchOptions } from '../../../../packages/client/src/watch/watch.ts'

const failure = (promise: Promise<unknown>): Promise<CipherlogError> =>
  promise.then(
    () => Promise.reject(new Error('it succeeded')),
    (error: unknown) => {
      if (error instanceof CipherlogError) return error
      throw error
    },
  )

describe('a client of a restored cluster', () => {
  let world: TestWorld
  let memory: ClientMemory
  let restored: TestLog
  beforeEach(async () => {
    world = await testWorld()
    memory = inMemory()
    const log = await world.connect({ memory })
    await log.kv('orders').put('kept', 1)
    await log.close()
    restored = await world.testLog.restored()
  })
  const connect = (to: TestLog, trustPolicy: Partial<TrustPolicy> = {}) =>
    to.connect({ keyring: world.keyring, memory, trustPolicy: { ...to.trustPolicy, ...trustPolicy } })

  test('continues in the new generation, verifies older values against the old tree, and writes', async () => {
    const log = await connect(restored)
    expect(log.origin).toBe(restored.ledger.origin)
    const before = await log.kv('orders').get('kept')
    expect(before).toMatchObject({ value: 1 })
    expect(before!.position.startsWith(`${world.testLog.ledger.origin}#`)).toBe(true)
    const done = await log.kv('orders').put('new', 2)
    expect(done.position.startsWith(`${log.origin}#`)).toBe(true)
    expect(await log.kv('orders').get('new')).toMatchObject({ value: 2, position: done.position })
    await log.kv('orders').put('kept', 3)
    expect(await log.kv('orders').get('kept')).toMatchObject({ value: 3 })
    expect((await done.receipt()).position).toBe(done.position)
    await log.close()
    // A used session number is never used again.
    const { highWaterMark } = restored.ledger.reads.sessions(world.identity.client)
    expect(highWaterMark).toBeGreaterThan(world.testLog.ledger.reads.sessions(world.identity.client).highWaterMark)
  })

  test('reports the loss with evidence if it saw more than the backup held, and continues only when told to', async () => {
    const log = await world.connect({ memory })
    await log.kv('orders').put('lost', 9)
    await log.view.refresh()
    const { treeSize, checkpoint } = log.view.trusted.head!
    await log.close()
    const error = await failure(connect(restored))
    expect(error.code).toBe('ERR_POLICY_RESTORED')
    expect(error.details).toMatchObject({ knownSize: treeSize, knownCheckpoint: checkpoint, generation: 1 })
    expect(openGroupStart(error.details['groupStart'] as Uint8Array).start.end.treeSize).toBeLessThan(treeSize)
    const told = await connect(restored, { generation: 1 })
    expect(await told.kv('orders').get('lost')).toBeUndefined()
    // A client that accepts a restore accepts the data that it kept.
    expect(await told.kv('orders').get('kept')).toMatchObject({ value: 1 })
    await told.close()
  })

  test('never goes back to the generation that ended, whoever still serves it', async () => {
    await (await connect(restored)).close()
    const error = await failure(connect(world.testLog))
    expect(error).toMatchObject({ code: 'ERR_POLICY_GENERATION', details: { generation: 0, next: 1 } })
    // A new client with the new trust policy refuses the old log too.
    const pinned = failure(
      world.testLog.connect({ trustPolicy: { ...world.testLog.trustPolicy, generation: 1 }, memory: inMemory() }),
    )
    expect(await pinned).toMatchObject({ code: 'ERR_POLICY_GENERATION', details: { generation: 0, least: 1 } })
  })

  test('stops if a second restore has left out the generation that it verified, and never returns to that one', async () => {
    const first = await connect(restored)
    await first.kv('orders').put('given up', 2)
    await first.close()
    const second = await world.testLog.restored(7)
    for (const generation of [0, 1]) {
      expect(await failure(connect(second, { generation }))).toMatchObject({
        code: 'ERR_POLICY_RESTORED',
        details: { origin: restored.ledger.origin, generation: 7 },
      })
    }
    await (await connect(second, { generation: 7 })).close()
    expect(await failure(connect(restored))).toMatchObject({ code: 'ERR_POLICY_GENERATION', details: { next: 7 } })
  })

  test('must reconnect if it was connected during the restore', async () => {
    let serving = world.testLog
    // The addresses stay the same, but another cluster answers there.
    const dial: Dial = (endpoint, check) =>
      new Proxy(world.testLog.dial(endpoint, check), {
        get: (connection, name) =>
          Reflect.get(name === 'peerKey' ? connection : serving.dial(endpoint, check), name) as unknown,
      })
    const log = await world.connect({ memory, dial })
    await log.kv('orders').get('kept')
    serving = restored
    expect(await failure(log.view.refresh())).toMatchObject({
      code: 'ERR_POLICY_GENERATION',
      details: { generation: 1 },
    })
    expect(log.view.current.policy.generation).toBe(0)
    await log.close()
    await (await connect(restored)).close()
  })

  test('refuses a restore from a log that forked before its end', async () => {
    const fork = await world.testLog.fork()
    const forked = await fork.connect({ keyring: world.keyring })
    await forked.kv('orders').put('other', 1)
    await forked.close()
    const log = await world.connect({ memory })
    await log.kv('orders').put('mine', 1)
    await log.view.refresh()
    await log.close()
    // Same size, another root.
    expect(fork.size).toBe(world.testLog.size)
    expect(errorCode(await failure(connect(await fork.restored())))).toBe('ERR_VERIFY_SPLIT_VIEW')
  })
})

describe('watch across restores', () => {
  const valuesOf = async (log: Cipherlog, options: WatchOptions, count: number): Promise<WatchEntry[]> => {
    const entries: WatchEntry[] = []
    for await (const entry of log.watch({ signal: AbortSignal.timeout(5_000), ...options })) {
      entries.push(entry)
      if (entries.length === count) break
    }
    return entries
  }
  const values = (entries: readonly WatchEntry[]) => entries.map(({ value }) => value)
  const failing = (log: Cipherlog, options: WatchOptions) => failure(valuesOf(log, options, 1))

  /** Three generations with two records each. The second record of each was written after the backup. */
  async function restoredTwice() {
    const world = await testWorld()
    const { keyring } = world
    const logs = [world.testLog]
    const lost: string[] = []
    for (const generation of [0, 1, 2]) {
      const log = await logs[generation]!.connect({ keyring })
      await log.log('audit').append(`kept ${generation}`)
      if (generation < 2) logs.push(await logs[generation]!.restored())
      lost.push((await log.log('audit').append(`behind ${generation}`)).position)
      await log.close()
    }
    return { keyring, logs, lost, log: await logs[2]!.connect({ keyring }) }
  }

  // Reported elsewhere: after a restore, messages that still existed could not be read.
  // https://github.com/nats-io/nats-streaming-server/issues/834 https://github.com/nats-io/nats-server/issues/7335
  test('begins with the oldest log and continues into the next, with positions and receipts of each', async () => {
    const { log, logs } = await restoredTwice()
    for (const options of [{}, { from: 0 }]) {
      const entries = await valuesOf(log, { ...options, namespace: 'audit' }, 4)
      expect(values(entries)).toEqual(['kept 0', 'kept 1', 'kept 2', 'behind 2'])
      expect(entries.map(({ position }) => position.split('#')[0])).toEqual(
        [0, 1, 2, 2].map((generation) => logs[generation]!.ledger.origin),
      )
      for (const entry of entries) expect((await entry.receipt()).position).toBe(entry.position)
    }
    expect(values(await valuesOf(log, { from: 1 }, 2))).toEqual(['kept 2', 'behind 2'])
  })

  test('gives receipts of an older log that verify under a trust policy for the newest generation', async () => {
    const { logs, keyring } = await restoredTwice()
    const trustPolicy = { ...logs[2]!.trustPolicy, generation: 2 }
    const log = await logs[2]!.connect({ keyring, trustPolicy })
    const [first] = await valuesOf(log, {}, 1)
    const { bytes, bundle } = await first!.receipt()
    const verified = verifyReceipt({ receipt: bytes, trustPolicy, bundle, command: first!.command })
    expect(verified).toMatchObject({ position: first!.position, lostInRestore: false })
  })

  test('continues after any position without repeats or gaps', async () => {
    const { log } = await restoredTwice()
    const entries = await valuesOf(log, {}, 4)
    for (const [i, { position }] of entries.slice(0, 3).entries()) {
      const rest = await valuesOf(log, { after: position }, 3 - i)
      expect(rest.map((entry) => entry.position)).toEqual(entries.slice(i + 1).map((entry) => entry.position))
    }
  })

  // Reported elsewhere: a watcher that stopped inside a revision lost or repeated events.
  // https://github.com/kragniz/python-etcd3/issues/729
  test('continues within a bundle', async () => {
    const { connect } = await testWorld()
    const log = await connect()
    const done = await Promise.all(['a', 'b', 'c', 'd'].map((value) => log.log('audit').append(value)))
    const leaves = new Set(done.map(({ leaf }) => leaf))
    expect(leaves.size).toBeLessThan(done.length)
    const entries = await valuesOf(log, {}, 4)
    for (const [i, { position }] of entries.slice(0, 3).entries()) {
      expect(values(await valuesOf(log, { after: position }, 3 - i))).toEqual(['a', 'b', 'c', 'd'].slice(i + 1))
    }
    const { position, leaf } = entries.at(-1)!
    await log.log('audit').append('e')
    // The position names no command, so the whole leaf counts as read.
    expect(values(await valuesOf(log, { after: position.replace(/\.\d+$/, '') }, 1))).toEqual(['e'])
    expect(values(await valuesOf(log, { from: leaf + 1 }, 1))).toEqual(['e'])
  })

  // Reported elsewhere: after a restore, a watcher with an old revision waited and missed what was written.
  // https://github.com/etcd-io/etcd/issues/14303 https://github.com/etcd-io/etcd/issues/16028
  test('reports a position that a restore has discarded, and where to continue', async () => {
    const { log, lost } = await restoredTwice()
    for (const [generation, next] of [
      [0, ['kept 1', 'kept 2', 'behind 2']],
      [1, ['kept 2', 'behind 2']],
    ] as const) {
      const error = await failing(log, { after: lost[generation]! })
      expect(error).toMatchObject({ code: 'ERR_POLICY_RESTORED', details: { generation: generation + 1 } })
      const after = error.details['goOnAfter'] as string
      expect(values(await valuesOf(log, { after }, next.length))).toEqual(next)
    }
  })

  test('reports that a whole generation was discarded if an older backup was restored again', async () => {
    const { testLog, keyring, connect } = await testWorld()
    const log = await connect()
    await log.log('audit').append('kept')
    const first = await testLog.restored()
    const inFirst = await first.connect({ keyring })
    const { position } = await inFirst.log('audit').append('lost with its generation')
    const again = await (await testLog.restored(2)).connect({ keyring })
    await again.log('audit').append('new')
    const error = await failing(again, { after: position })
    expect(error).toMatchObject({ code: 'ERR_POLICY_RESTORED', details: { generation: 2 } })
    expect(values(await valuesOf(again, { after: error.details['goOnAfter'] as string }, 1))).toEqual(['new'])
  })

  test('does not wait for a leaf or position beyond the end of the log', async () => {
    const { log, logs } = await restoredTwice()
    const { origin } = logs[2]!.ledger
    const end = logs[2]!.size
    const beyond = [{ from: end + 1 }, { after: `${origin}#${end}.0` }, { after: `${origin}#${end}` }]
    for (const options of beyond) expect((await failing(log, options)).code).toBe('ERR_NOT_FOUND')
    const next = log.watch({ from: end }).next()
    await log.log('audit').append('next')
    expect((await next).value).toMatchObject({ value: 'next' })
  })

  test('rejects a malformed position, and a position of another log', async () => {
    const { log } = await restoredTwice()
    const other = (await testWorld()).testLog.ledger.origin
    expect((await failing(log, { after: `${other}#3.0` })).code).toBe('ERR_POLICY_ORIGIN')
    const later = log.origin.replace(/2$/, '3')
    expect((await failing(log, { after: `${later}#3.0` })).code).toBe('ERR_POLICY_GENERATION')
    for (const after of ['', '3.0', `${log.origin}#03.0`, `${log.origin}#3.0.0`, `${log.origin}#-1`]) {
      await expect(log.watch({ after }).next()).rejects.toThrow(RangeError)
    }
    await expect(log.watch({ after: `${log.origin}#3.0`, from: 3 }).next()).rejects.toThrow(TypeError)
  })

  test('asks the replicas that have kept the older log, and says so if none has', async () => {
    const { testLog, keyring, connect } = await testWorld()
    const { position } = await (await connect()).log('audit').append('old')
    const restored = await testLog.restored()
    let keeping: readonly (string | undefined)[] = [restored.endpoints[2]]
    restored.intercept = async ({ method, endpoint }, next) => {
      const answer = await next()
      return method === 'status' && !keeping.includes(endpoint)
        ? { ...(answer as object), olderGenerations: [] }
        : answer
    }
    const log = await restored.connect({ keyring })
    await log.log('audit').append('new')
    expect(values(await valuesOf(log, {}, 2))).toEqual(['old', 'new'])
    keeping = []
    expect(values(await valuesOf(log, {}, 1))).toEqual(['new'])
    expect((await failing(log, { after: position })).code).toBe('ERR_TRAIL_NOT_HERE')
  })

  test('rejects an older entry that a replica presents as new', async () => {
    const { testLog, keyring, connect } = await testWorld()
    const { leaf } = await (await connect()).log('audit').append('pay 100')
    const restored = await testLog.restored()
    const log = await restored.connect({ keyring })
    while (restored.size <= leaf) await log.log('audit').append('filler')
    const old = await testLog.dial(testLog.endpoints[0]!, () => undefined).leaf(leaf)
    restored.intercept = async ({ method, args }, next) => {
      const answer = await next()
      return method === 'watched' && args[0] === leaf ? { leaf, ...old } : answer
    }
    expect((await failing(log, { from: leaf })).code).toBe('ERR_VERIFY_STREAM')
    expect((await failing(log, { from: leaf, proven: false })).code).toBe('ERR_VERIFY_LEAF')
  })

  test('ends with an error when the cluster is restored under a running reader', async () => {
    const { testLog, keyring, connect } = await testWorld()
    let serving = testLog
    const dial: Dial = (endpoint, check) =>
      new Proxy(testLog.dial(endpoint, check), {
        get: (connection, name) =>
          Reflect.get(name === 'peerKey' ? connection : serving.dial(endpoint, check), name) as unknown,
      })
    const log = await connect({ dial })
    await log.log('audit').append('old')
    const watching = log.watch({ signal: AbortSignal.timeout(5_000) })
    const { value: entry } = await watching.next()
    const restored = await testLog.restored()
    serving = restored
    // The reader's wake-up comes over a connection to the old log.
    testLog.intercept = ({ method }, next) =>
      method === 'watched' ? Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')) : next()
    const other = await testLog.connect({ keyring })
    await other.log('audit').append('lost')
    expect((await failure(watching.next())).code).toBe('ERR_POLICY_GENERATION')
    const again = await restored.connect({ keyring })
    await again.log('audit').append('new')
    expect(values(await valuesOf(again, { after: (entry as WatchEntry).position }, 1))).toEqual(['new'])
  })
})

test('Operator.quarantine() is sent to the log of a group, and signed for that log', async () => {
  const { testLog, connect, operator: first } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await first.enableGroups({ membersMin: 1 })
  const operator = new Operator(await connect(), { signers: [testLog.genesis.operator] })
  const { ledger } = testLog.groups[0]!
  const [index, digest, group] = [ledger.appliedIndex + 10, new Uint8Array(32).fill(7), toHex(ledger.group)]
  const unknown = await failure(operator.quarantine({ index, digest, group: 'ab'.repeat(16) }))
  expect([unknown.code, unknown.message]).toEqual(['ERR_QUARANTINE_ENTRY', expect.stringContaining('No group')])
  const sent: Uint8Array[] = []
  testLog.intercept = (call, next) => {
    if (call.method === 'propose') sent.push((call.args[0] as { signed: Uint8Array }).signed)
    return next()
  }
  expect((await failure(operator.quarantine({ index, digest, group }))).code).toBe('ERR_QUARANTINE_ENTRY')
  expect(ledger.openQuarantine(sent[0]!)).toEqual({ index, digest })
})

test('Operator.quarantine() sends what operators signed, and refuses an entry that a checkpoint covers', async () => {
  const { testLog, connect } = await testWorld()
  const operator = new Operator(await connect(), { signers: [testLog.genesis.operator] })
  const digest = new Uint8Array(32).fill(7)
  expect(await failure(operator.quarantine({ index: 1, digest }))).toMatchObject({ code: 'ERR_QUARANTINE_LATE' })
  expect(testLog.proposals(entryKinds.quarantine)).toEqual([])
  const index = testLog.ledger.appliedIndex + 10
  const refused = await failure(operator.quarantine({ index, digest }))
  expect(refused.code).toBe('ERR_QUARANTINE_ENTRY')
  const [proposal] = testLog.proposals(entryKinds.quarantine)
  expect(testLog.ledger.openQuarantine(proposal!.signed)).toEqual({ index, digest })
})
