import type { ConfirmedRange, ProvenCommand, ProvenLeaf, SignedReader } from '@cipherlog/api'
import { compareBytes, decode, encode, toHex } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import {
  confirmation,
  confirmationRequest,
  readCalls,
  readRequest,
  signedConfirmation,
  type CommandBundle,
} from '@cipherlog/format'
import { leafHash, parseCheckpoint, parseNote, verifyInclusion } from '@cipherlog/merkle/verify'
import { bundleOfLeaf } from '@cipherlog/storage'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { appliedOf, idOf, nodeKeysOf, opaque, seedOf, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import type { MemoryReplicator } from '../consensus/memory-replicator.fixture.ts'
import { createReplicaDisk, rarely, startAlone, type ReplicaBench } from '../replica.fixture.ts'
import type { ReadAsked } from './read-permission.ts'

useScheduler()

const keyOf = (name: string): Uint8Array => opaque(`key ${name}`, 33)
const sealedOf = (value: string): Uint8Array => opaque(`value ${value}`, 80)
const wide = { linearizable: true, bytesMax: 1_000_000 }
const nothing = new Uint8Array(0)

let cluster: TestCluster
let bench: ReplicaBench<MemoryReplicator>
let writer: Writer

const write = async (...commands: ReturnType<Writer['put']>[]): Promise<number> =>
  appliedOf(await bench.replica.propose({ ...writer.bundle(...commands), receipt: true })).leaf
const values = (...names: string[]) => bench.replica.values({ ...wide, namespace: 'orders', keys: names.map(keyOf) })
const page = (query: object) =>
  bench.replica.list({ ...wide, namespace: 'orders', prefix: nothing, after: nothing, max: 100, ...query })

beforeEach(async () => {
  cluster = await TestCluster.build(['r1'])
  bench = await startAlone(cluster, { entries: [], term: 0 }, createReplicaDisk(), rarely)
  writer = new Writer(cluster)
  for (const event of [...cluster.setup, writer.open(), writer.bundle(writer.envelope())]) {
    await bench.replica.propose({ ...event, receipt: false })
  }
})
afterEach(() => bench.stop())

/** The stored key that the writer signed. */
function signedKey({ leaf, command }: ProvenCommand): Uint8Array {
  return (bundleOfLeaf({ entry: leaf.record, signed: leaf.signed }) as CommandBundle).heads[command]!.key!
}

function verify({ leaf, record, proof }: ProvenLeaf): void {
  const { size, rootHash } = parseCheckpoint(parseNote(proof!.checkpoint).text)
  verifyInclusion({ leafIndex: leaf, treeSize: size, rootHash, leafHash: leafHash(record), proof: proof!.hashes })
}

describe('values()', () => {
  test('returns the newest value of each key in request order, and sends each leaf once with its proof', async () => {
    const first = await write(writer.put('a'), writer.put('b'), writer.put('c'))
    const second = await write(writer.put('b', 'b again'))
    await until(() => bench.replica.status().publishedSize > second, 'both are published')
    const found = (await values('b', 'none', 'a', 'c', 'a')).values
    expect(found.map((each) => each && [each.leaf.leaf, each.command, toHex(each.ciphertext)])).toEqual([
      [second, 0, toHex(sealedOf('b again'))],
      undefined,
      [first, 0, toHex(sealedOf('a'))],
      [first, 2, toHex(sealedOf('c'))],
      [first, 0, toHex(sealedOf('a'))],
    ])
    expect(found[2]!.leaf).toBe(found[3]!.leaf)
    for (const each of found) if (each !== undefined) verify(each.leaf)
  })

  test('truncates an answer before it grows too large, but always includes at least one key', async () => {
    for (const name of ['a', 'b', 'c']) await write(writer.put(name))
    const keys = ['a', 'b', 'none', 'c'].map(keyOf)
    const answered = async (bytesMax: number) =>
      (await bench.replica.values({ ...wide, namespace: 'orders', keys, bytesMax })).values.length
    const { record, signed } = (await values('a')).values[0]!.leaf
    const bytes = record.length + signed.length + 80
    expect(await Promise.all([1, bytes, 2 * bytes + 20, 10 * bytes].map(answered))).toEqual([1, 1, 3, 4])
  })

  test('omits the signed bytes of leaves that the client already has', async () => {
    const [known, other] = [await write(writer.put('a'), writer.put('b')), await write(writer.put('c'))]
    const keys = ['a', 'b', 'c'].map(keyOf)
    const { values } = await bench.replica.values({ ...wide, namespace: 'orders', keys, knownLeaves: [known, 12] })
    expect(values.map((value) => [value!.leaf.leaf, value!.leaf.signed.length > 0])).toEqual([
      [known, false],
      [known, false],
      [other, true],
    ])
    expect(values.map((value) => toHex(value!.ciphertext))).toEqual(['a', 'b', 'c'].map(sealedOf).map(toHex))
  })

  test('returns no proof for values that no checkpoint covers yet', async () => {
    const old = await write(writer.put('old'))
    await until(() => bench.replica.status().publishedSize > old, 'it is published')
    await bench.replica.propose({ ...writer.bundle(writer.put('new')), receipt: false })
    const found = (await values('new', 'old')).values
    expect(found.map((each) => each!.leaf.proof === undefined)).toEqual([true, false])
  })

  test('are refused for a namespace that does not exist', async () => {
    const reading = bench.replica.values({ ...wide, namespace: 'order', keys: [keyOf('a')] })
    await expect(reading).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  })
})

test('values of a private namespace are served only for the signed request of a reader', async () => {
  const log = { namespace: 'secrets', linearizable: true }
  for (const event of [
    cluster.event(cluster.privateNamespace()),
    cluster.event(cluster.addClient('rita', [{ namespaces: 'secrets', operations: ['read'] }])),
  ]) {
    await bench.replica.propose({ ...event, receipt: false })
  }
  await write(writer.put('s', 's', 'secrets'))
  const keys = [keyOf('s'), keyOf('t')]
  const listed = { prefix: nothing, after: nothing, max: 9 }
  const signed = (asked: ReadAsked): SignedReader => {
    const [client, time] = [idOf('rita'), clock.now()]
    const bytes = encode(readRequest, { version: 1, cluster: cluster.id, client, time, ...asked })
    return { client, time, signature: signLabelled(seedOf('rita'), labels.readRequest, bytes) }
  }
  const forValues = signed({ call: readCalls.values, ...log, keys })
  const forList = signed({ call: readCalls.list, ...log, key: nothing, after: nothing, max: 9 })
  const read = (reader: SignedReader | undefined, which = keys) =>
    bench.replica.values({ ...log, keys: which, reader, bytesMax: 1e6 }).then(({ values }) => values.length)
  const list = (reader: SignedReader | undefined, changes: object = {}) =>
    bench.replica.list({ ...log, ...listed, reader, bytesMax: 1e6, ...changes }).then(({ values }) => values.length)
  const forCells = signed({ call: readCalls.cells, ...log, after: nothing, max: 9 })
  const cells = (reader: SignedReader | undefined, max = 9) =>
    bench.replica.cells({ ...log, after: nothing, max, reader }).then((found) => found.cells.length)
  expect([await read(forValues), await list(forList), await cells(forCells)]).toEqual([2, 1, 0])
  const confirm = (reader: SignedReader | undefined, range: typeof listed | { keys: Uint8Array[] }) =>
    bench.replica.confirm({ namespace: 'secrets', nonce: new Uint8Array(16), reader, ...range })
  await Promise.all([confirm(forValues, { keys }), confirm(forList, listed)])
  for (const refused of [
    read(undefined),
    list(undefined),
    confirm(undefined, { keys }),
    confirm(forValues, listed),
    read(forList),
    list(forValues),
    read(forValues, [keys[0]!]),
    list(forList, { max: 10 }),
    list(forList, { after: keys[0] }),
    list(forList, { prefix: keys[0] }),
    cells(undefined),
    cells(forList),
    cells(forCells, 8),
  ]) {
    await expect(refused).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  }
})

describe('list()', () => {
  const names = Array.from({ length: 30 }, (_, i) => `name ${i}`)

  async function readAll(max: number, between: (page: number) => Promise<unknown> = async () => {}) {
    const keys: string[] = []
    let after: Uint8Array | undefined = nothing
    for (let pages = 0; after !== undefined; pages++) {
      const { values, next } = await page({ after, max })
      expect(values.length).toBeLessThanOrEqual(max)
      keys.push(...values.map((value) => toHex(signedKey(value))))
      after = next
      await between(pages)
    }
    return keys
  }

  test.each([1, 7, 30, 100])('gives every key once, in order, in pages of %d', async (max) => {
    await write(...names.map((name) => writer.put(name)))
    const sorted = names.map(keyOf).sort(compareBytes).map(toHex)
    expect(await readAll(max)).toEqual(sorted)
  })

  test('returns each key that exists throughout exactly once, despite writes between pages', async () => {
    await write(...names.map((name) => writer.put(name)))
    const found = await readAll(4, (i) => write(writer.put(`name ${i}`, 'again'), writer.put(`new ${i}`)))
    expect(new Set(found).size).toBe(found.length)
    for (const name of names) expect(found).toContain(toHex(keyOf(name)))
  })

  test('scans only keys with the prefix, and none of another namespace', async () => {
    await write(...names.map((name) => writer.put(name)))
    const [first] = keyOf('name 3')
    const wanted = names.map(keyOf).filter((key) => key[0] === first)
    const { values, next } = await page({ prefix: Uint8Array.of(first!) })
    expect([values.map(signedKey), next]).toEqual([wanted.sort(compareBytes), undefined])
    expect((await page({ namespace: 'revenue' })).values).toEqual([])
  })

  test('ends a page before it grows too large', async () => {
    for (const name of names.slice(0, 5)) await write(writer.put(name))
    const { values, next } = await page({ bytesMax: 1 })
    expect([values.length, next]).toEqual([1, signedKey(values[0]!)])
  })
})

describe('confirm()', () => {
  const nonce = new Uint8Array(16).fill(5)
  const wholePage = { namespace: 'orders', prefix: nothing, after: nothing, max: 9 }
  async function confirm(range: ConfirmedRange) {
    const [bytes, signature] = decode(signedConfirmation, await bench.replica.confirm({ ...range, nonce }))
    expect(verifyLabelled(publicKeyOf(nodeKeysOf('r1').answer), labels.confirmation, bytes, signature)).toBe(true)
    const opened = decode(confirmation, bytes)
    expect(opened.request).toEqual(sha256(encode(confirmationRequest, { version: 1, nonce, ...range })))
    return opened
  }

  test('signs the positions of the keys that have a value, and whether more pages follow', async () => {
    const leaf = await write(writer.put('a'), writer.put('b'))
    expect(await confirm({ namespace: 'orders', keys: ['none', 'b'].map(keyOf) })).toMatchObject({
      origin: bench.ledger.origin,
      replica: idOf('r1'),
      found: [{ key: keyOf('b'), generation: 0, leaf, command: 1, gone: false }],
      more: false,
    })
    const sorted = ['a', 'b'].map(keyOf).sort(compareBytes)
    expect(await confirm({ ...wholePage, max: 1 })).toMatchObject({ found: [{ key: sorted[0] }], more: true })
    expect(await confirm({ ...wholePage, max: 2 })).toMatchObject({
      found: sorted.map((key) => ({ key })),
      more: false,
    })
  })

  test('signs the tree size from before a scan, so that a write which the scan misses lies beyond it', async () => {
    await write(writer.put('a'))
    const { reads } = bench.ledger
    const scan = reads.valueRuns.bind(reads)
    let leaf = 0
    vi.spyOn(reads, 'valueRuns').mockImplementation(async function* (...asked) {
      yield* scan(...asked)
      leaf = await write(writer.put('during the scan'))
    })
    const { found, treeSize } = await confirm(wholePage)
    expect(found).toHaveLength(1)
    expect(treeSize).toBeLessThanOrEqual(leaf)
  })
})

test('cells() returns the stored keys of sums in ordered pages, including those of the open batch', async () => {
  await write(writer.add('b', 1n), writer.add('a', 2n), writer.add('b', 3n), writer.put('c'))
  const query = { namespace: 'revenue', linearizable: true }
  const keys = ['a', 'b'].map(keyOf).sort(compareBytes)
  const first = await bench.replica.cells({ ...query, after: nothing, max: 1 })
  expect(first).toEqual({
    cells: [{ key: keys[0], names: [] }],
    more: true,
    appliedLeafCount: expect.any(Number) as number,
  })
  const last = await bench.replica.cells({ ...query, after: keys[0]!, max: 1 })
  expect([last.cells.map(({ key }) => key), last.more]).toEqual([[keys[1]], false])
  await expect(bench.replica.cells({ ...query, namespace: 'revenu', after: nothing, max: 1 })).rejects.toMatchObject({
    code: 'ERR_NOT_FOUND',
  })
})
