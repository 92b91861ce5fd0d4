import { errorCode } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { expect, test } from 'vitest'
import { operatorsOfBackup } from './prepare-restore.ts'

test('an operator who was added after the backup is told which operators must sign the restore', () => {
  const [then, now] = [1, 2].map((byte) => ({ index: 0, secretKey: new Uint8Array(32).fill(byte) }))
  const operators = { threshold: 1, keys: [publicKeyOf(then!.secretKey)] }
  expect(operatorsOfBackup(operators, [now!, then!])).toHaveLength(1)
  const restore = () => operatorsOfBackup(operators, [now!])
  expect(restore).toThrow(/operators at the time of the backup .* newer backup/)
  expect(errorCode(catchError(restore))).toBe('ERR_KEY_MISSING')
})

function catchError(call: () => unknown): unknown {
  try {
    return call()
  } catch (error) {
    return error
  }
}
