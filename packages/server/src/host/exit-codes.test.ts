import { expect, test } from 'vitest'
import { CipherlogError } from '@cipherlog/core'
import { StorageFailedError } from '@cipherlog/storage'
import { exitCodeOf } from './exit-codes.ts'

const refused = (code: string): Error => Object.assign(new Error('refused'), { code })

test.each([
  ['a wrong setting', new CipherlogError('ERR_CONFIG', 'x'), 78],
  ['a missing keys file', new CipherlogError('ERR_KEYS_FILE', 'x'), 78],
  ['a missing genesis', new CipherlogError('ERR_GENESIS_FILE', 'x'), 78],
  ['a disk that this user may not write', new StorageFailedError('x', refused('EACCES')), 78],
  ['a read-only disk', new StorageFailedError('x', refused('EROFS')), 78],
  ['a full disk, which may have space at the next start', new StorageFailedError('x', refused('ENOSPC')), 70],
  ['a failing disk', new StorageFailedError('x', refused('EIO')), 70],
  ['a wrong PIN', new CipherlogError('ERR_TOKEN', 'x'), 78],
  ['a token that is away', new CipherlogError('ERR_TOKEN', 'x', { details: { isOutage: true } }), 70],
  ['a broken invariant', new CipherlogError('ERR_INVARIANT', 'x'), 70],
  ['anything else', new TypeError('x'), 70],
])('after %s a node exits with a code that shows whether a restart helps', (_what, error, code) => {
  expect(exitCodeOf(error)).toBe(code)
})

test('a disk error is recognised from the LevelDB message, two causes deep', () => {
  const cause = new Error('Database failed to open', {
    cause: new Error('IO error: /data/lock/LOCK: No space left on device'),
  })
  expect(new StorageFailedError('the state', cause)).toMatchObject({ problem: 'full', details: { problem: 'full' } })
})
