import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import * as nodeTwin from './symmetric-node.ts'
import * as nobleTwin from './symmetric-noble.ts'

const none = new Uint8Array(0)
const zeros = (length: number) => new Uint8Array(length)

describe('AES-256-GCM and scrypt', () => {
  test('GCM specification, test cases 13 and 14: zero key and nonce', () => {
    const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')
    expect(hex(nodeTwin.aesGcmSeal(zeros(32), zeros(12), none, none))).toBe('530f8afbc74536b9a963b4f1c4cb738b')
    expect(hex(nodeTwin.aesGcmSeal(zeros(32), zeros(12), none, zeros(16)))).toBe(
      'cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919',
    )
  })

  test('aesGcmSeal() gives the same bytes in place as into a new array', () => {
    const text = Uint8Array.from({ length: 300 }, (_, i) => i & 255)
    const place = new Uint8Array(316)
    place.set(text)
    nodeTwin.aesGcmSeal(zeros(32), zeros(12), zeros(3), place.subarray(0, 300), place)
    expect(place).toEqual(nodeTwin.aesGcmSeal(zeros(32), zeros(12), zeros(3), text))
  })

  test('aesGcmOpen() returns undefined for a wrong or missing tag', () => {
    const sealed = nodeTwin.aesGcmSeal(zeros(32), zeros(12), none, zeros(5))
    expect(nodeTwin.aesGcmOpen(zeros(32), zeros(12), none, sealed)).toEqual(zeros(5))
    expect(nodeTwin.aesGcmOpen(zeros(32), zeros(12), zeros(1), sealed)).toBeUndefined()
    expect(nodeTwin.aesGcmOpen(zeros(32), zeros(12), none, zeros(15))).toBeUndefined()
  })

  test('the browser implementation produces the same bytes, also in place, and opens the same ciphertexts', async () => {
    const bytes = (minLength: number, maxLength = minLength) => fc.uint8Array({ minLength, maxLength, size: 'max' })
    await fc.assert(
      fc.property(bytes(32), bytes(12), bytes(0, 70), bytes(0, 600), fc.nat(), (key, nonce, aad, text, at) => {
        const sealed = nodeTwin.aesGcmSeal(key, nonce, aad, text)
        expect(nobleTwin.aesGcmSeal(key, nonce, aad, text)).toEqual(sealed)
        // Values are sealed at any offset of a bundle.
        const place = new Uint8Array(sealed.length + 3).subarray(3)
        place.set(text)
        expect(nobleTwin.aesGcmSeal(key, nonce, aad, place.subarray(0, text.length), place)).toBe(place)
        expect(place).toEqual(sealed)
        expect(nobleTwin.aesGcmOpen(key, nonce, aad, place)).toEqual(text)
        expect(nobleTwin.aesGcmOpen(key, nonce, aad, place.subarray(0, at % place.length))).toBeUndefined()
        place[at % place.length]! ^= 1
        expect(nobleTwin.aesGcmOpen(key, nonce, aad, place)).toBeUndefined()
      }),
    )
  })

  test('the browser implementation derives the same key from a passphrase', async () => {
    const input = [Uint8Array.of(1, 2, 3), zeros(16), 8, 8, 1] as const
    expect(await nobleTwin.scrypt(...input)).toEqual(await nodeTwin.scrypt(...input))
  })
})
