import { expect, test } from 'vitest'
import { splitPaths } from './path-list.ts'

test.each([
  ['linux', ['/mnt/2027-01-01T10:30', '/a:b', '/c']],
  ['win32', ['C:\\backups\\a', 'd:/old nodes/1', '\\\\nas\\share\\b', '\\\\?\\E:\\long']],
])('splitPaths() returns the paths that a restore has joined on %s', (platform, paths) => {
  expect(splitPaths(paths.join(':'), platform)).toEqual(paths)
})
