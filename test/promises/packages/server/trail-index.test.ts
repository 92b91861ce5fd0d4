import { mkdtemp, rename, rm, mkdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { utf8 } from '@cipherlog/core'
import { createMemoryDisk, openFileTrail, openMemoryTrail } from '@cipherlog/storage'
import * as fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import {
  envelopeTerm,
  erasureTerm,
  keyTerm,
  namespaceTerm,
  termsVersion,
} from '../../../../packages/server/src/pipeline/trail-index/terms.ts'
import { TrailIndex } from '../../../../packages/server/src/pipeline/trail-index/trail-index.ts'
import {
  fill,
  find,
  flagsAt,
  MemoryRecords,
} from '../../../../packages/server/src/pipeline/trail-index/trail.fixture.ts'

const flags = [namespaceTerm('flags')]

test('term values never change within a version, because stored tables contain them', () => {
  const terms = [namespaceTerm('a'), keyTerm(utf8('a')), envelopeTerm(utf8('a')), erasureTerm]
  expect([termsVersion, ...terms].join()).toMatchInlineSnapshot(`"2,1471399143,1394973420,3738297177,1938772063"`)
})

test('a search finds the same leaves as a full scan, with all, some or no index tables', async () => {
  const envelopeOf = (number: number) => new Uint8Array(32).fill(number)
  const leaves = Array.from({ length: 4096 + 256 + 37 }, (_, leaf) =>
    Array.from({ length: leaf % 97 === 0 ? 256 : leaf % 3 }, (_, command) => ({
      namespace: `n${(leaf * leaf + (command >> 1)) % 1009}`,
      key: `k${(leaf * 257 + command) % 20_011}`,
      envelope: envelopeOf((leaf >> 5) + (command >> 6)),
    })),
  )
  const trail = await fill(await openMemoryTrail(0), leaves)
  const [complete, partial] = [new MemoryRecords(), new MemoryRecords()]
  await complete.openIndex().build(trail)
  await partial.openIndex().build(await fill(await openMemoryTrail(0), leaves.slice(0, 1000)))
  const indexes = [complete.openIndex(), partial.openIndex(), new TrailIndex()]
  const keys = fc.array(
    fc.nat(20_011).map((key) => `k${key}`),
    { maxLength: 200, size: 'max' },
  )
  await fc.assert(
    fc.property(fc.nat(1009), keys, fc.nat(255), fc.constantFrom(1, -1), async (name, keys, envelope, step) => {
      const terms = [
        namespaceTerm(`n${name}`),
        envelopeTerm(envelopeOf(envelope)),
        ...keys.map((key) => keyTerm(utf8(key))),
      ]
      const wanted = new Set([`n${name}`, envelope, ...keys])
      const expected = [...leaves.keys()].filter((leaf) =>
        leaves[leaf]!.some((put) => wanted.has(put.namespace) || wanted.has(put.key) || wanted.has(put.envelope[0]!)),
      )
      for (const index of indexes) expect(await find(index, trail, terms, step)).toEqual(expected)
    }),
    { numRuns: 15 },
  )
  expect([...complete.failures, ...partial.failures]).toEqual([])
})

test('the loss of any record hides no leaf, and is reported if the search needed the record', async () => {
  const trail = await fill(await openMemoryTrail(0), flagsAt(260, [3, 200, 258]))
  const whole = new MemoryRecords()
  await whole.openIndex().build(trail)
  let failures = 0
  for (const key of whole.keys()) {
    const records = new MemoryRecords(whole)
    records.delete(key)
    expect(await find(records.openIndex(), trail, flags), key).toEqual([3, 200, 258])
    failures += records.failures.length
  }
  // One bucket of the pack, and the header and the bucket of two of its parts.
  expect(failures).toBe(5)
})

test('tables are not used for other leaves at the same positions, as after a truncation or in another log', async () => {
  const [disk, records] = [createMemoryDisk(), new MemoryRecords()]
  const index = records.openIndex()
  await index.build(await fill(await openMemoryTrail(0, disk), flagsAt(600, [5, 400])))
  const other = await fill(await openMemoryTrail(300, disk), flagsAt(600, [5, 301, 500]))
  expect(await find(index, other, flags)).toEqual([5, 301, 500])
  expect(records.failures).toEqual([])
})

test('a build after a restart reads no bundle of a pack that has its table', async () => {
  const [disk, records] = [createMemoryDisk(), new MemoryRecords()]
  const trail = await fill(await openMemoryTrail(0, disk), flagsAt(600, []))
  await records.openIndex().build(trail)
  await fill(trail, flagsAt(800, []))
  const index = records.openIndex()
  let bundles = 0
  await index.build(trail, (read) => (bundles++, read()))
  expect([bundles, index.backlogOf(trail)]).toEqual([256, 0])
})

test('a trail that begins at a snapshot is indexed from there, and the rest after its backfill', async () => {
  const trail = await fill(await openMemoryTrail(0), flagsAt(4100, [7, 4000]))
  const records = new MemoryRecords()
  const index = records.openIndex()
  let bundles = 0
  for (const trailFrom of [3840, 0]) {
    Object.defineProperty(trail, 'trailFrom', { value: trailFrom, configurable: true })
    await index.build(trail, (read) => (bundles++, read()))
    expect(bundles).toBe(4096 - trailFrom)
    expect(await find(index, trail, flags)).toEqual([7, 4000].filter((leaf) => leaf >= trailFrom))
  }
  expect(records.failures).toEqual([])
})

test.each([
  ['a namespace', 'tile/bundle/000', (bytes: Buffer) => bytes.indexOf('flags')],
  ['the kind of a leaf', 'tile/entries/000', () => 4],
])('damage in %s fails the build and the search, instead of hiding the leaf', async (_what, path, offsetIn) => {
  const code = 'ERR_UNAVAILABLE'
  const disk = createMemoryDisk()
  const trail = await fill(await openMemoryTrail(0, disk), flagsAt(300, [0]))
  const bytes = Buffer.from((await disk.readFile(path))!)
  bytes[offsetIn(bytes)]! ^= 1
  await (await disk.open(path)).write(bytes, 0)
  const index = new MemoryRecords().openIndex()
  await expect(index.build(trail)).rejects.toMatchObject({ code })
  await expect(find(index, trail, flags)).rejects.toMatchObject({ code })
})

test('archived packs are indexed, so a search without matches in them does not need the archive', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-index-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const archive = join(folder, 'archive')
  await mkdir(archive)
  const trail = await fill(await openFileTrail(join(folder, 'trail'), 0), flagsAt(4700, [2000]))
  onTestFinished(() => trail.close())
  while (await trail.moveOldest(archive, 0)) continue
  expect(trail.isArchived(100)).toBe(true)
  const records = new MemoryRecords()
  await records.openIndex().build(trail)
  const old = [keyTerm(utf8('key 100'))]
  expect(await find(records.openIndex(), trail, old)).toEqual([100])
  await rename(archive, join(folder, 'away'))
  expect(await find(records.openIndex(), trail, flags)).toEqual([2000])
  // A new trail has no tile in memory.
  const again = await openFileTrail(join(folder, 'trail'), trail.size)
  onTestFinished(() => again.close())
  await expect(find(records.openIndex(), again, old)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})
