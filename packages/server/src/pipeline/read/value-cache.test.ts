import { decode, encode } from '@cipherlog/core'
import { commandBundle, commandHead, signedCommandBundle } from '@cipherlog/format'
import { commandTree, readExcerpt } from '@cipherlog/format/command-tree'
import { openMemoryTrail } from '@cipherlog/storage'
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { countingDisk, fill, MemoryRecords } from '../trail-index/trail.fixture.ts'
import { ValueCache } from './value-cache.ts'

const valueOf = (leaf: number, command: number): Uint8Array => new Uint8Array(1000 + command).fill(1 + leaf + command)
const leaves = Array.from({ length: 20 }, (_, leaf) =>
  Array.from({ length: 100 }, (_, command) => ({ namespace: 'a', key: `${command}`, value: valueOf(leaf, command) })),
)
/** A disk in memory keeps no pack open, so each read includes the table. */
const tableBytes = 2048

async function scene(bytesMax: number, layoutBytesMax = bytesMax / 3) {
  const disk = countingDisk()
  const trail = await fill(await openMemoryTrail(0, disk), leaves)
  const cache = new ValueCache({
    layoutBytesMax,
    valueBytesMax: bytesMax - layoutBytesMax,
    index: new MemoryRecords().openIndex(),
  })
  const costOf = async (leaf: number, command: number): Promise<number> => {
    disk.bytesRead = 0
    expect(await cache.readValue(await cache.readLeaf(trail, leaf), command)).toEqual(valueOf(leaf, command))
    return disk.bytesRead
  }
  for (const leaf of [...leaves.keys(), ...leaves.keys()]) await costOf(leaf, 0)
  return { disk, trail, cache, costOf }
}

test('while the cache has room, the first read of a leaf caches all its values', async () => {
  expect(await (await scene(10_000_000)).costOf(3, 50)).toBe(0)
})

test('values get the room that layouts do not use, and no more', async () => {
  expect(await (await scene(10_000_000, 9_999_000)).costOf(3, 50)).toBe(0)
  // The values and bundles alone would fit, but not together with their layouts.
  expect(await (await scene(2_350_000, 2_349_000)).costOf(0, 50)).toBeGreaterThan(0)
})

test.each([
  ['values', 600_000],
  ['values or layouts', 30_000],
])('without room for all %s, a get reads only its value, and only once', async (_what, bytesMax) => {
  const { costOf } = await scene(bytesMax)
  expect([await costOf(10, 50), await costOf(10, 50)]).toEqual([tableBytes + 1050, 0])
})

test('each command of a leaf gives its own value, unless it is overwritten', async () => {
  const { trail, cache } = await scene(1)
  await trail.erase([{ leaf: 2, commands: [7] }])
  await fc.assert(
    fc.property(fc.array(fc.nat(99)), async (commands) => {
      const leaf = await cache.readLeaf(trail, 2)
      const expected = commands
        .filter((command) => command !== 7)
        .map((command) => [command, valueOf(2, command)] as const)
      expect(await cache.readValues(leaf, [7, ...commands])).toEqual(new Map(expected))
      expect(await cache.readSigned(leaf)).toEqual(await trail.readSigned(2))
    }),
    { numRuns: 10 },
  )
})

test('values at the same position in two trails are cached separately', async () => {
  const { cache } = await scene(10_000_000)
  const other = await fill(await openMemoryTrail(0), leaves.slice(5, 6))
  expect(await cache.readValue(await cache.readLeaf(other, 0), 0)).toEqual(valueOf(5, 0))
})

test.each([4, 5, 6, 7, 9, 255, 256])(
  'an excerpt from a bundle of %i commands has their heads and the root of all',
  async (count) => {
    const all = [...Array(count).keys()]
    const trail = await fill(await openMemoryTrail(0), [
      all.map((i) => ({ namespace: 'a', key: `${i}`, value: valueOf(0, i) })),
    ])
    const bundle = decode(commandBundle, decode(signedCommandBundle, await trail.readSigned(0))[0])
    const heads = bundle.heads.map((head) => encode(commandHead, head))
    const root = commandTree(heads).at(-1)![0]
    const cache = new ValueCache()
    const leaf = await cache.readLeaf(trail, 0)
    await cache.addHeads(leaf)
    for (const commands of [[0], [count - 1], [1, count - 2], all.filter((i) => i % 3 === 0)]) {
      const excerpt = (await cache.readExcerpt(leaf, commands))!
      expect(readExcerpt(excerpt)).toEqual({ count, commands, heads: commands.map((i) => heads[i]), root })
      expect(cache.cachedExcerpt(leaf, commands)).toEqual(excerpt)
    }
  },
)

test('without room for all trees, an excerpt reads only four heads, and is not made of damaged bytes', async () => {
  const { disk, trail, cache } = await scene(30_000)
  const excerptOf = async (index: number) => {
    const leaf = await cache.readLeaf(trail, index)
    await cache.addHeads(leaf)
    return cache.readExcerpt(leaf, [50])
  }
  const first = []
  for (const index of leaves.keys()) first.push(await excerptOf(index))
  disk.bytesRead = 0
  expect(await excerptOf(3)).toEqual(first[3])
  expect(disk.bytesRead).toBe(tableBytes + 4 * readExcerpt(first[3]!).heads[0]!.length)
  const readRange = trail.readRange.bind(trail)
  vi.spyOn(trail, 'readRange').mockImplementation(async (...range) => (await readRange(...range)).with(0, 0))
  expect(await excerptOf(3)).toBeUndefined()
})
