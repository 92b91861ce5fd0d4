import { Semaphore } from '@cipherlog/core'
import { openMemoryTrail } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { findLeaves, stepsMax } from './find-leaves.ts'
import { TrailIndex } from './trail-index.ts'
import { fill, flagsAt } from './trail.fixture.ts'

test('findLeaves() keeps to the range and the trail, and says where a long search has stopped', async () => {
  const size = stepsMax + 10
  const trail = await fill(await openMemoryTrail(0), flagsAt(size, [3, 4, 100, stepsMax, size - 1]))
  const source = { index: new TrailIndex(), trail, semaphore: new Semaphore(1) }
  const find = (fromLeaf: number, endLeaf: number) =>
    findLeaves(source, { namespaces: ['flags', 'unknown'], generation: undefined, fromLeaf, endLeaf })
  expect(await find(4, 100)).toEqual({ leaves: [4], end: 100 })
  expect(await find(0, size)).toEqual({ leaves: [3, 4, 100], end: stepsMax })
  expect(await find(stepsMax, size + 5)).toEqual({ leaves: [stepsMax, size - 1], end: size })
  expect(await find(size + 1, size + 5)).toEqual({ leaves: [], end: size })
})
