/** Pages of appends reuse the bundles of earlier pages, and still return what a reader without any shortcut gets. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { open, readdir } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import type { WatchedLeaf } from '@cipherlog/api'
import type { Cipherlog, ConnectOptions, Identity, WatchEntry } from '@cipherlog/client'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { RangeQuery } from '../../../packages/client/src/transport/connection.ts'
import { seededRandom } from '../../../packages/storage/src/random.fixture.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, everything, type World } from '../../support/world.ts'

const [tenantCount, eventsEach] = [200, 52]
let world: World
let identity: Identity
let writer: Cipherlog

const tenant = (log: Cipherlog, n: number, namespace = 'audit') => log.log<number>(namespace, { partition: `t${n}` })
const valuesOf = ({ entries }: { readonly entries: readonly WatchEntry<number>[] }) => entries.map(({ value }) => value)
const newest = (n: number, limit: number) =>
  Array.from({ length: limit }, (_, k) => (eventsEach - 1 - k) * tenantCount + n)

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  for (const name of ['mixed', 'erasing', 'expiring']) {
    await world.operator.createNamespace({
      name,
      machine: 'log',
      suite: suites.hpkeXwing,
      keyset: world.keysets.values,
    })
  }
  identity = await world.operator.addClient({ grants: [everything] })
  writer = await world.connect({ identity })
  for (let round = 0; round < eventsEach; round++) {
    const events = Array.from({ length: tenantCount }, (_, n) => tenant(writer, n).append(round * tenantCount + n))
    await Promise.all(events)
  }
}, 120_000)
afterAll(() => world?.close())

interface Replica {
  /** Changes each request for a range. */
  readonly asked?: (query: RangeQuery) => RangeQuery
  readonly sent?: (leaf: WatchedLeaf) => WatchedLeaf
}

/** A reader, with the requests that it has made and the number of bundles that it has received. */
async function readerOf(replica: Replica = {}, options: Partial<ConnectOptions> = {}) {
  const seen = { queries: new Array<RangeQuery>(), bundles: 0 }
  const dial = interceptedDial(({ method, args: [first, ...rest] }, send) => {
    if (method !== 'readLeaves') return send()
    const query = first as RangeQuery
    seen.queries.push(query)
    return (async function* () {
      for await (const leaf of send([replica.asked?.(query) ?? query, ...rest]) as AsyncIterable<WatchedLeaf>) {
        if (leaf.signed.length > 0) seen.bundles++
        yield replica.sent?.(leaf) ?? leaf
      }
    })()
  })
  return { log: await world.connect({ identity, dial, readMsMax: 10_000, ...options }), seen }
}

test.each([true, false])(
  "a tenant's 50 events take at most 100 kB on a warm client (backwards: %s)",
  async (backwards) => {
    const sockets = new Set<Socket>()
    const note = (message: unknown): void => void sockets.add((message as { socket: Socket }).socket)
    subscribe('net.client.socket', note)
    onTestFinished(() => void unsubscribe('net.client.socket', note))
    const log = await world.connect({ identity })
    const received = () => [...sockets].reduce((sum, { bytesRead }) => sum + bytesRead, 0)
    await tenant(log, 1).read({ backwards, limit: eventsEach })
    const cold = received()
    const page = await tenant(log, 2).read({ backwards, limit: 50 })
    expect(valuesOf(page)).toEqual(backwards ? newest(2, 50) : newest(2, eventsEach).reverse().slice(0, 50))
    expect(cold).toBeGreaterThan(1_000_000)
    expect(received() - cold).toBeLessThanOrEqual(100_000)
    expect(await page.entries[7]!.receipt()).toMatchObject({ position: page.entries[7]!.position })
  },
)

test.each([1, 2, 3])(
  'random pages equal those of a reader that keeps nothing and gets all bodies (seed %i)',
  async (seed) => {
    const random = seededRandom(seed)
    const below = (count: number): number => Math.floor(random() * count)
    const quick = await readerOf({}, { bundleCacheBytesMax: [2 ** 25, 2 ** 17, 2 ** 16][seed - 1] })
    const plain = await readerOf({ asked: (query) => ({ ...query, bodies: undefined }) }, { bundleCacheBytesMax: 0 })
    const comparable = (entry: WatchEntry<number>) => ({ ...entry, receipt: undefined })
    for (let step = 0; step < 12; step++) {
      const appends = Array.from({ length: 1 + below(40) }, () =>
        writer
          .log('mixed', { partition: `t${below(8)}` })
          .append('x'.repeat(below(600)), { tags: { kind: `${below(2)}` } }),
      )
      await Promise.all(appends)
      const [n, options] = [
        below(8),
        { backwards: below(3) > 0, limit: 1 + below(30), ...(below(2) > 0 && { tags: { kind: '0' } }) },
      ]
      const [own, expected] = await Promise.all([quick, plain].map(({ log }) => tenant(log, n, 'mixed').read(options)))
      expect(own!.entries.map(comparable)).toEqual(expected!.entries.map(comparable))
      expect(own!.cursor).toBe(expected!.cursor)
    }
    expect(quick.seen.queries.some(({ knownLeaves }) => knownLeaves!.length > 0)).toBe(true)
    expect(plain.seen.queries.flatMap(({ knownLeaves }) => knownLeaves)).toEqual([])
  },
)

test('a request names only leaves of its namespace, in ascending order, and only as many as the option holds', async () => {
  const { log, seen } = await readerOf({}, { bundleCacheBytesMax: 2 ** 21 })
  for (const n of [1, 2]) await tenant(log, n).read({ backwards: true, limit: 20 })
  const named = seen.queries.at(-1)!.knownLeaves!
  expect(named).toEqual(named.toSorted((a, b) => a - b))
  expect(named.length).toBeGreaterThan(1)
  expect(named.length).toBeLessThan(15)
  await tenant(log, 1, 'mixed').read({ backwards: true, limit: 1 })
  expect(seen.queries.at(-1)!.knownLeaves).toEqual([])
})

test('a node refuses a request that names too many leaves', async () => {
  const knownLeaves = Array.from({ length: 16_385 }, (_, leaf) => leaf)
  const { log } = await readerOf({ asked: (query) => ({ ...query, knownLeaves }) })
  await expect(tenant(log, 1).read({ backwards: true })).rejects.toThrow('known_leaves')
})

test('a replica that ignores the named leaves, as older nodes do, serves the same page', async () => {
  const { log, seen } = await readerOf({ asked: (query) => ({ ...query, knownLeaves: [] }) })
  for (const n of [3, 4])
    expect(valuesOf(await tenant(log, n).read({ backwards: true, limit: 5 }))).toEqual(newest(n, 5))
  expect(seen.bundles).toBeGreaterThanOrEqual(10)
})

test.each([true, false])(
  'a bundle that was left out unasked is a fault, and not a gap (backwards: %s)',
  async (backwards) => {
    const { log } = await readerOf({ sent: (leaf) => ({ ...leaf, signed: new Uint8Array(0) }) })
    await expect(tenant(log, 5).read({ backwards, limit: 3 })).rejects.toMatchObject({ code: 'ERR_VERIFY_LEAF' })
  },
)

test('bundles that a replica has sent under wrong numbers do not spoil the pages of an honest one', async () => {
  const numbers = (await tenant(writer, 6).read({ backwards: true, limit: eventsEach })).entries.map(({ leaf }) => leaf)
  let isLying = true
  const { log, seen } = await readerOf({
    sent: (leaf) => (isLying ? { ...leaf, leaf: numbers[numbers.indexOf(leaf.leaf) + 1]! } : leaf),
  })
  await tenant(log, 6).read({ backwards: true, limit: 6 })
  isLying = false
  expect(valuesOf(await tenant(log, 6).read({ backwards: true, limit: 6 }))).toEqual(newest(6, 6))
  expect(seen.queries.at(-1)!.knownLeaves!.length).toBeGreaterThanOrEqual(6)
})

test('a caller that changes the bytes of an entry does not change later pages', async () => {
  const { log } = await readerOf()
  for (const _ of [1, 2]) {
    const page = await tenant(log, 7).read({ backwards: true, limit: 4 })
    expect(valuesOf(page)).toEqual(newest(7, 4))
    for (const { key, client } of page.entries) for (const bytes of [key!, client]) bytes.fill(0)
  }
})

/** One bundle with an event of each of 16 tenants, and a reader that has read the event of tenant 1. */
async function readOnce(namespace: string) {
  await writer.transaction(async (tx) => {
    for (let n = 0; n < 16; n++) tx.append(tenant(writer, n, namespace), n, { subject: `${namespace}-${n}` })
  })
  const bodies: Uint8Array[] = []
  const { log, seen } = await readerOf({ sent: (leaf) => (bodies.push(leaf.body), leaf) })
  const read = async (n: number) => (await tenant(log, n, namespace).read({ backwards: true })).entries
  expect(await read(1)).toMatchObject([{ value: 1 }])
  return { read, seen, bodies }
}

test('an erased event is neither sent nor taken from a kept bundle', async () => {
  const { read, seen, bodies } = await readOnce('erasing')
  await writer.eraseSubject('erasing-1')
  expect(await read(1)).toMatchObject([{ value: undefined, problem: 'ERR_ERASED' }])
  expect(bodies.at(-1)).toHaveLength(0)
  expect(await read(2)).toMatchObject([{ value: 2 }])
  expect(seen.bundles).toBe(1)
})

test('an event that retention has dropped is neither sent nor taken from a kept bundle', async () => {
  const { read, seen, bodies } = await readOnce('expiring')
  await world.operator.submit({ type: 'setRetention', namespace: 'expiring', retention: { keepMs: 1 } })
  await (await writer.kv('orders').put('later', 1)).receipt({ published: true })
  // A sweep reaches only full packs before a snapshot, so the test writes the zeros that it would write.
  const ciphertext = Buffer.from(bodies.at(-1)!)
  const { trailDirectory } = world.cluster.replicas[0]!
  for (const entry of await readdir(trailDirectory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !entry.parentPath.includes('bod')) continue
    await using file = await open(join(entry.parentPath, entry.name), 'r+')
    const at = (await file.readFile()).indexOf(ciphertext)
    if (at >= 0) await file.write(Buffer.alloc(ciphertext.length), 0, ciphertext.length, at)
  }
  expect(await read(1)).toMatchObject([{ value: undefined, problem: 'ERR_ERASED' }])
  expect(bodies.at(-1)).toHaveLength(0)
  expect(seen.bundles).toBe(1)
})
