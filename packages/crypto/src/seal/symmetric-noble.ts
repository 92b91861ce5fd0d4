/**
 * The functions of symmetric-node.ts on noble, for runtimes without node:crypto. WebCrypto's AES is asynchronous, and
 * sealing a value is synchronous.
 */
import { gcm } from '@noble/ciphers/aes.js'
import { scryptAsync } from '@noble/hashes/scrypt.js'
import type * as node from './symmetric-node.ts'

export const aesGcmSeal: typeof node.aesGcmSeal = (key, nonce, aad, plaintext, out) => {
  const sealed = gcm(key, nonce, aad).encrypt(plaintext)
  out?.set(sealed)
  return out ?? sealed
}

export const aesGcmOpen: typeof node.aesGcmOpen = (key, nonce, aad, ciphertext) => {
  const cipher = gcm(key, nonce, aad)
  try {
    return cipher.decrypt(ciphertext)
  } catch {
    return undefined // the tag is wrong or missing
  }
}

export const scrypt: typeof node.scrypt = (passphrase, salt, logN, r, p) =>
  scryptAsync(passphrase, salt, { N: 2 ** logN, r, p, dkLen: 32, maxmem: 2 * 128 * 2 ** logN * r })

export const native: typeof node.native = undefined

export const xwingDecapsulate: typeof node.xwingDecapsulate = () => undefined

export const xwingEncapsulate: typeof node.xwingEncapsulate = () => undefined
