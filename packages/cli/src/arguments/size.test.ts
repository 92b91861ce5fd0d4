import { expect, test } from 'vitest'
import { formatSize, parseSize } from './size.ts'

test('sizes are read as people write them, and nothing else is', () => {
  expect(['4096', '1B', '10GB', '1.5 gb', '500 MB', '2TB'].map(parseSize)).toEqual([
    ...[4096, 1, 1e10, 1.5e9, 5e8, 2e12],
  ])
  for (const text of ['', '0', '0GB', '-1', '10G', '10 GiB', '1e9', 'GB', '9999999999TB', '1,5GB', '0.1B']) {
    expect(() => parseSize(text), text).toThrow('write it like 10GB')
  }
})

test('sizes are shown short, and never as more than they are', () => {
  expect([0, 999, 1000, 5_690_000, 123_456_789, 9.99e14].map(formatSize)).toEqual([
    ...['0 B', '999 B', '1 KB', '5.6 MB', '123 MB', '999 TB'],
  ])
})
