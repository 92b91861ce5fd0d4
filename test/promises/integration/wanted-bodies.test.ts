/** Readers download only the bodies that they use, and never take a body that was left out for an erased one. */
import type { StoredLeaf, WatchedLeaf } from '@cipherlog/api'
import type { Cipherlog, Dial, Identity } from '@cipherlog/client'
import { readPolicies, suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { nodeDial } from '../../../packages/client/src/node/node-connection.ts'
import { createWorld, everything, type World } from '../../support/world.ts'

const largeBytes = 50_000
let world: World
let identity: Identity
/** All are in one bundle, between large values. */
let positions: { readonly note: string; readonly erased: string }

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  const { operator, keysets } = world
  const granted = { suite: suites.hpkeXwing, keyset: keysets.values, readPolicy: readPolicies.granted }
  await operator.createNamespace({ name: 'notes', machine: 'kv', ...granted })
  identity = await operator.addClient({ grants: [everything, { namespaces: 'notes', operations: ['read'] }] })
  const log = await world.connect({ identity })
  const [large, tenant] = [new Uint8Array(largeBytes), log.log('audit', { partition: 'north' })]
  await log.transaction(async (tx) => {
    tx.put(log.kv('orders'), 'scan', large)
    tx.put(log.kv('notes'), 'erased', 'gone')
    tx.put(log.kv('notes'), 'note', 'kept')
    tx.append(log.log('audit', { partition: 'south' }), large, { tags: { kind: 'login' } })
    tx.append(tenant, 'ada', { tags: { kind: 'login' } })
    tx.append(tenant, large, { tags: { kind: 'upload' } })
  })
  const [erased, note] = (await log.read({ namespace: 'notes' })).entries
  positions = { erased: erased!.position, note: note!.position }
  await (await log.kv('notes').erase('erased')).receipt()
})
afterAll(() => world?.close())

/** A reader whose replica obeys the filter, ignores it as earlier releases do, or leaves out every body. */
async function readerOf(replica: 'obeys' | 'ignores' | 'omits all') {
  const received = { bytes: 0 }
  const changed = <Filter>(bodies: Filter) => ({ obeys: bodies, ignores: undefined, 'omits all': {} })[replica]
  const count = <Leaf extends StoredLeaf | WatchedLeaf>(leaf: Leaf): Leaf => {
    received.bytes += leaf.body.length
    return leaf
  }
  const dial: Dial = (...address) => {
    const connection = nodeDial({ kind: 'pinned' })(...address)
    const leaf = connection.leaf.bind(connection)
    connection.leaf = async (index, generation, bodies) => count(await leaf(index, generation, changed(bodies)))
    for (const name of ['watch', 'readLeaves'] as const) {
      const open = connection[name]!.bind(connection) as typeof connection.watch
      connection[name] = async function* (...[query, ...rest]: Parameters<typeof open>) {
        for await (const each of open({ ...query, bodies: changed(query.bodies) }, ...rest)) yield count(each)
      }
    }
    return connection
  }
  return { log: await world.connect({ identity, dial }), received }
}

const logins = { tags: { kind: 'login' } }
const north = (log: Cipherlog) => log.log('audit', { partition: 'north' })
async function first<Entry>(entries: AsyncIterable<Entry>): Promise<Entry | undefined> {
  for await (const entry of entries) return entry
  return undefined
}

test.each<[string, (log: Cipherlog) => Promise<unknown>, object]>([
  ["a tenant's page", (log) => north(log).read(logins), { entries: [{ value: 'ada' }] }],
  ['a page backwards', (log) => north(log).read({ ...logins, backwards: true }), { entries: [{ value: 'ada' }] }],
  ["a tenant's watch", (log) => first(north(log).watch(logins)), { value: 'ada' }],
  [
    'a signed read of a namespace with an erased value',
    (log) => log.read({ namespace: 'notes' }),
    { entries: [{ problem: 'ERR_ERASED' }, { value: 'kept' }, { op: 'erase' }] },
  ],
  ['a receipt', async (log) => (await log.kv('notes').get('note'))!.receipt(), { verdict: 0 }],
  ['a disclosure', async (log) => [await log.disclose(positions.note)], [expect.any(Uint8Array)]],
  [
    'the disclosure of an erased value',
    (log) => log.disclose(positions.erased).catch((error: unknown) => error),
    { code: 'ERR_ERASED' },
  ],
])('%s receives no other body, and has the same result if the replica sends all', async (_, read, expected) => {
  for (const replica of ['obeys', 'ignores'] as const) {
    const { log, received } = await readerOf(replica)
    expect(await read(log)).toMatchObject(expected)
    expect(received.bytes > largeBytes, replica).toBe(replica === 'ignores')
  }
})

test('a wanted body that the replica leaves out is a fault, and not an erasure', async () => {
  const { log } = await readerOf('omits all')
  expect((await north(log).read(logins)).entries).toMatchObject([{ problem: 'ERR_DECODE_BODY' }])
  await expect(log.disclose(positions.note)).rejects.toMatchObject({ code: 'ERR_DECODE_BODY' })
})

test('a reader of all leaves gets each of them, with only the bodies of its namespaces', async () => {
  const { log } = await readerOf('obeys')
  const query = { fromLeaf: 0, lastLeaf: 1e9, namespace: undefined, bodies: { namespaces: ['notes', 'orders'] } }
  const leaves: WatchedLeaf[] = []
  for await (const leaf of log.replicas.connection().readLeaves(query, new AbortController().signal)) leaves.push(leaf)
  expect(leaves.map(({ leaf }) => leaf)).toEqual([...leaves.keys()])
  const [mixed, ...others] = leaves.filter(({ body }) => body.length > largeBytes)
  expect([mixed!.withheld!.length, mixed!.omitted!.length, others]).toEqual([1, 3, []])
  expect(mixed!.body.length).toBeLessThan(2 * largeBytes)
})
