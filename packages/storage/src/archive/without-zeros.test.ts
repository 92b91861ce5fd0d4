import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Archive } from './archive.ts'
import { withoutZeros } from './without-zeros.ts'

const path = 'tile/body/000'

/** Keeps whole objects, and takes them in pieces of any length. */
function setUp(pieceBytes = 5_000) {
  const objects = new Map<string, Uint8Array>()
  const store: Archive = {
    size: (name) => Promise.resolve(objects.get(name)?.length),
    read: (name, start, length) => Promise.resolve(objects.get(name)!.slice(start, start + length)),
    async write(name, size, piece) {
      const bytes = new Uint8Array(size)
      for (let at = 0; at < size; at += pieceBytes) bytes.set(await piece(at, Math.min(pieceBytes, size - at)), at)
      objects.set(name, bytes)
    },
    remove: (name) => Promise.resolve(void objects.delete(name)),
  }
  const archive = withoutZeros(store, 'the store')
  const write = (bytes: Uint8Array) =>
    archive.write(path, bytes.length, (start, length) => Promise.resolve(bytes.slice(start, start + length)))
  return { objects, archive, write }
}

/** Runs of zeros and of other bytes, which begin and end anywhere in blocks. */
const files = fc
  .array(fc.tuple(fc.boolean(), fc.nat(20_000)), { maxLength: 8 })
  .map((runs) =>
    Uint8Array.from(
      runs.flatMap(([isFilled, length], run) =>
        Array.from({ length }, (_, at) => (isFilled ? 1 + ((at + run) % 251) : 0)),
      ),
    ),
  )

test('any range of any file is read back unchanged', async () => {
  const property = fc.property(
    files,
    fc.integer({ min: 3, max: 9_000 }),
    fc.nat(),
    fc.nat(),
    async (bytes, pieceBytes, a, b) => {
      const { archive, write } = setUp(pieceBytes)
      await write(bytes)
      expect(await archive.size(path)).toBe(bytes.length)
      const start = a % (bytes.length + 1)
      for (const [from, length] of [
        [0, bytes.length],
        [start, b % (bytes.length - start + 1)],
      ] as const) {
        expect(Buffer.compare(await archive.read(path, from, length), bytes.subarray(from, from + length))).toBe(0)
      }
    },
  )
  await fc.assert(property, { numRuns: 60 })
})

test('erased bodies take no space, and the earlier object is removed', async () => {
  const { objects, archive, write } = setUp()
  const bytes = new Uint8Array(400_000).fill(9)
  await write(bytes)
  expect([...objects.keys()]).toEqual([path])
  await write(bytes.fill(0, 2048))
  expect([...objects].map(([name, { length }]) => [name, length])).toEqual([[`${path}.sparse`, 8 + 13 + 4096]])
  await write(bytes.fill(9))
  expect([...objects.keys()]).toEqual([path])
  await write(bytes.fill(0))
  await archive.remove(path)
  expect([objects.size, await archive.size(path)]).toEqual([0, undefined])
})

test.each<[string, (stored: Uint8Array) => Uint8Array]>([
  ['an enormous size', (stored) => stored.with(0, 0x7f)],
  ['a block too many in its bits', (stored) => stored.with(9, 1)],
  ['a missing end', (stored) => stored.subarray(0, -1)],
  ['no header', (stored) => stored.subarray(0, 3)],
])('an object with %s is refused', async (_, damage) => {
  const { objects, archive, write } = setUp()
  await write(new Uint8Array(400_000).fill(9, 0, 100))
  objects.set(`${path}.sparse`, damage(objects.get(`${path}.sparse`)!))
  await expect(archive.read(path, 0, 10)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})
