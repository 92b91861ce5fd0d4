import { hash, randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { toHex } from '@cipherlog/core'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished, test, vi } from 'vitest'
import * as nodeTwin from './sha256-node.ts'

const native = nodeTwin.loadNativeSha256()

test('the binary for Linux on x64 was built from the current source', () => {
  // On failure: npm run native.
  if (process.platform === 'linux' && process.arch === 'x64') expect(native).toBeDefined()
  const source = readFileSync(new URL('../../native/sha256.c', import.meta.url))
  if (native !== undefined) expect(native.source).toBe(hash('sha256', source))
})

test('digests match node:crypto before and after the binary is loaded, at every length around its limit', async () => {
  // The query gives a new instance of the module, because other tests in this process may have hashed already.
  const fresh = new URL('./sha256-node.ts?fresh', import.meta.url)
  const { digestsBeforeLoading, sha256, sha256Into } = (await import(fresh.href)) as typeof nodeTwin
  const dlopen = vi.spyOn(process, 'dlopen')
  onTestFinished(() => dlopen.mockRestore())
  const bytes = Uint8Array.from({ length: 4200 }, (_, i) => (i * 7 + (i >> 8)) & 255)
  const expectDigest = (length: number): void => {
    const input = bytes.subarray(1, 1 + length)
    expect(toHex(sha256(input)), `${length} bytes`).toBe(hash('sha256', input))
  }
  for (let length = 1; length < digestsBeforeLoading; length++) expectDigest(length)
  expect(dlopen).not.toHaveBeenCalled()
  for (let length = bytes.length - 1; length >= 0; length--) expectDigest(length)
  expect(dlopen).toHaveBeenCalledOnce()

  const out = new Uint8Array(34).fill(1)
  sha256Into(bytes.subarray(0, 3), out, 1)
  expect(toHex(out)).toBe(`01${hash('sha256', bytes.subarray(0, 3))}01`)
})

describeUnless(needs('the native addon', native !== undefined))('digestInPlace()', () => {
  test('leaves only the digest of its input, and does not change the bytes after it', () => {
    const array = new Uint8Array(randomBytes(100))
    const expected = hash('sha256', array.subarray(0, 90)) + '00'.repeat(58) + toHex(array.subarray(90))
    native!.digestInPlace(array, 90)
    expect(toHex(array)).toBe(expected)
  })

  test.each([
    ['a length beyond the array', [new Uint8Array(40), 41]],
    ['a length that wraps at 32 bits', [new Uint8Array(40), 2 ** 32]],
    ['a negative length', [new Uint8Array(40), -1]],
    ['an array without room for the digest', [new Uint8Array(31), 1]],
    ['another type of array', [new Uint16Array(40), 1]],
    ['a string', ['a'.repeat(40), 1]],
    ['a missing length', [new Uint8Array(40)]],
  ])('refuses %s', (_, given) => {
    expect(() => Reflect.apply(native!.digestInPlace, undefined, given)).toThrow(RangeError)
  })
})
