import type { CommandPosition, KeyHistory } from '@cipherlog/api'
import { toHex } from '@cipherlog/core'
import { leafHash, parseCheckpoint, parseNote, verifyInclusion } from '@cipherlog/merkle/verify'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { appliedOf, opaque, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import type { MemoryReplicator } from '../consensus/memory-replicator.fixture.ts'
import { createReplicaDisk, rarely, startAlone, type ReplicaBench } from '../replica.fixture.ts'
import { MemoryRecords } from '../trail-index/trail.fixture.ts'

useScheduler(beforeAll)

const keyOf = (name: string): Uint8Array => opaque(`key ${name}`, 33)

/** A search ends its page when its time is up, so time passes only where a test says so. */
const time = { ms: 0, stepMs: 0 }
const steppingClock = { ...clock, monotonic: () => (time.ms += time.stepMs) }

let bench: ReplicaBench<MemoryReplicator>
/** Places of the commands that wrote `a`, the newest first, with what they wrote. */
const written: (readonly [leaf: number, command: number, value: string])[] = []

/** More than two packs of leaves, so that a search goes through several. */
beforeAll(async () => {
  const cluster = await TestCluster.build(['r1'])
  const trailIndex = new MemoryRecords().openIndex()
  bench = await startAlone(cluster, { entries: [], term: 0 }, createReplicaDisk(), {
    ...rarely,
    trailIndex,
    clock: steppingClock,
  })
  const writer = new Writer(cluster)
  for (const event of [...cluster.setup, writer.open(), writer.bundle(writer.envelope())]) {
    await bench.replica.propose({ ...event, receipt: false })
  }
  for (let i = 0; i < 600; i++) {
    const writes = [0, 10, 11, 300, 599].includes(i)
    const value = `value ${i}`
    const puts = writes
      ? [writer.put('b'), writer.put('a', value), writer.put('a', `${value} again`)]
      : [writer.put('b')]
    const { leaf } = appliedOf(await bench.replica.propose({ ...writer.bundle(...puts), receipt: false }))
    if (writes) written.unshift([leaf, 2, `${value} again`], [leaf, 1, value])
  }
  const { treeSize } = bench.replica.status()
  bench.replica.wantMark()
  await until(() => bench.replica.status().publishedSize >= treeSize, 'all is published')
  await trailIndex.build(bench.trail)
})
afterAll(() => bench.stop())

const history = (query: object = {}): Promise<KeyHistory> =>
  bench.replica.history({
    namespace: 'orders',
    key: keyOf('a'),
    max: 100,
    linearizable: true,
    bytesMax: 1_000_000,
    ...query,
  })

async function readAll(query: object = {}) {
  const found: (readonly [number, number, string])[] = []
  let [before, requests]: [CommandPosition | undefined, number] = [undefined, 0]
  do {
    const { values, next } = await history({ before, ...query })
    for (const { leaf, command, ciphertext } of values) found.push([leaf.leaf, command, toHex(ciphertext)])
    before = next
    requests++
  } while (before !== undefined)
  return { found, requests }
}

const sealed = () => written.map(([leaf, command, value]) => [leaf, command, toHex(opaque(`value ${value}`, 80))])

test('a history has every command that wrote the key, newest first, each with its proof', async () => {
  const { values, next } = await history()
  expect(values.map(({ leaf, command }) => [leaf.leaf, command])).toEqual(written.map(([leaf, at]) => [leaf, at]))
  expect(next).toBeUndefined()
  for (const { leaf } of values) {
    const { size, rootHash } = parseCheckpoint(parseNote(leaf.proof!.checkpoint).text)
    const proof = leaf.proof!.hashes
    verifyInclusion({ leafIndex: leaf.leaf, treeSize: size, rootHash, leafHash: leafHash(leaf.record), proof })
  }
})

test.each([
  ['one at a time', { max: 1 }],
  ['three at a time', { max: 3 }],
  ['as many as an answer may hold', { bytesMax: 1 }],
])('is the same %s', async (_how, query) => {
  const { found, requests } = await readAll(query)
  expect(found).toEqual(sealed())
  expect(requests).toBeGreaterThan(3)
})

test('a search that runs out of time ends its page, and the next pages have the rest', async () => {
  time.stepMs = 150
  onTestFinished(() => void (time.stepMs = 0))
  const { found, requests } = await readAll()
  expect(found).toEqual(sealed())
  expect(requests).toBeGreaterThan(3)
})

test('can start before any position, whether or not a command is at that position', async () => {
  for (const [at, [leaf, command]] of written.entries()) {
    const places = [
      [{ generation: 0, leaf, command }, at + 1],
      [{ generation: 0, leaf, command: command + 1 }, at],
    ] as const
    for (const [before, skipped] of places) {
      const { values } = await history({ before })
      expect(values.map((found) => [found.leaf.leaf, found.command])).toEqual(
        written.slice(skipped).map(([leaf, command]) => [leaf, command]),
      )
    }
  }
  expect((await history({ before: { generation: 0, leaf: 1e9, command: 7 } })).values).toHaveLength(written.length)
  expect((await history({ before: { generation: 0, leaf: 0, command: 0 } })).values).toEqual([])
  await expect(history({ before: { generation: 3, leaf: 0, command: 0 } })).rejects.toMatchObject({
    code: 'ERR_TRAIL_NOT_HERE',
  })
})

test('omits the record and signed bytes of leaves that the client already has', async () => {
  const known = written[0]![0]
  const { values } = await history({ knownLeaves: [known] })
  expect(values.map(({ leaf }) => leaf.record.length + leaf.signed.length === 0)).toEqual(
    written.map(([leaf]) => leaf === known),
  )
})

test('is empty for a key that was never written', async () => {
  expect((await readAll({ key: keyOf('never') })).found).toEqual([])
  expect((await history({ namespace: 'revenue' })).values).toEqual([])
})
