/**
 * Ed25519 of a browser's WebCrypto (https://wicg.github.io/webcrypto-secure-curves/). It works in threads of its own and
 * takes a tenth of noble's time, but is asynchronous.
 *
 * The specification leaves open whether the cofactor counts (RFC 8032 §5.1.7). So a library is used only if it refuses a signature
 * that holds with the cofactor alone.
 */
import { BoundedCache, fromHex, plainBytes, toHex, utf8 } from '@cipherlog/core'
import type { VerifyBeside } from './signature.ts'

/** Both are over `message`, under one key. The second has a point of order 8 added to R. */
const known = {
  message: utf8('a message'),
  publicKey: fromHex('8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c'),
  good: fromHex(
    '86887b32c2b585b38033dd4799c2c05d9c51e751cd946f4dad4d7e4c63540d09b0d03f97af74eb63dad0e1d3edb1ae2ff3a7beadff9379cc9a6cf3355a376f0f',
  ),
  withTorsion: fromHex(
    '40a4cf5c611d737a2f1c6fcca84d9cabfed80987f186a5a6c57e629bff1af27f9947539b3db3e8adb7970d73f8188d71fcc398c15a26c151cd9ad65dafccaf0f',
  ),
}

/** @param library - `crypto.subtle`. @returns undefined if it has no Ed25519, or one with another rule. */
export async function besideByWebCrypto(library: SubtleCrypto): Promise<VerifyBeside | undefined> {
  const keys = new BoundedCache<string, Promise<CryptoKey>>(1024)
  const beside: VerifyBeside = async (publicKey, message, signature) => {
    const id = toHex(publicKey)
    let key = keys.get(id)
    if (key === undefined) {
      key = library.importKey('raw', buffer(publicKey), 'Ed25519', false, ['verify'])
      keys.set(id, key)
    }
    return library.verify('Ed25519', await key, buffer(signature), buffer(message))
  }
  try {
    const { publicKey, message, good, withTorsion } = known
    const isSame = (await beside(publicKey, message, good)) && !(await beside(publicKey, message, withTorsion))
    return isSame ? beside : undefined
  } catch (error) {
    // Older browsers do not know the name of the algorithm.
    if (error instanceof DOMException) return undefined
    throw error
  }
}

const buffer = (bytes: Uint8Array): Uint8Array<ArrayBuffer> => plainBytes(bytes) as Uint8Array<ArrayBuffer>
