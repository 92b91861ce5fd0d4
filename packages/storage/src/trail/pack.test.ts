import { concatBytes, utf8 } from '@cipherlog/core'
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../random.fixture.ts'
import { PackTable, searchPack } from './pack.ts'

function packOf(parts: readonly Uint8Array[]) {
  const table = new PackTable()
  parts.forEach((part, slot) => table.append(slot, part.length))
  const bytes = concatBytes(table.bytes, ...parts)
  return {
    size: bytes.length,
    read: (start: number, length: number) => Promise.resolve(bytes.slice(start, start + length)),
  }
}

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
