import { expect, test } from 'vitest'
import { formatDisk } from './status.ts'

test.each([
  [
    { sizeBytes: 1e12, freeBytes: 412.9e9, growthPerDay: 6.2e9, fullAt: Date.UTC(2027, 2, 2, 12) },
    '412 GB of 1 TB free, 6.2 GB more a day, full 2027-03-02',
  ],
  [{ sizeBytes: 1e10, freeBytes: 9.99e9, growthPerDay: -5 }, '9.9 GB of 10 GB free'],
  [undefined, ''],
])('the disk %j is shown as %j', (disk, shown) => {
  expect(formatDisk(disk)).toBe(shown)
})
