import { StorageFailedError } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { damageIn } from './damage.ts'

const failure = (code: string, message = code) => Object.assign(new Error(message), { code })

test.each([
  failure('ENOSPC'),
  failure('EDQUOT'),
  failure('LEVEL_IO_ERROR', 'IO error: 000003.log: No space left on device'),
  new StorageFailedError('the log', failure('ENOSPC')),
  new TypeError('A bug.'),
])('does not take "$message" for damage of the source', (error) => {
  expect(() => damageIn(error)).toThrow(error)
})

test.each(['EIO', 'ENOENT', 'ERR_WAL_CORRUPT'])('takes %s for damage', (code) => {
  expect(damageIn(failure(code))).toBe(code)
})
