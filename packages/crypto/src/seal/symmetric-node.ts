/** AES-256-GCM (NIST SP 800-38D) and scrypt (RFC 7914) by node:crypto. */
import { createCipheriv, createDecipheriv, createSecretKey, scrypt as scryptOfNode } from 'node:crypto'

export { native } from './native.ts'
export { xwingDecapsulate, xwingEncapsulate } from './xwing-node.ts'

const tagBytes = 16

/**
 * Ciphertext ‖ 16-byte tag. Never call it twice with one key and nonce.
 * @param out - receives the result and has exactly its length; it may overlap `plaintext`.
 */
export function aesGcmSeal(
  key: Uint8Array,
  nonce: Uint8Array,
  aad: Uint8Array,
  plaintext: Uint8Array,
  out: Uint8Array = new Uint8Array(plaintext.length + tagBytes),
): Uint8Array {
  // node:crypto takes three times as long with a raw key as with a KeyObject that is made for one call.
  const cipher = createCipheriv('aes-256-gcm', createSecretKey(key), nonce, { authTagLength: tagBytes })
  cipher.setAAD(aad)
  out.set(cipher.update(plaintext))
  cipher.final() // no bytes: GCM is a stream
  out.set(cipher.getAuthTag(), plaintext.length)
  return out
}

/** The plaintext, or undefined if the tag is wrong or missing. */
export function aesGcmOpen(
  key: Uint8Array,
  nonce: Uint8Array,
  aad: Uint8Array,
  ciphertext: Uint8Array,
): Uint8Array | undefined {
  if (ciphertext.length < tagBytes) return undefined
  const decipher = createDecipheriv('aes-256-gcm', createSecretKey(key), nonce, { authTagLength: tagBytes })
  decipher.setAAD(aad)
  decipher.setAuthTag(ciphertext.subarray(ciphertext.length - tagBytes))
  const plaintext = decipher.update(ciphertext.subarray(0, ciphertext.length - tagBytes))
  try {
    decipher.final()
  } catch {
    return undefined // OpenSSL's only failure here is a tag that does not fit
  }
  return new Uint8Array(plaintext)
}

/** 32 bytes from a passphrase, on a thread of its own; memory 128 · r · 2^logN bytes. */
export async function scrypt(
  passphrase: Uint8Array,
  salt: Uint8Array,
  logN: number,
  r: number,
  p: number,
): Promise<Uint8Array> {
  const N = 2 ** logN
  return new Promise((resolve, reject) => {
    scryptOfNode(passphrase, salt, 32, { N, r, p, maxmem: 2 * 128 * N * r }, (error, key) => {
      if (error === null) resolve(new Uint8Array(key))
      else reject(error)
    })
  })
}
