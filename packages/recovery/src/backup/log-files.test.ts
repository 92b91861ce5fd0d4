import { expect, test } from 'vitest'
import { inParallel } from './fetch-backup.ts'
import { fileCountOf, filesOf } from './log-files.ts'

test.each([1, 255, 256, 257, 65_535, 65_536, 65_537, 70_000])(
  'the count of files fits their list at %i leaves',
  (size) => {
    expect(fileCountOf(size)).toBe([...filesOf(size)].length)
  },
)

test('a backup begins to fetch a trail of a trillion leaves without listing it, and stops at a failure', async () => {
  const begun: string[] = []
  const fetching = inParallel(filesOf(1e12), async ({ path }) => {
    if (begun.push(path) === 100) throw new Error('The disk is full.')
    await new Promise(setImmediate)
  })
  await expect(fetching).rejects.toThrow('The disk is full.')
  expect(begun.length).toBeLessThan(108)
  expect(new Set(begun).size).toBe(begun.length)
})
