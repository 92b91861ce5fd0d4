import { describe, expect, it } from 'vitest'
import type { DiskFile } from '../disk/disk.ts'
import { readingAhead } from './readable.ts'

const content = Uint8Array.from({ length: 1_000 }, (_, at) => at % 251)

/** A file that refuses each read of the byte at `refusedAt`. */
function fileOf(refusedAt = -1) {
  const reads: [number, number][] = []
  const file = {
    size: async () => content.length,
    async read(position: number, length: number) {
      reads.push([position, length])
      if (position <= refusedAt && refusedAt < position + length) throw new Error('EIO')
      return content.slice(position, position + length)
    },
  } as DiskFile
  return { file, reads }
}

describe('readingAhead()', () => {
  it('serves consecutive small reads from few large ones, up to the end of the file', async () => {
    const { file, reads } = fileOf()
    const read = readingAhead(file, 400)
    for (let at = 0; at < content.length; at += 30) expect(await read(at, 30)).toEqual(content.slice(at, at + 30))
    expect(reads.map(([position]) => position)).toEqual([0, 390, 780, 990])
    expect(await read(10, 600)).toEqual(content.slice(10, 610))
  })

  it('returns ff bytes only for a read that hits an unreadable byte, and stops reading ahead', async () => {
    const { file, reads } = fileOf(100)
    const read = readingAhead(file, 400)
    expect(await read(0, 90)).toEqual(content.slice(0, 90))
    expect(await read(90, 20)).toEqual(new Uint8Array(20).fill(0xff))
    expect(await read(110, 20)).toEqual(content.slice(110, 130))
    expect(reads.filter(([, length]) => length === 400)).toHaveLength(1)
  })
})
