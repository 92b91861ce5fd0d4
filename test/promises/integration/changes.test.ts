/** `changes()` yields every applied value of its handle, or stops before the one that it cannot open. */
import { Keyring, type ChangeOptions, type Cipherlog, type UnreadableValue, type Warning } from '@cipherlog/client'
import { acceptInvitation, Operator, requestToJoin } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { readPolicies, suites, type Grant } from '@cipherlog/format'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { lyingStreams } from '../../support/dishonest/streams.ts'
import { sendRaw } from '../../support/dishonest/writer.ts'
import { createWorld, everything, type World } from '../../support/world.ts'

let world: World
let log: Cipherlog
let operator: Operator
let count = 0
const warnings: Warning[] = []
const onWarning = (warning: Warning): void => void warnings.push(warning)
const [suite, offsets] = [suites.hpkeXwing, 'offsets']
const ofOffsets: Grant = { namespaces: offsets, operations: ['read', 'put', 'envelope'] }

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  const grants: Grant[] = [everything, { namespaces: '*', operations: ['read', 'transact'] }]
  log = await world.connect({ identity: await world.operator.addClient({ grants, keyring: world.keyring }), onWarning })
  operator = new Operator(log, { signers: [world.cluster.operator], onWarning: () => undefined })
  await operator.ensureNamespace({ name: offsets, machine: 'kv' })
})
afterAll(() => world?.close())

/** A namespace with a keyset of its own. */
async function create(machine: 'kv' | 'log', more: object = {}) {
  const [name, { keyset }] = [`space-${count++}`, await operator.createKeyset({ suite, readers: [world.keyring] })]
  await operator.createNamespace({ name, machine, suite, keyset, ...more })
  warnings.length = 0
  return { name, keyset }
}

async function invite(...grants: Grant[]) {
  const keyring = new Keyring()
  const request = await requestToJoin(keyring, log.cluster)
  const { client, invitation } = await operator.invite(request, { grants: [ofOffsets, ...grants] })
  await acceptInvitation(keyring, invitation)
  return { client, keyring, connect: () => world.connect({ keyring, onWarning }) }
}

async function allOf<T>(stream: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const each of stream) all.push(each)
  return all
}

const reading = (namespaces: string): Grant => ({ namespaces, operations: ['read'] })

type Item = {
  readonly caughtUp?: true | undefined
  readonly op?: string
  readonly name?: string
  readonly value?: unknown
}
type Source = { changes(options: never): AsyncIterable<Item> }

async function existing(source: Source, options: ChangeOptions & { tags?: object } = {}): Promise<Item[]> {
  const items: Item[] = []
  for await (const item of source.changes({ ...options, caughtUp: true } as never)) {
    if (item.caughtUp) break
    items.push(item)
  }
  return items
}

const values = async (...given: Parameters<typeof existing>) => (await existing(...given)).map(({ value }) => value)

/** Runs a consumer up to a position, and adds its values to `seen`. */
async function consume(source: Source, until: string, seen: unknown[] = [], options: object = {}): Promise<unknown[]> {
  for await (const { value } of source.changes({ consumer: `mailer-${count}`, offsets, until, ...options } as never))
    seen.push(value)
  return seen
}

describe('a reader that cannot open a value', () => {
  test.each(['kv', 'log'] as const)(
    'stops before an older key of a %s, and gets all after a rewrap',
    async (machine) => {
      const { name, keyset } = await create(machine)
      const write = (value: string) => (machine === 'kv' ? log.kv(name).put(value, value) : log.log(name).append(value))
      const mailer = await invite()
      const first = await write('first')
      await operator.setGrants(mailer.client, [ofOffsets, reading(name)], { read: true })
      const { position: last } = await write('second')
      const seen: unknown[] = []
      const run = async () => consume((await mailer.connect())[machine](name), last, seen)
      for (const _ of [1, 2])
        await expect(run()).rejects.toMatchObject({ code: 'ERR_KEY_MISSING', details: { position: first.position } })
      await log.rewrap(keyset)
      await run()
      await run()
      expect([seen, warnings]).toEqual([['first', 'second'], []])
    },
  )

  test('stops when it loses its grant, and continues there when the grant returns', async () => {
    const { name } = await create('log', { readPolicy: readPolicies.granted })
    const mailer = await invite(reading(name))
    const seen = await consume((await mailer.connect()).log(name), (await log.log(name).append(1)).position)
    await operator.setGrants(mailer.client, [ofOffsets], { takeKeys: false })
    const { position } = await log.log(name).append(2)
    const run = async () => consume((await mailer.connect()).log(name), position, seen)
    await expect(run()).rejects.toMatchObject({ name: 'PolicyError', code: 'ERR_POLICY_READ', details: { position } })
    await operator.setGrants(mailer.client, [ofOffsets, reading(name)])
    expect(await run()).toEqual([1, 2])
  })

  test('stops before a newer key, and can give that value up by its cursor', async () => {
    const { name, keyset } = await create('log')
    const mailer = await invite(reading(name))
    const records = (await mailer.connect()).log(name)
    await log.log(name).append(1)
    await operator.setGrants(mailer.client, [ofOffsets])
    await log.log(name).append(2)
    await operator.setGrants(mailer.client, [ofOffsets, reading(name)], { read: true })
    const { position: last } = await log.log(name).append(3)
    const seen: unknown[] = []
    const error = await consume(records, last, seen).catch((thrown: unknown) => thrown)
    expect([errorCode(error), seen]).toEqual(['ERR_KEY_MISSING', [1]])
    const { resume: after } = (error as { details: { resume: string } }).details
    await log.kv(offsets).delete(`mailer-${count}`)
    expect(await consume(records, last, [], { after })).toEqual([3])
    await log.rewrap(keyset)
    expect(await values((await mailer.connect()).log(name))).toEqual([1, 2, 3])
  })

  test('stops before a value that was rewrapped to a key version of which it has not heard', async () => {
    const { name, keyset } = await create('log')
    const mailer = await invite(reading(name))
    const other = await invite({ namespaces: name, operations: ['read', 'envelope'] })
    const { position } = await log.log(name).append(1)
    const stale = await mailer.connect()
    await operator.setGrants(mailer.client, [ofOffsets])
    await log.rewrap(keyset)
    await (await other.connect()).rewrap(keyset)
    await expect(values(stale.log(name))).rejects.toMatchObject({ code: 'ERR_KEY_MISSING', details: { position } })
  })

  test('is not stopped by the value of another partition', async () => {
    const { name } = await create('kv')
    const mailer = await invite()
    await log.kv(name, { partition: 'acme' }).put('a', 1)
    await operator.setGrants(mailer.client, [ofOffsets, reading(name)], { read: true })
    await log.kv(name, { partition: 'zenith' }).put('a', 2)
    await log.kv(name).put('a', 3)
    const own = await mailer.connect()
    expect([await values(own.kv(name, { partition: 'zenith' })), await values(own.kv(name))]).toEqual([[2], [3]])
    expect(await values(own.kv(name), { allPartitions: true }).catch(errorCode)).toBe('ERR_KEY_MISSING')
  })

  test('stops consume too, which passes only erased values, unless it has skipUnreadable', async () => {
    const { name: namespace, keyset } = await create('log')
    const mailer = await invite()
    await log.log(namespace).append('gone', { subject: 'eve' })
    await log.eraseSubject('eve')
    const { position } = await log.log(namespace).append(1)
    await log.log(namespace).append(2)
    await operator.setGrants(mailer.client, [ofOffsets, reading(namespace)], { read: true })
    const { position: until } = await log.log(namespace).append(3)
    async function run(name: string, more: object = {}): Promise<unknown[]> {
      const entries = await allOf((await mailer.connect()).consume(name, { namespace, offsets, until, ...more }))
      expect(entries.filter((entry) => 'stored' in entry)).toEqual([])
      return entries.flatMap(({ value }) => value ?? [])
    }
    expect(await run('monitor', { skipUnreadable: true })).toEqual([3])
    const failure = {
      code: 'ERR_KEY_MISSING',
      message: expect.stringContaining('skipUnreadable: true') as string,
      details: { position },
    }
    for (const _start of [1, 2]) await expect(run('mailer')).rejects.toMatchObject(failure)
    await log.rewrap(keyset)
    expect([await run('mailer'), warnings]).toEqual([[1, 2, 3], []])
  })

  test('stops a consumer of all namespaces only in those that it may read', async () => {
    const [foreign, closed, own] = [
      await create('log'),
      await create('log', { readPolicy: readPolicies.granted }),
      await create('log'),
    ]
    const mailer = await invite()
    const { position: after } = await log.log(foreign.name).append(0)
    for (const { name } of [foreign, closed]) await log.log(name).append(1)
    const { position } = await log.log(own.name).append(2)
    await operator.setGrants(mailer.client, [ofOffsets, reading(own.name)], { read: true })
    const reader = await mailer.connect()
    const entries = reader.consume('all', { offsets, after })
    for (const problem of ['ERR_KEY_MISSING', 'ERR_POLICY_READ'])
      expect((await entries.next()).value).toMatchObject({ problem })
    await expect(entries.next()).rejects.toMatchObject({ code: 'ERR_KEY_MISSING', details: { position } })
    await expect(reader.consume('closed', { namespace: closed.name, offsets }).next()).rejects.toMatchObject({
      code: 'ERR_POLICY_READ',
    })
  })
})

test('a reader that only asks for its key keeps the end of its grant', async () => {
  const [{ name }, { client }] = [await create('kv'), await invite()]
  const temporary = { ...reading(name), notAfter: Date.now() + 3_600_000 }
  await operator.setGrants(client, [temporary])
  const { grants, given } = await operator.setGrants(client, [reading(name)], { add: true, read: true })
  expect([grants, given]).toMatchObject([[temporary], [{ namespaces: [name] }]])
  expect((await operator.setGrants(client, [reading(name)], { add: true })).grants).toHaveLength(2)
})

test('values that nobody can open are reported and passed', async () => {
  const { name: namespace } = await create('kv')
  const { key } = await log
    .kv(namespace)
    .put('a', 1)
    .then(async () => (await log.read({ namespace })).entries[0]!)
  await sendRaw(log, { namespace, name: 'b', wraps: 'flipped' })
  await sendRaw(log, { namespace, name: 'b', wraps: 'flipped' })
  await sendRaw(log, { namespace, name: 'c', wraps: 'unaddressed' })
  await sendRaw(log, { namespace, name: 'not a', key: key! })
  const { position: last } = await log.kv(namespace).put('d', 2)
  const problems: UnreadableValue[] = []
  const kv = (await world.connect({ identity: log.identity!, onWarning })).kv(namespace)
  expect(await consume(kv, last, [], { onProblem: (problem: UnreadableValue) => problems.push(problem) })).toEqual([
    1, 2,
  ])
  const codes = problems.map(({ error }) => error.code)
  expect([codes.length, codes.at(-1), warnings]).toEqual([4, 'ERR_VERIFY_NAME', []])
  expect(await values(kv)).toEqual([1, 2])
  expect(warnings.map(({ code }) => code)).toEqual([...new Set(codes)].map(() => 'value-passed'))
  expect(warnings[0]!.message).toContain(problems[0]!.position)
  const consumed = await allOf(log.consume('of faults', { namespace, offsets, until: last }))
  expect(consumed.at(-1)).toMatchObject({ value: 2 })
})

test('a change has its facts, and rejected commands and checks are none', async () => {
  const kv = log.kv((await create('kv')).name)
  const put = await kv.put('a', 1, { expiresIn: '1h', subject: 'ada' })
  const { expiresAt, subjectId } = (await kv.get('a'))!
  await expect(kv.put('a', 0, { ifAbsent: true })).rejects.toThrow()
  await expect(log.atomic([kv.toPut('z', 0), kv.toPut('a', 0, { ifAbsent: true })])).rejects.toThrow()
  for (const _ of [1, 2]) await kv.put('b', null, { idempotencyKey: 'once' })
  await log.transaction(async (tx) => {
    await tx.get(kv, 'b')
    tx.put(kv, 'c', 3)
    tx.delete(kv, 'a')
  })
  const changes = await existing(kv)
  expect(changes).toMatchObject([
    { op: 'put', name: 'a', value: 1, position: put.position, expiresAt, subjectId },
    { op: 'put', name: 'b', value: null },
    { op: 'put', name: 'c', value: 3 },
    { op: 'delete', name: 'a', value: undefined },
  ])
  expect(await values(kv, { after: put.position })).toEqual([null, 3, undefined])
  const stream = kv.changes()
  expect(await (await stream.next()).value.receipt()).toMatchObject({ position: put.position })
  await stream.return(undefined)
})

test.each([readPolicies.public, readPolicies.granted])(
  'erased values are left out (read policy %i)',
  async (readPolicy) => {
    const { name } = await create('kv', { readPolicy })
    const [kv, acme] = [log.kv(name), log.kv(name, { partition: 'acme' })]
    await Promise.all([kv.put('a', 1), kv.put('b', 2, { subject: 'bob' }), acme.put('c', 3)])
    await kv.put('d', 4)
    await Promise.all([kv.erase('a'), log.eraseSubject('bob'), log.erasePartition('acme', { namespaces: [name] })])
    await acme.put('e', 5)
    const own = await world.connect({ identity: log.identity!, onWarning })
    await eventually(async () => expect(await values(own.kv(name), { allPartitions: true })).toEqual([4, 5]))
    expect([await values(own.kv(name, { partition: 'acme' })), warnings]).toEqual([[5], []])
  },
)

test.each(['kv', 'log'] as const)('a stream of a %s stops where a retention has overtaken it', async (machine) => {
  const { name } = await create(machine, { retention: { keepMs: machine === 'kv' ? 0 : 1 } })
  const first = await (machine === 'kv' ? log.kv(name).put('token', 1) : log.log(name).append(1))
  await consume(log[machine](name), first.position)
  const { position } = await (machine === 'kv' ? log.kv(name).delete('token') : log.log(name).append(2))
  // These nodes answer as they would after dropping every body.
  const late = await world.connect({ identity: log.identity!, dial: lyingStreams('calls a body erased', 'all') })
  const stop = { code: 'ERR_ERASED', details: { position } }
  await expect(consume(late[machine](name), position)).rejects.toMatchObject(stop)
  await expect(values(late[machine](name), { after: first.position })).rejects.toMatchObject(stop)
  expect(await values(late[machine](name))).toEqual([])
  // A longer retention does not bring the record back.
  await operator.setRetention(name, 3_600_000)
  await late.view.refresh()
  await expect(consume(late[machine](name), position)).rejects.toMatchObject(stop)

  const passed: UnreadableValue[] = []
  await consume(late[machine](name), position, [], { onProblem: (each: UnreadableValue) => passed.push(each) })
  expect(passed).toMatchObject([{ position, error: stop }])
})

test('a consumer is not owed the records that were dropped before its first start, even after a restart', async () => {
  const { name } = await create('log', { retention: { keepMs: 1 } })
  const [first, second] = [await log.log(name).append(1), await log.log(name).append(2)]
  const late = await world.connect({ identity: log.identity!, dial: lyingStreams('calls a body erased', 'all') })
  expect(await consume(late.log(name), first.position)).toEqual([])
  expect(await consume(late.log(name), second.position)).toEqual([])
  const { position } = await log.log(name).append(3)
  await expect(consume(late.log(name), position)).rejects.toMatchObject({ code: 'ERR_ERASED', details: { position } })
})

test('an erased deletion does not stop a stream, although a retention could have dropped it too', async () => {
  const { name } = await create('kv', { retention: { keepMs: 0 } })
  const kv = log.kv(name)
  const { position: after } = await kv.put('token', 1)
  await kv.delete('token')
  await kv.erase('token')
  const late = await world.connect({ identity: log.identity!, dial: lyingStreams('calls a body erased', 'all') })
  expect(await values(late.kv(name), { after })).toEqual([])
})

test('the records of files and indexes are no changes', async () => {
  const { name } = await create('kv')
  await log.files(name).put('scan', new Uint8Array(9))
  await log.files(name, { partition: 'acme' }).put('scan', new Uint8Array(9))
  await log.kv(name).put('a', 1)
  expect([await values(log.kv(name)), await values(log.kv(name), { allPartitions: true })]).toEqual([[1], [1]])
  const { name: indexed } = await create('kv')
  await operator.createIndex(indexed, 'mail', { fields: ['mail'], unique: true, lockOutWriters: true })
  for (const mail of ['a', 'b']) await log.kv(indexed).put('ada', { mail })
  expect([await values(log.kv(indexed), { allPartitions: true }), warnings]).toEqual([
    [{ mail: 'a' }, { mail: 'b' }],
    [],
  ])
})

test('an ordered namespace yields names of any length, and has no partitions', async () => {
  const { name } = await create('kv', { ordered: true })
  for (const length of [1, 16, 49]) await log.kv(name).put('a'.repeat(length), length)
  expect(await values(log.kv(name))).toEqual([1, 16, 49])
  await expect(values(log.kv(name, { partition: 'acme' }))).rejects.toThrow('has no partitions')
})

test('a log yields its partition and tags, and each partition has its own offset', async () => {
  const { name } = await create('log')
  const [plain, acme, zenith] = [undefined, 'acme', 'zenith'].map((partition) => log.log(name, { partition }))
  await plain!.append(1)
  await acme!.append(2, { tags: { kind: 'sale' } })
  await acme!.append(3)
  const { position } = await zenith!.append(4)
  expect(await existing(acme!, { tags: { kind: 'sale' } })).toMatchObject([
    { op: 'append', value: 2, partition: 'acme', tags: { kind: 'sale' } },
  ])
  expect(await values(plain!, { allPartitions: true })).toEqual([1, 2, 3, 4])
  for (const [records, expected] of [
    [zenith, [4]],
    [acme, [2, 3]],
    [plain, [1]],
    [acme, []],
  ] as const)
    expect(await consume(records!, position)).toEqual(expected)
})

test('an offset refuses a wider reader, and serves a narrower one', async () => {
  const { name: namespace } = await create('log')
  const [records, consumer] = [log.log(namespace), `mailer-${count}`]
  const { position: first } = await records.append(1)
  for await (const _ of log.consume(consumer, { namespace, offsets, until: first }));
  const { position } = await records.append(2, { tags: { kind: 'sale' } })
  expect(await consume(records, position, [], { tags: { kind: 'sale' } })).toEqual([2])
  for (const wider of [{}, { allPartitions: true }])
    expect(await consume(records, position, [], wider).catch(errorCode)).toBe('ERR_CONSUMER_NAMESPACE')
  // A rollback returns to the old call.
  const { position: until } = await records.append(3)
  const seen: unknown[] = []
  for await (const { value } of log.consume(consumer, { namespace, offsets, until })) seen.push(value)
  expect(seen).toEqual([3])
})

describe.each([{}, { consumer: 'stopped', offsets }])('with the options %j', (options) => {
  test('an abort or a close ends the stream without an error, and a timeout with one', async () => {
    const { name } = await create('log')
    const own = await world.connect({ identity: log.identity! })
    const follow = (more: object) => own.log(name, { partition: name }).changes({ ...options, ...more })
    const ended = { done: true, value: undefined }
    expect(await follow({ signal: AbortSignal.abort() }).next()).toEqual(ended)
    expect(await follow({ timeoutMs: 200 }).next().catch(errorCode)).toBe('ERR_TIMEOUT')
    await log.log(name, { partition: name }).append(1)
    const stop = new AbortController()
    const aborted = follow({ signal: stop.signal })
    await aborted.next()
    stop.abort()
    expect(await aborted.next()).toEqual(ended)
    // The handler was running at the abort, so a consumer gets that change again.
    const closed = follow({})
    expect((await closed.next()).value).toMatchObject({ value: 1 })
    const waiting = closed.next()
    await own.close()
    expect(await waiting).toEqual(ended)
    expect(await follow({}).next().catch(errorCode)).toBe('ERR_CLOSED')
  })
})

test.each<[object, string]>([
  [{ offsets }, 'offsets applies only to a consumer'],
  [{ consumer: 'a' }, 'name that one in the option offsets'],
  [{ consumer: 'a', offsets: 'orders' }, 'another kv namespace'],
  [{ consumer: 'a', offsets, caughtUp: true }, 'yields no marker'],
  [{ tags: { a: 'b' } }, 'has no option tags'],
  [{ proven: false }, 'has no option proven'],
])('changes(%j) of a kv handle is a TypeError', (options, message) => {
  expect(() => log.kv('orders').changes(options)).toThrow(message)
})

test('a handle of the wrong machine is refused', async () => {
  expect(await log.kv('audit').changes().next().catch(errorCode)).toBe('ERR_POLICY_NAMESPACE')
})

test('running streams continue through new keys and name keys', async () => {
  const { name } = await create('kv')
  const own = await (await invite(reading(name))).connect()
  const handles = [undefined, 'acme'].map((partition) => [log, own].map((each) => each.kv(name, { partition })))
  const streams = handles.map(([, kv]) => kv!.changes())
  for (const change of [
    () => 0,
    () => invite(reading(name)).then(({ client }) => operator.removeClient(client, 'left')),
    () => operator.replaceNameKey(),
  ]) {
    await change()
    for (const [i, [kv]] of handles.entries()) {
      const { position } = await kv!.put('a', i)
      expect((await streams[i]!.next()).value).toMatchObject({ name: 'a', value: i, position })
    }
  }
  await Promise.all(streams.map((stream) => stream.return(undefined)))
  expect([await values(handles[1]![1]!), warnings]).toEqual([[1, 1, 1], []])
})
