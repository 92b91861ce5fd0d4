import { CipherlogError, RefusedError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import type { KeysetEntry } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { asStillActive, asUnknownVersion } from './version-errors.ts'

const versions = new Map([
  [1, { activatedBy: 3, replacedBy: 5 }],
  [2, { activatedBy: 5 }],
])
const keysetOf = (suite: number) => ({ suite, versions }) as unknown as KeysetEntry
const keyset = keysetOf(suites.hpkeXwing)

test('a version that does not exist is reported with the newest one, under the same code', () => {
  const cause = new RefusedError('ERR_REGISTRY_UNKNOWN', 'Add it first.')
  expect(asUnknownVersion(cause, keyset, 'orders', 9)).toMatchObject({
    code: 'ERR_REGISTRY_UNKNOWN',
    message:
      'The key of orders has no version 9, so nothing was changed. Its newest version is 2; `cipherlog keys list` shows all versions.',
  })
  expect(asUnknownVersion(cause, keyset, 'orders', 2)).toBe(cause)
})

test.each([
  ['ERR_KEY_NEEDED', suites.hpkeXwing, 'rewrap'],
  ['ERR_REGISTRY_KEY_STATE', suites.elgamalBjj, 'rekey'],
])('%s for the active version lists the steps before it can be destroyed', (code, suite, move) => {
  const cause = new CipherlogError(code, 'Refused.', { details: { keyEpoch: 2 } })
  expect(asStillActive(cause, keysetOf(suite), 'orders', 2)).toMatchObject({
    code,
    details: { keyEpoch: 2 },
    message: `Version 2 is the active key of orders, so it was not destroyed. First replace it with \`cipherlog keys rotate orders\`, move its data with \`cipherlog keys ${move} orders\`, and retire it with \`cipherlog keys retire orders 2\`.`,
  })
  expect(asStillActive(cause, keysetOf(suite), 'orders', 1)).toBe(cause)
})

test('other errors stay as they are', () => {
  const cause = new CipherlogError('ERR_UNAVAILABLE', 'No replica answers.')
  expect(asUnknownVersion(cause, keyset, 'orders', 9)).toBe(cause)
  expect(asStillActive(cause, keyset, 'orders', 2)).toBe(cause)
})
