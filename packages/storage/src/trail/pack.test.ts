import { concatBytes, utf8 } from '@cipherlog/core'
import { describe, expect, it } from 'vitest'
import { withFile } from '../disk/disk.ts'
import { createMemoryDisk } from '../disk/memory-disk.ts'
import { seededRandom } from '../random.fixture.ts'
import { Packs, PackTable, searchPack } from './pack.ts'
import { TrailFiles } from './trail-files.ts'
import type { TrailLeaf } from './trail-store.ts'

function packOf(parts: readonly Uint8Array[]) {
  const table = new PackTable()
  parts.forEach((part, slot) => table.append(slot, part.length))
  const bytes = concatBytes(table.bytes, ...parts)
  return {
    size: bytes.length,
    read: (start: number, length: number) => Promise.resolve(bytes.slice(start, start + length)),
  }
}

it.each([1, 2, 3])(
  'Packs.write() stores short, long and erased parts as if they were joined (seed %i)',
  async (seed) => {
    const random = seededRandom(seed)
    const lengths = [0, 1, 5000, 256 * 1024 - 1, 256 * 1024, 600_000]
    const parts = Array.from({ length: 24 }, (_, i) =>
      new Uint8Array(lengths[Math.floor(random() * lengths.length)]!).fill(random() < 0.3 ? 0 : i + 1),
    )
    const leaves = parts.map((body, index) => ({ index, body }) as TrailLeaf)
    const disk = createMemoryDisk()
    const packs = new Packs(disk, { pathOf: () => 'pack', partOf: ({ index }) => parts[index]! }, new PackTable())
    for (const some of [leaves.slice(0, 9), leaves.slice(9)]) await packs.write(new TrailFiles(disk), some)
    const stored = await withFile(disk, 'pack', async (file) => file.read(0, await file.size()))
    expect(Buffer.compare(stored, await packOf(parts).read(0, Infinity))).toBe(0)
  },
)

describe('searchPack()', () => {
  it('finds a key at the beginning, at the end and repeated, but not across two leaves', async () => {
    const parts = ['key', 'xxkey', 'keyxx', '', 'ke', 'yke', 'key key', 'xke', 'y', 'kkey', 'KEY'].map(utf8)
    expect(await searchPack(packOf(parts), utf8('key'))).toEqual([0, 1, 2, 6, 9])
  })

  it('agrees with a search of each leaf, in leaves around the size of a piece', async () => {
    const random = seededRandom(7)
    const wanted = Uint8Array.of(1, 2, 1, 2, 3)
    for (let round = 0; round < 6; round++) {
      const parts = Array.from({ length: 40 }, () => {
        const part = new Uint8Array(Math.floor(random() * 120_000))
        for (let at = 0; at < part.length; at += 1 + Math.floor(random() * 2000)) part[at] = Math.floor(random() * 4)
        if (random() < 0.4 && part.length > 9) part.set(wanted, Math.floor(random() * (part.length - 5)))
        return part
      })
      const simple = parts.flatMap((part, slot) => (Buffer.from(part).includes(Buffer.from(wanted)) ? [slot] : []))
      expect(simple.length).toBeGreaterThan(5)
      expect(await searchPack(packOf(parts), wanted)).toEqual(simple)
    }
  })

  it('finds a key that lies across two pieces', async () => {
    for (const before of [1, 2, 3, 4, 5]) {
      const part = new Uint8Array(1_100_000)
      part.set([9, 8, 7, 6, 5], 1024 * 1024 - before)
      expect(await searchPack(packOf([part]), Uint8Array.of(9, 8, 7, 6, 5))).toEqual([0])
    }
  })
})
