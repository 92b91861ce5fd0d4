import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { PackRanges } from './pack-ranges.ts'

test('PackRanges holds the same packs as a plain set, in as few ranges as possible', async () => {
  const pack = fc.nat(24)
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), pack, pack)), pack, pack, (changes, first, end) => {
      const [ranges, plain] = [new PackRanges(), new Set<number>()]
      const between = (from: number, to: number) => Array.from({ length: Math.max(0, to - from) }, (_, at) => from + at)
      for (const [adds, from, to] of changes) {
        if (adds) ranges.add(from, to)
        else expect(ranges.remove(from, to)).toBe(between(from, to).some((each) => plain.has(each)))
        for (const each of between(from, to)) plain[adds ? 'add' : 'delete'](each)
      }
      expect([...ranges.missing(first, end)].reverse()).toEqual(between(first, end).filter((each) => !plain.has(each)))
      expect(ranges.has(first)).toBe(plain.has(first))
      expect(ranges.ranges).toHaveLength([...plain].filter((each) => !plain.has(each - 1)).length)
    }),
    { seed: 1 },
  )
})
