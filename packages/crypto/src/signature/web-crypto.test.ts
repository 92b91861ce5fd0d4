import { systemRandom, utf8 } from '@cipherlog/core'
import { ed25519 } from '@noble/curves/ed25519.js'
import { expect, test } from 'vitest'
import { labels } from '../hash/index.ts'
import { generateSigningKey, signLabelled, verifyAhead, verifyLabelled, type VerifyBeside } from './signature.ts'
import { besideByWebCrypto } from './web-crypto.ts'

const { secretKey, publicKey } = generateSigningKey(systemRandom)

test('WebCrypto in this Node version follows the same verification rule, and can verify signatures in advance', async () => {
  const beside = (await besideByWebCrypto(crypto.subtle))!
  const bytes = utf8('signed')
  const signature = signLabelled(secretKey, labels.bundle, bytes)
  const asked: boolean[] = []
  const counting: VerifyBeside = async (...parts) => {
    const answer = await beside(...parts)
    asked.push(answer)
    return answer
  }
  const bad = signature.with(40, signature[40]! ^ 1)
  const torsion = new Uint8Array(32)
  await verifyAhead(
    [
      { publicKey, label: labels.bundle, bytes, signature },
      { publicKey, label: labels.bundle, bytes, signature: bad },
      { publicKey: torsion, label: labels.bundle, bytes, signature },
      { publicKey, label: labels.bundle, bytes, signature: signature.slice(1) },
    ],
    counting,
  )
  // A malformed key or signature never reaches the other library.
  expect(asked.toSorted()).toEqual([false, true])
  expect(verifyLabelled(publicKey, labels.bundle, bytes, signature)).toBe(true)
  expect(verifyLabelled(publicKey, labels.bundle, bytes, bad)).toBe(false)
})

test('a valid signature is still accepted if the advance verification rejects it', async () => {
  const bytes = utf8('signed too')
  const signature = signLabelled(secretKey, labels.bundle, bytes)
  await verifyAhead([{ publicKey, label: labels.bundle, bytes, signature }], () => Promise.resolve(false))
  expect(verifyLabelled(publicKey, labels.bundle, bytes, signature)).toBe(true)
})

test('a library that multiplies by the cofactor is not used, nor one without Ed25519', async () => {
  const withCofactor = {
    importKey: (_: string, key: Uint8Array) => Promise.resolve(key),
    verify: (_: string, key: Uint8Array, signature: Uint8Array, message: Uint8Array) =>
      Promise.resolve(ed25519.verify(signature, message, key)),
  } as unknown as SubtleCrypto
  expect(await besideByWebCrypto(withCofactor)).toBeUndefined()
  const without = {
    importKey: () => Promise.reject(new DOMException('Unrecognized name.', 'NotSupportedError')),
  } as unknown as SubtleCrypto
  expect(await besideByWebCrypto(without)).toBeUndefined()
})
