import type { Proposal, SignedReader, StoredLeaf, WatchedLeaf } from '@cipherlog/api'
import { encode, errorCode } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import { readCalls, readRequest, splitBodies, type CommandBundle } from '@cipherlog/format'
import { bundleOfLeaf } from '@cipherlog/storage'
import { clock, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { appliedOf, idOf, nodeKeysOf, opaque, seedOf, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import type { MemoryReplicator } from '../consensus/memory-replicator.fixture.ts'
import type { ReadAsked } from './read-permission.ts'
import { createReplicaDisk, startAlone, type ReplicaBench } from '../replica.fixture.ts'

useScheduler()

const key = opaque('key s', 33)
const value = { namespace: 'secrets', key, linearizable: false }
const valueAsked: ReadAsked = { call: readCalls.value, ...value }

let cluster: TestCluster
let bench: ReplicaBench<MemoryReplicator>
let writer: Writer
/** Leaf with a command of `orders`, one of `secrets` and one of `orders`. */
let mixed: number
let now: number
const propose = (proposal: Omit<Proposal, 'receipt'>) => bench.replica.propose({ ...proposal, receipt: false })

beforeEach(async () => {
  cluster = await TestCluster.build(['r1'])
  now = clock.now()
  bench = await startAlone(cluster, { entries: [], term: 0 }, createReplicaDisk())
  for (const event of cluster.setup) await propose(event)
  writer = new Writer(cluster)
  await propose(writer.open())
  await propose(writer.bundle(writer.envelope()))
  await propose(cluster.event(cluster.privateNamespace()))
  await propose(cluster.event(cluster.addClient('rita', [{ namespaces: 'secrets', operations: ['read'] }])))
  const bundle = writer.bundle(writer.put('a'), writer.put('s', 's', 'secrets'), writer.put('b'))
  mixed = appliedOf(await propose(bundle)).leaf
})
afterEach(() => bench.stop())

/** Signs as the client's SDK does. `changes` are the alterations of a thief or a faulty client. */
function signedBy(
  name: string,
  asked: ReadAsked,
  changes: Partial<SignedReader> = {},
  log: Uint8Array = cluster.id,
): SignedReader {
  const { time = now } = changes
  const replica = 'replica' in changes ? changes.replica : publicKeyOf(nodeKeysOf('r1').tls)
  const client = idOf(name)
  const bytes = encode(readRequest, {
    version: 1,
    cluster: log,
    client,
    time,
    ...(replica === undefined ? {} : { replica }),
    ...asked,
  })
  return { client, time, replica, signature: signLabelled(seedOf(name), labels.readRequest, bytes), ...changes }
}

const refusalOf = (reading: Promise<unknown>) =>
  reading.then(
    () => 'answered',
    (error: unknown) => (error as { details?: { reason?: string } }).details?.reason ?? errorCode(error),
  )
const shownIn = ({ signed, body, record }: StoredLeaf | WatchedLeaf) => {
  const { heads } = bundleOfLeaf({ entry: record, signed }) as CommandBundle
  return splitBodies(heads, body, ['ciphertext', 'proof']).map(({ ciphertext }) => ciphertext!.some((byte) => byte > 0))
}

describe('a value of a namespace that is not public', () => {
  test('is readable only by clients with the read grant, and not even by its writer without that grant', async () => {
    const read = await bench.replica.value({ ...value, reader: signedBy('rita', valueAsked) })
    expect(read.value).toMatchObject({ leaf: mixed, command: 1 })
    expect(await refusalOf(bench.replica.value(value))).toBe('unsigned')
    expect(await refusalOf(bench.replica.value({ ...value, reader: signedBy('alice', valueAsked) }))).toBe('grant')
  })

  test.each<[what: string, reader: () => SignedReader, reason: string]>([
    ['another key', () => signedBy('rita', { ...valueAsked, key: opaque('key a', 33) }), 'signature'],
    ['another namespace', () => signedBy('rita', { ...valueAsked, namespace: 'orders' }), 'signature'],
    ['an answer without a quorum', () => signedBy('rita', { ...valueAsked, linearizable: true }), 'signature'],
    ['another log', () => signedBy('rita', valueAsked, {}, opaque('another log', 32)), 'signature'],
    ['another call', () => signedBy('rita', { ...valueAsked, call: readCalls.cell }), 'signature'],
    ['another replica', () => signedBy('rita', valueAsked, { replica: publicKeyOf(nodeKeysOf('r2').tls) }), 'replica'],
    ['no replica in particular', () => signedBy('rita', valueAsked, { replica: undefined }), 'answered'],
    ['a replica, and hides it', () => ({ ...signedBy('rita', valueAsked), replica: undefined }), 'signature'],
    ['now, by a clock that is 50 s slow', () => signedBy('rita', valueAsked, { time: now - 50_000 }), 'answered'],
    ['now, by a clock that is 50 s fast', () => signedBy('rita', valueAsked, { time: now + 50_000 }), 'answered'],
    ['an hour ago', () => signedBy('rita', valueAsked, { time: now - 3_600_000 }), 'time'],
    [
      'an hour ago, and says now',
      () => ({ ...signedBy('rita', valueAsked, { time: now - 3_600_000 }), time: now }),
      'signature',
    ],
    ['tomorrow', () => signedBy('rita', valueAsked, { time: now + 86_400_000 }), 'time'],
    ['somebody else', () => ({ ...signedBy('alice', valueAsked), client: idOf('rita') }), 'signature'],
    ['a client that is none', () => signedBy('mallory', valueAsked), 'client'],
  ])('is refused to a request signed for %s', async (_what, reader, reason) => {
    expect(await refusalOf(bench.replica.value({ ...value, reader: reader() }))).toBe(reason)
  })

  test('is no longer served once the reader is revoked or loses the grant', async () => {
    await propose(
      cluster.event({ type: 'setGrants', client: idOf('alice'), grants: [{ namespaces: '*', operations: ['read'] }] }),
    )
    expect(await refusalOf(bench.replica.value({ ...value, reader: signedBy('alice', valueAsked) }))).toBe('answered')
    await propose(cluster.event({ type: 'setGrants', client: idOf('alice'), grants: [] }))
    await propose(cluster.event({ type: 'revokeClient', client: idOf('rita'), reason: 'left' }))
    for (const name of ['alice', 'rita']) {
      expect(await refusalOf(bench.replica.value({ ...value, reader: signedBy(name, valueAsked) }))).toBe('grant')
    }
  })
})

describe('a bundle with commands of several namespaces', () => {
  const asked: () => ReadAsked = () => ({ call: readCalls.leaf, leaf: mixed })
  const watched = async (query: object, reader?: SignedReader): Promise<WatchedLeaf> => {
    const abort = new AbortController()
    const whole = { fromLeaf: mixed, namespace: undefined, reader, ...query }
    for await (const leaf of bench.replica.watch(whole, abort.signal)) return leaf
    throw new Error('nothing came')
  }

  test('hides only the commands that the caller may not read', async () => {
    const stranger = await bench.replica.leaf(mixed)
    expect([shownIn(stranger), stranger.withheld]).toEqual([[true, false, true], [1]])
    const reader = await bench.replica.leaf(mixed, undefined, signedBy('rita', asked()))
    expect([shownIn(reader), reader.withheld]).toEqual([[true, true, true], []])
  })

  test('withholds a body that a stranger names, and lists no omitted body as withheld', async () => {
    const read = (commands: number[]) => bench.replica.leaf(mixed, undefined, undefined, { commands })
    expect(await read([1])).toMatchObject({ body: new Uint8Array(0), withheld: [1], omitted: [0, 2] })
    const [last, two] = [await read([2]), await read([1, 2])]
    expect(last).toMatchObject({ withheld: [], omitted: [0, 1] })
    expect(two).toMatchObject({ withheld: [1], omitted: [0] })
    expect(two.body.slice(-last.body.length)).toEqual(last.body)
    expect(new Set(two.body.slice(0, -last.body.length))).toEqual(new Set([0]))
  })

  test('is filtered per command in a watch, and for older clients as far as they support it', async () => {
    expect(shownIn(await watched({ singleBodies: true }))).toEqual([true, false, true])
    const whole = signedBy('rita', { call: readCalls.watch, leaf: mixed })
    expect(shownIn(await watched({ singleBodies: true }, whole))).toEqual([true, true, true])
    // An older client asks every replica again for a leaf whose bodies are not all right.
    expect((await watched({})).body).toHaveLength(0)
    expect(shownIn(await watched({ namespace: 'orders' }))).toEqual([true, false, true])
    expect((await watched({ namespace: 'secrets' })).body).toHaveLength(0)
  })

  test('shows only the requested namespace and public commands', async () => {
    const asked = { call: readCalls.watch, leaf: mixed, namespace: 'orders' }
    const leaf = await watched({ singleBodies: true, namespace: 'orders' }, signedBy('rita', asked))
    expect([shownIn(leaf), leaf.withheld]).toEqual([[true, false, true], [1]])
  })

  test('is hidden from a running watch once the reader is revoked', async () => {
    const abort = new AbortController()
    const query = { fromLeaf: mixed, namespace: 'secrets', singleBodies: true }
    const reader = signedBy('rita', { call: readCalls.watch, leaf: mixed, namespace: 'secrets' })
    const leaves = bench.replica.watch({ ...query, reader }, abort.signal)
    expect((await leaves.next()).value).toMatchObject({ leaf: mixed, withheld: [] })
    await propose(cluster.event({ type: 'revokeClient', client: idOf('rita'), reason: 'left' }))
    await propose(writer.bundle(writer.put('t', 't', 'secrets')))
    expect((await leaves.next()).value).toMatchObject({ withheld: [0], body: new Uint8Array(0) })
    abort.abort()
  })
})

test('public data is served without a quorum, signed or not, whatever the clock of the reader shows', async () => {
  bench.replicator.readBarrier = () => Promise.reject(new Error('no quorum'))
  const open = { namespace: 'orders', key: opaque('key a', 33), linearizable: false }
  const reader = signedBy('rita', { call: readCalls.value, ...open }, { time: now - 3_600_000 })
  expect((await bench.replica.value({ ...open, reader })).value).toMatchObject({ leaf: mixed, command: 0 })
  const envelope = writer.envelopeId
  const { wraps } = await bench.replica.envelope(envelope, signedBy('rita', { call: readCalls.envelope, envelope }))
  expect(wraps.length).toBeGreaterThan(0)
  await expect(bench.replica.value({ ...value, reader: signedBy('rita', valueAsked) })).rejects.toThrow('no quorum')
})

test('key envelopes of a keyset without a public namespace are served only to readers of one of its namespaces', async () => {
  const shared = writer.envelopeId
  for (const event of cluster.keyset('apart')) await propose(cluster.event(event))
  await propose(cluster.event(cluster.privateNamespace('vault', 'apart')))
  await propose(cluster.event(cluster.addClient('vera', [{ namespaces: 'vault', operations: ['read'] }])))
  expect(appliedOf(await propose(writer.bundle(writer.envelope('apart', 'vault')))).verdicts).toEqual([0])
  const envelope = writer.envelopeId
  const asked: ReadAsked = { call: readCalls.envelope, envelope }
  expect((await bench.replica.envelope(envelope, signedBy('vera', asked))).wraps.length).toBeGreaterThan(0)
  expect(await refusalOf(bench.replica.envelope(envelope, signedBy('rita', asked)))).toBe('grant')
  expect(await refusalOf(bench.replica.envelope(envelope))).toBe('unsigned')
  expect(await refusalOf(bench.replica.envelope(shared))).toBe('answered')
})
