import { bundlePath, entriesPath, tilePath } from '@cipherlog/merkle/verify'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { TileRuns } from './tile-runs.ts'

const sizeOf = (path: string): Promise<number> => Promise.resolve(path.length)
const rows = [bundlePath, entriesPath, (index: number) => tilePath(1, index)]

test('runs that were added in any order hold exactly their files, and no two of them touch', async () => {
  const added = fc.array(
    fc.tuple(fc.constantFrom(...rows), fc.integer({ min: 980, max: 1020 }), fc.integer({ min: 1, max: 6 })),
  )
  await fc.assert(
    fc.property(added, (parts) => {
      const [runs, naive] = [new TileRuns(), new Set<string>()]
      for (const [row, first, count] of parts) {
        runs.add(row(first), count, sizeOf)
        for (let i = 0; i < count; i++) naive.add(row(first + i))
      }
      let starts = 0
      for (const row of rows) {
        for (let index = 970; index < 1030; index++) {
          expect(runs.find(row(index)) !== undefined).toBe(naive.has(row(index)))
          if (naive.has(row(index)) && !naive.has(row(index - 1))) starts++
        }
      }
      expect(runs.all()).toHaveLength(starts)
    }),
  )
})

test('partial tiles and foreign files are in no run', () => {
  const runs = new TileRuns()
  const others = ['tile/0/000.p/5', 'tile/0/x000/001', 'tile/other/000', 'checkpoint']
  expect(others.filter((path) => runs.add(path, 1, sizeOf))).toEqual([])
  runs.add('tile/0/000', 1, sizeOf)
  expect(others.filter((path) => runs.find(path))).toEqual([])
})

test('a listing gives the newest files of a row entries of their own, also across a gap', async () => {
  const runs = new TileRuns()
  runs.add(bundlePath(0), 2 ** 32, sizeOf)
  runs.add(bundlePath(2 ** 32 + 1), 1, sizeOf)
  const single = (path: string) => ({ path, bytes: path.length })
  expect(await runs.listing(2)).toEqual([
    single(bundlePath(2 ** 32 + 1)),
    { path: bundlePath(0), bytes: undefined, run: { count: 2 ** 32 - 1, sizeOf } },
    single(bundlePath(2 ** 32 - 1)),
  ])
})
