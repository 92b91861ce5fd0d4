/** Recognises the secret of a key version by its public key. The epoch is not enough, because its number can be used again. */
import { equalBytes } from '@cipherlog/core'
import { cellNameKeyOf, elgamalPublicKeyOf, generateReaderKey, loadBfvClient } from '@cipherlog/crypto/seal'
import { suites, type KeyVersion, type Suite } from '@cipherlog/format'
import { noResult } from '../model/errors.ts'

/** Earlier results, because every read of a sum needs one. */
const results = new WeakMap<KeyVersion, WeakMap<Uint8Array, Promise<boolean>>>()

/** Whether a secret opens what is sealed under a version. */
export function isSecretOf(suite: Suite, version: KeyVersion, secret: Uint8Array): Promise<boolean> {
  const ofVersion = results.get(version) ?? new WeakMap<Uint8Array, Promise<boolean>>()
  const result = ofVersion.get(secret) ?? fits(suite, version, secret).catch(isMalformed)
  results.set(version, ofVersion.set(secret, result))
  return result
}

async function fits(
  suite: Suite,
  { publicKey, memberKeys = [], nameKey }: KeyVersion,
  secret: Uint8Array,
): Promise<boolean> {
  if (suite === suites.hpkeXwing) {
    if (secret.length !== 32) return false
    // X-Wing derives its public key from the seed, so generating a key from that seed returns it.
    const own = (await generateReaderKey({ bytes: () => secret.slice() })).publicKey
    return publicKey === undefined ? memberKeys.some(({ key }) => equalBytes(key, own)) : equalBytes(publicKey, own)
  }
  if (publicKey === undefined) return false
  if (suite === suites.elgamalBjj) return equalBytes(elgamalPublicKeyOf(secret), publicKey)
  if (nameKey !== undefined && equalBytes(cellNameKeyOf(secret).publicKey, nameKey)) return true
  // A BFV public key is randomised and cannot be derived again. A wrong secret decrypts zeros to random slots.
  const bfv = await loadBfvClient(suite)
  const ciphertext = bfv.encrypt({ publicKey, values: [0] })
  return bfv.decrypt({ secretKey: secret, ciphertext }).every((slot) => slot === 0n)
}

/** A secret that its suite refuses belongs to no version. */
const isMalformed = (error: unknown): boolean => (error instanceof RangeError ? false : (noResult(error) ?? false))
