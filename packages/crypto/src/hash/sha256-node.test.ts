import { hash } from 'node:crypto'
import { toHex } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { sha256Into } from './sha256-node.ts'

test('sha256Into() hashes only the bytes of a view, and writes only its 32 bytes', () => {
  const out = new Uint8Array(34).fill(1)
  sha256Into(Uint8Array.of(9, 1, 2, 3, 9).subarray(1, 4), out, 1)
  expect(toHex(out)).toBe(`01${hash('sha256', Uint8Array.of(1, 2, 3))}01`)
})
