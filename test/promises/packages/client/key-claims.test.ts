/** One idempotency key in a namespace that spans groups. */
import { utf8 } from '@cipherlog/core'
import { entryKinds, suites } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { ConnectOptions } from '../../../../packages/client/src/connect-options.ts'
import { allOf, dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything, testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import type { Identity } from '../../../../packages/client/src/keys/identity.ts'
import { Counter } from '../../../../packages/client/src/sums/counter.ts'
import { openSent } from '../../../../packages/client/src/write/session-recovery.ts'

const repeated = { code: 'ERR_REJECTED_REPEATED' }
const idempotencyKey = 'job-1'

/** Names of `jobs` are in order, so a test chooses their group: a split divides them at `m`. */
async function started({ rulesVersion = 5, isSplit = true } = {}) {
  const world = await testWorld(await testGenesis({ rulesVersion }))
  const { testLog, operator, keyset, keyring } = world
  await operator.createNamespace({ name: 'jobs', machine: 'kv', suite: suites.hpkeXwing, keyset, ordered: true })
  const amounts = await operator.createKeyset({ suite: suites.elgamalBjj, readers: [keyring] })
  await operator.createNamespace({
    name: 'usage',
    machine: 'counter',
    suite: suites.elgamalBjj,
    keyset: amounts.keyset,
  })
  await operator.enableGroups()
  const split = async (at = routingKeyOf('jobs', utf8('m')), group = testLog.groups.at(-1)!): Promise<void> => {
    await group.split(at)
    await group.record()
  }
  if (isSplit) await split()
  const connect = async (options: Partial<ConnectOptions> = {}): Promise<Cipherlog> => {
    const log = await world.connect({ dial: dialManyValues(testLog), ...options })
    onTestFinished(() => log.close())
    return log
  }
  /** A worker whose first bundle with the operation reaches the log only after `meanwhile`. */
  const slowWorker = (op: string, meanwhile: () => Promise<unknown>): Promise<Cipherlog> => {
    let pending: typeof meanwhile | undefined = meanwhile
    const dial = dialManyValues(testLog)
    const slowed = (connection: ReturnType<typeof dial>): typeof connection => ({
      ...connection,
      inGroup: (group) => slowed(connection.inGroup(group)),
      async propose(proposal, ...rest) {
        const isHeld = proposal.kind === entryKinds.commandBundle && openSent(proposal.signed).heads.at(-1)!.op === op
        const waiting = isHeld ? pending?.() : undefined
        if (isHeld) pending = undefined
        await waiting
        return connection.propose(proposal, ...rest)
      },
    })
    return connect({ dial: (...args) => slowed(dial(...args)), proposeMsMax: 20_000 })
  }
  const names = async (namespace = 'jobs') =>
    (await allOf((await connect()).kv(namespace).list({ allPartitions: true }))).map(({ name }) => name)
  /** An operator's call waits until the groups have synced its event. */
  const synced = async (call: () => Promise<unknown>): Promise<void> => {
    const { number } = testLog.ledger.registry.head
    const called = call()
    await expect.poll(() => testLog.ledger.registry.head.number).toBeGreaterThan(number)
    for (const group of testLog.groups) if (!group.ledger.hasEnded) await group.follow()
    await called
  }
  return { ...world, synced, split, connect, slowWorker, names }
}

test('of workers that write different names under one key at once, exactly one succeeds', async () => {
  const { connect, names } = await started()
  const workers = await Promise.all([connect(), connect(), connect()])
  for (let job = 0; job < 5; job++) {
    const results = await Promise.allSettled(
      workers.map((log, i) => log.kv('jobs').put(`${'axb'[i]}${job}`, 1, { idempotencyKey: `${job}` })),
    )
    expect(results.filter(({ status }) => status === 'rejected')).toMatchObject([
      { reason: repeated },
      { reason: repeated },
    ])
  }
  expect((await names()).map((name) => name[1]).sort()).toEqual(['0', '1', '2', '3', '4'])
  const { entries } = await workers[0].read({ namespace: 'jobs' })
  expect(entries.filter(({ op }) => op !== 'put')).toEqual([])
})

test('workers that send the same write at once get the same position', async () => {
  const { connect } = await started()
  const workers = await Promise.all([connect(), connect()])
  const [a, b] = await Promise.all(workers.map((log) => log.kv('jobs').put('x', 1, { idempotencyKey })))
  expect([a!.position, a!.duplicate]).toEqual([b!.position, !b!.duplicate])
})

test('a write that was rejected does not use up its key', async () => {
  const { connect, names } = await started()
  const jobs = (await connect()).kv('jobs')
  await jobs.put('a', 0)
  const refused = jobs.put('a', 1, { idempotencyKey, ifAbsent: true })
  await expect(refused).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
  await jobs.put('x', 1, { idempotencyKey })
  await expect(jobs.put('a', 1, { idempotencyKey })).rejects.toMatchObject(repeated)
  expect([await names(), (await jobs.get('a'))?.value]).toEqual([['a', 'x'], 0])
})

test.each(['nothing else', 'a split', 'a merge'])(
  'a write that is delayed after its claim has no effect once another write takes the key, with %s in between',
  async (between) => {
    const { testLog, connect, slowWorker, split, names } = await started()
    const [, lower, upper] = testLog.groups
    const slow = await slowWorker('put', async () => {
      await (await connect()).kv('jobs').put('x', 1, { idempotencyKey })
      if (between === 'a split') await split(routingKeyOf('jobs', utf8('B')), lower)
      if (between === 'a merge') await lower!.merge(upper!).then(() => lower!.record())
    })
    await expect(slow.kv('jobs').put('a', 1, { idempotencyKey })).rejects.toMatchObject(repeated)
    expect(await names()).toEqual(['x'])
  },
)

test('a writer whose claim is delayed finds the write that was applied meanwhile', async () => {
  const { connect, slowWorker, names } = await started()
  let first = ''
  const slow = await slowWorker('claim', async () => {
    first = (await (await connect()).kv('jobs').put('x', 1, { idempotencyKey })).position
  })
  const error: unknown = await slow
    .kv('jobs')
    .put('a', 1, { idempotencyKey })
    .catch((thrown: unknown) => thrown)
  expect(error).toMatchObject({ ...repeated, details: { first } })
  expect(await names()).toEqual(['x'])
})

test('a write that was sent without a claim before a split gets one afterwards', async () => {
  const { connect, slowWorker, split, names } = await started({ isSplit: false })
  const slow = await slowWorker('put', async () => {
    await split()
    await (await connect()).kv('jobs').put('x', 1, { idempotencyKey })
  })
  const jobs = slow.kv('jobs')
  const later = [1, 2, 3].map((value) => () => jobs.put('b', value, { idempotencyKey: `later ${value}` }))
  const results = await Promise.allSettled([jobs.put('a', 1, { idempotencyKey }), ...later.map((put) => put())])
  expect(results).toMatchObject([{ reason: repeated }, ...later.map(() => ({ status: 'fulfilled' }))])
  expect([await names(), (await jobs.get('b'))?.value]).toEqual([['b', 'x'], 3])
})

test('an idempotency key stays valid across the replacement of the name key', async () => {
  const { synced, operator, connect, slowWorker, split, names } = await started({ isSplit: false })
  await split(routingKeyOf('orders', Uint8Array.of(2)))
  const slow = await slowWorker('put', async () => {
    await synced(() => operator.replaceNameKey())
    await (await connect()).kv('orders').put('second', 1, { idempotencyKey })
  })
  await expect(slow.kv('orders').put('first', 1, { idempotencyKey })).rejects.toMatchObject(repeated)
  expect(await names('orders')).toEqual(['second'])
})

/** Two of the texts whose stored keys a split at the larger one divides. */
function divided(namespace: string, keyOf: (text: string) => Uint8Array) {
  const [lower, upper] = ['p', 'q'].sort((a, b) => Buffer.compare(keyOf(a), keyOf(b)))
  return { lower: lower!, upper: upper!, at: routingKeyOf(namespace, keyOf(upper!).subarray(0, 3)) }
}

test('atomic writes to partitions in two groups use a key once', async () => {
  const { connect, slowWorker, split, names } = await started({ isSplit: false })
  const fast = await connect()
  const keyOf = (partition: string) => fast.kv('orders', { partition }).toPut('n', 1).place.key!
  const { lower, upper, at } = divided('orders', keyOf)
  await split(at)
  const write = (log: Cipherlog, partition: string) => {
    const orders = log.kv('orders', { partition })
    return log.atomic([orders.toPut(`${partition}1`, 1), orders.toPut(`${partition}2`, 2)], { idempotencyKey })
  }
  const slow = await slowWorker('put', () => write(fast, upper))
  await expect(write(slow, lower)).rejects.toMatchObject(repeated)
  expect((await names('orders')).sort()).toEqual([`${upper}1`, `${upper}2`])
})

test('additions to cells in two groups use a key once, and need only the grant to add', async () => {
  const { synced, operator, identity, connect, slowWorker, split } = await started({ isSplit: false })
  const grants = [{ namespaces: 'usage', operations: ['add'] }]
  await synced(() => operator.submit({ type: 'setGrants', client: identity.client, grants }))
  const fast = await connect()
  const keys = new Map<string, Uint8Array>()
  for (const cell of ['p', 'q']) keys.set(cell, (await fast.counter('usage').sealAdd(1n, { cell })).head.key!)
  const { lower, upper, at } = divided('usage', (cell) => keys.get(cell)!)
  await split(at)
  const slow = await slowWorker('add', () => fast.counter('usage').add(5n, { cell: upper, idempotencyKey }))
  await expect(slow.counter('usage').add(5n, { cell: lower, idempotencyKey })).rejects.toMatchObject(repeated)
  const sums = await Promise.all([lower, upper].map((cell) => fast.counter('usage').read({ cell })))
  expect(sums.map((sum) => sum?.value ?? 0n)).toEqual([0n, 5n])
})

test('a namespace within one group needs no claims on idempotency keys', async () => {
  const { testLog, connect } = await started()
  await (await connect()).kv('orders').put('a', 1, { idempotencyKey })
  const bundles = testLog.proposals(entryKinds.commandBundle)
  expect(bundles.flatMap(({ signed }) => openSent(signed).heads.map(({ op }) => op))).toEqual(['envelope', 'put'])
})

test('a key holds for eight days after its write, although its claim has expired', async () => {
  const { testLog, connect, names, synced, operator } = await started()
  const putAfter = async (days: number, name: string, options = {}) => {
    testLog.clock.time += days * 24 * 3600_000
    await synced(() => operator.addClient({ grants: [{ namespaces: 'other', operations: ['put'] }] }))
    return (await connect()).kv('jobs').put(name, 1, { idempotencyKey, ...options })
  }
  await (await connect()).kv('jobs').put('a', 0)
  await expect(putAfter(0, 'a', { ifAbsent: true })).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
  await putAfter(7, 'a')
  await expect(putAfter(2, 'x')).rejects.toMatchObject(repeated)
  expect(await names()).toEqual(['a'])
})

describe('with a successor', () => {
  const byOtherSecret = { ...repeated, details: { byOtherSecret: true } }
  async function replaced(options: { isSplit?: boolean } = {}) {
    const world = await started({ rulesVersion: 8, ...options })
    const add = async () => {
      let identity!: Identity
      await world.synced(async () => {
        identity = await world.operator.addClient({ grants: [everything], replaces: world.identity.client })
      })
      return world.connect({ identity: { client: identity.client, secretKey: identity.secretKey } })
    }
    return { ...world, add }
  }

  test('one of the two writes under a key at once, whether their names are in one group or two', async () => {
    const { connect, add, names } = await replaced()
    const workers = [await connect(), await add()]
    for (const [job, pair] of ['ax', 'xa', 'ab', 'aa'].entries()) {
      const results = await Promise.allSettled(
        workers.map((log, i) => log.kv('jobs').put(`${pair[i]}${job}`, 1, { idempotencyKey: `${job}` })),
      )
      expect(results.filter(({ status }) => status === 'rejected')).toMatchObject([{ reason: byOtherSecret }])
    }
    expect((await names()).map((name) => name[1]).sort()).toEqual(['0', '1', '2', '3'])
  })

  test('a write that is delayed after its claim has no effect once a successor, which it does not know, takes the key', async () => {
    const { slowWorker, add, names } = await replaced()
    const slow = await slowWorker('put', async () => (await add()).kv('jobs').put('x', 1, { idempotencyKey }))
    await expect(slow.kv('jobs').put('a', 1, { idempotencyKey })).rejects.toMatchObject(byOtherSecret)
    expect(await names()).toEqual(['x'])
  })

  test('a key from before a split is refused with its first position, also in an atomic call', async () => {
    const { connect, add, split, names } = await replaced({ isSplit: false })
    const { position: first } = await (await connect()).kv('jobs').put('a', 1, { idempotencyKey })
    await (await connect()).kv('orders').put('a', 1, { idempotencyKey })
    await split()
    const log = await add()
    const jobs = log.kv('jobs')
    for (const name of 'ax')
      await expect(jobs.put(name, 1, { idempotencyKey })).rejects.toMatchObject({ ...repeated, details: { first } })
    await expect(
      log.atomic([log.kv('orders', { partition: 'p' }).toPut('y', 1)], { idempotencyKey }),
    ).rejects.toMatchObject(byOtherSecret)
    expect(await names()).toEqual(['a'])
  })

  test('older rules refuse it, and say how to raise them', async () => {
    const { operator, identity } = await started({ rulesVersion: 7 })
    await expect(operator.addClient({ grants: [everything], replaces: identity.client })).rejects.toMatchObject({
      code: 'ERR_POLICY_RULES',
      message: expect.stringContaining('cluster rules 8'),
    })
  })
})

test('of imports that begin under one name at once, one content wins, also after its counter is split', async () => {
  const { connect, split } = await started()
  const begin = async (content: string, continues = false) =>
    Counter.beginImport((await connect()).counter('usage'), { name: 'november', content, continues })
  const results = await Promise.allSettled([begin('a'), begin('b')])
  expect(results.filter(({ status }) => status === 'rejected')).toMatchObject([{ reason: repeated }])
  await split(routingKeyOf('usage', Uint8Array.of(1, 128)))
  await expect(begin('c')).rejects.toMatchObject(repeated)
  const end = await begin('c', true)
  await end()
  await begin('c')
  for (const content of 'ab') await expect(begin(content, true)).rejects.toMatchObject(repeated)
})
