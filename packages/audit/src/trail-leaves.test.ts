import { writeU32 } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { Remarks } from './report.ts'
import { readLeaves } from './trail-leaves.ts'
import { TrailReader } from './trail-reader.ts'
import { trailFiles } from './trail-source.ts'

test.each([
  ['data without its table', 100, 256],
  ['a table without its data', 256, 100],
])('only a rescue reads the earlier leaves of a pack in which a crash has left %s', async (_, slots, bytes) => {
  const pack = new Uint8Array(2048 + bytes)
  for (let slot = 0; slot < slots; slot++) {
    writeU32(pack, 8 * slot, 2048 + slot)
    writeU32(pack, 8 * slot + 4, 1)
  }
  const reader = await TrailReader.open(trailFiles(new Map([['tile/bundle/000', pack]])), new Remarks())
  const records = Array.from({ length: 256 }, () => new Uint8Array(1))
  const countWhole = async (mayBeTorn: boolean): Promise<number> => {
    let count = 0
    for await (const run of readLeaves(reader, 0, records, mayBeTorn))
      count += run.filter(({ signed }) => signed.length === 1).length
    return count
  }
  expect([await countWhole(false), await countWhole(true)]).toEqual([0, 100])
})
