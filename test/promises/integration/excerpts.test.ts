/** A client whose cache is full receives single heads instead of bundles, and a range receives nothing beyond its end. */
import type { ListedValues, ListQuery, ProvenCommand } from '@cipherlog/api'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { eventually } from '@cipherlog/testkit/eventually'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, type World } from '../../support/world.ts'

const names = Array.from({ length: 120 }, (_, i) => `name ${String(i).padStart(3, '0')}`)
let world: World

/** Writes one bundle, whose heads do not fit into the cache of {@link connect}. */
async function write(namespace: string, some: readonly string[], version: number): Promise<void> {
  const kv = world.log.kv(namespace)
  await world.log.transaction((tx) => some.forEach((name) => tx.put(kv, name, `${name} ${version}`)))
  await published((await kv.get(some[0]!))!.leaf)
}

const published = (leaf: number) =>
  eventually(() => expect(world.cluster.replicas[0]!.node!.replica.status().publishedSize).toBeGreaterThan(leaf))

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  const kind = { machine: 'kv', suite: suites.hpkeXwing, keyset: world.keysets.values } as const
  for (const name of ['sorted', 'busy']) await world.operator.createNamespace({ ...kind, name, ordered: true })
  for (const name of ['cars', 'people']) await world.operator.createNamespace({ ...kind, name })
  await write('sorted', names, 1)
  await write('sorted', names.slice(0, 60), 2)
  await write('sorted', names.slice(60), 2)
})
afterAll(() => world.close())

interface Replica {
  /** The data that it has sent. */
  values: ProvenCommand[]
  onQuery?: (query: ListQuery) => ListQuery | Promise<ListQuery>
  onValue?: ((value: ProvenCommand) => ProvenCommand) | undefined
}

async function connect(bundleCacheBytesMax = 8000): Promise<{ log: Cipherlog; replica: Replica }> {
  const replica: Replica = { values: [] }
  const dial = interceptedDial(({ method, args }, send) => {
    if (!['values', 'list', 'history'].includes(method)) return send()
    return (async () => {
      const query = (await replica.onQuery?.(args[0] as ListQuery)) ?? args[0]
      const answer = (await send(args.with(0, query))) as ListedValues
      replica.values.push(...answer.values.filter(Boolean))
      return { ...answer, values: answer.values.map((value) => value && (replica.onValue?.(value) ?? value)) }
    })()
  })
  return { log: await world.connect({ identity: world.identity, dial, bundleCacheBytesMax }), replica }
}

async function collect<T, U>(entries: AsyncIterable<T>, pick: (entry: T) => U): Promise<U[]> {
  const all = []
  for await (const entry of entries) all.push(pick(entry))
  return all
}

const valuesOf = (entries: AsyncIterable<{ readonly value?: unknown }>) => collect(entries, ({ value }) => value)
const formsOf = ({ values }: Replica): string[] => [
  ...new Set(values.map(({ leaf }) => (leaf.excerpt ? 'excerpt' : leaf.signed.length > 0 ? 'whole' : 'known'))),
]

/** The first read fills the cache, and the second fetches the roots. @returns how the leaves of the third came. */
async function formsWhenWarm(replica: Replica, read: () => Promise<unknown>, expected: unknown): Promise<string[]> {
  for (let i = 0; i < 3; i++) {
    replica.values = []
    expect(await read()).toEqual(expected)
  }
  return formsOf(replica)
}

const newest = names.map((name) => `${name} 2`)

describe.each<[string, (log: Cipherlog) => Promise<unknown>, unknown]>([
  ['gets', (log) => Promise.all(names.map(async (name) => (await log.kv('sorted').get(name))?.value)), newest],
  ['lists', (log) => valuesOf(log.kv('sorted').list()), newest],
  ['confirmed lists', (log) => valuesOf(log.kv('sorted').list({ confirmed: true })), newest],
  ['histories', (log) => valuesOf(log.kv('sorted').history('name 077')), ['name 077 2', 'name 077 1']],
])('%s', (_what, read, expected) => {
  test.each([
    ['excerpt', 8000],
    ['known', 1_000_000],
    ['whole', 0],
  ])('receive leaves in the form "%s" with a cache of %i bytes', async (form, bytes) => {
    const { log, replica } = await connect(bytes)
    expect(await formsWhenWarm(replica, () => read(log), expected)).toEqual([form])
  })

  test('work with a replica that sends the hashes of an excerpt unasked', async () => {
    const { log, replica } = await connect()
    replica.onQuery = (query) => ({ ...query, bareHeads: false })
    expect(await formsWhenWarm(replica, () => read(log), expected)).toEqual(['excerpt'])
  })

  test('work with a replica that ignores the request for excerpts, and use them after its upgrade', async () => {
    const { log, replica } = await connect()
    replica.onQuery = (query) => ({ ...query, excerpts: false })
    expect(await formsWhenWarm(replica, () => read(log), expected)).toEqual(['whole'])
    replica.onQuery = (query) => query
    expect(await formsWhenWarm(replica, () => read(log), expected)).toEqual(['excerpt'])
  })
})

test('a lookup in an index receives no large bundle again', async () => {
  const done = await Promise.all(names.map((name) => world.log.kv('cars').put(name, { colour: 'red' })))
  await published(done.at(-1)!.leaf)
  await new Operator(world.log, { signers: [world.cluster.operator] }).createIndex('cars', 'colour', {
    fields: ['colour'],
  })
  await write('busy', ['last'], 0)
  const { log, replica } = await connect(16_000)
  const find = async () => (await collect(log.kv('cars').find('colour', 'red'), ({ name }) => name)).toSorted()
  await find()
  expect(await formsWhenWarm(replica, find, names)).toContain('excerpt')
  expect(replica.values.filter(({ leaf }) => leaf.signed.length > 2000)).toEqual([])
})

test('a root still proves the other values of its bundle after an erasure', async () => {
  await write('people', names, 1)
  const { log, replica } = await connect()
  const list = async () => (await collect(log.kv('people').list(), ({ name }) => name)).toSorted()
  await formsWhenWarm(replica, list, names)
  await (await world.log.kv('people').erase(names[0]!)).receipt()
  expect(await list()).toEqual(names.slice(1))
  expect(formsOf(replica)).toEqual(['excerpt'])
  expect(await log.kv('people').get(names[0]!)).toBeUndefined()
})

test('a read ends although its value moves to a new bundle before each request', async () => {
  const { log, replica } = await connect()
  await log.kv('sorted').get(names[0]!)
  let version = 0
  replica.onQuery = (query) => write('busy', names.slice(0, 5), ++version).then(() => query)
  expect((await log.kv('busy').get(names[0]!))?.value).toBe('name 000 4')
})

test('a replica cannot find out that a client has a root from another namespace', async () => {
  const { log, replica } = await connect()
  await formsWhenWarm(replica, () => valuesOf(log.kv('sorted').list()), newest)
  await write('busy', ['probe'], 0)
  const probes = structuredClone(replica.values.slice(0, 1))
  replica.onValue = (value) => probes.pop() ?? value
  expect((await log.kv('busy').get('probe'))?.value).toBe('probe 0')
})

describe('a client refuses a replica that sends', () => {
  const withExcerpt = (value: ProvenCommand, change: (excerpt: Uint8Array) => Uint8Array): ProvenCommand => ({
    ...value,
    leaf: { ...value.leaf, excerpt: change(value.leaf.excerpt!) },
  })
  const flipped = (at: number) => (bytes: Uint8Array) => bytes.with(at, bytes.at(at)! ^ 1)

  test.each<[string, string, (value: ProvenCommand, older: ProvenCommand) => ProvenCommand]>([
    ['an altered head', 'ERR_VERIFY_LEAF', (value) => withExcerpt(value, flipped(60))],
    ['an altered last byte', 'ERR_VERIFY_LEAF', (value) => withExcerpt(value, flipped(-1))],
    ['another count with the same root', 'ERR_VERIFY_LEAF', (value) => withExcerpt(value, flipped(0))],
    [
      'an older value under the newer leaf',
      'ERR_VERIFY_LEAF',
      (value, older) => ({ ...older, leaf: { ...older.leaf, leaf: value.leaf.leaf } }),
    ],
    ['a truncated excerpt', 'ERR_DECODE_VALUE', (value) => withExcerpt(value, (bytes) => bytes.subarray(0, -1))],
    ['a command that the excerpt lacks', 'ERR_VERIFY_VALUE', (value) => ({ ...value, command: value.command + 1 })],
    ['another ciphertext', 'ERR_DECODE_BODY', (value, { ciphertext }) => ({ ...value, ciphertext })],
    [
      'only excerpts of an unknown leaf',
      'ERR_DECODE_VALUE',
      (_value, older) => ({ ...older, leaf: { ...older.leaf, leaf: 9999 } }),
    ],
  ])('%s', async (_what, code, lie) => {
    const { log, replica } = await connect()
    await formsWhenWarm(replica, () => valuesOf(log.kv('sorted').history('name 007')), ['name 007 2', 'name 007 1'])
    const older = replica.values.at(-1)!
    replica.onValue = (value) => lie(value, older)
    expect(await log.kv('sorted').get('name 007').catch(errorCode)).toBe(code)
  })
})

describe('a list with an end', () => {
  test.each([
    [{ from: 'name 010', to: 'name 014' }, 10, 14],
    [{ from: 'name 010', to: 'name 014', confirmed: true }, 10, 14],
    [{ prefix: 'name 02', to: 'name 021 and more' }, 20, 22],
    [{ from: 'name 050', to: 'name 040' }, 0, 0],
    [{ to: '' }, 0, 0],
    [{ from: 'name 118', to: 'z'.repeat(513) }, 118, 120],
  ])('receives only its own values (%#)', async (range, first, end) => {
    const { log, replica } = await connect(0)
    expect(await valuesOf(log.kv('sorted').list(range))).toEqual(newest.slice(first, end))
    expect(replica.values).toHaveLength(end - first)
  })

  test('ends there although the replica ignores the end', async () => {
    const { log, replica } = await connect()
    replica.onQuery = (query) => ({ ...query, end: undefined })
    expect(await valuesOf(log.kv('sorted').list({ to: 'name 002' }))).toEqual(newest.slice(0, 2))
    expect(replica.values).toHaveLength(names.length)
  })

  test('sends no request in a namespace with blinded names', async () => {
    const { log, replica } = await connect()
    replica.onQuery = () => expect.unreachable()
    await expect(log.kv('orders').page({ to: 'a secret' })).rejects.toThrow(RangeError)
  })
})
