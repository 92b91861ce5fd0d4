/**
 * Signing keys that never leave their token: hardware or a key service. A reference of 32 bytes replaces the seed of such
 * a key everywhere, including keyrings and files. So all code that signs accepts both kinds.
 *
 * Invariant: a reference is never mistaken for a seed. Its first half is a fixed prefix, which a random seed has with a
 * chance of 2^-128.
 */
import { CipherlogError, concatBytes, equalBytes, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '../hash/digest.ts'

export interface ExternalKey {
  /** Ed25519, 32 bytes. */
  readonly publicKey: Uint8Array
  /** The 64-byte signature of `message` (RFC 8032 §5.1.6). */
  sign(message: Uint8Array): Uint8Array
}

const mark = utf8('key in a token: ')
/** Keys that this process can use, by their references in hex. */
const known = new Map<string, ExternalKey>()

/** Makes a key usable in this process. @returns its reference, the same each time. */
export function useExternalKey(key: ExternalKey): Uint8Array {
  const reference = concatBytes(mark, sha256(key.publicKey).subarray(0, 16))
  known.set(toHex(reference), key)
  return reference
}

/** Whether these 32 bytes are a reference to an external key. */
export function isExternalKey(secretKey: Uint8Array): boolean {
  return secretKey.length === 32 && equalBytes(secretKey.subarray(0, mark.length), mark)
}

/**
 * The key that a reference names; undefined for a seed.
 * @throws CipherlogError `ERR_TOKEN` if this process has not opened the token of the key.
 */
export function externalKey(secretKey: Uint8Array): ExternalKey | undefined {
  if (!isExternalKey(secretKey)) return undefined
  const key = known.get(toHex(secretKey))
  if (key !== undefined) return key
  throw new CipherlogError(
    'ERR_TOKEN',
    'This key is in a token that was not opened, or the token no longer has it; set `token` in the configuration.',
  )
}

/**
 * The seed itself, for uses that need more than signatures.
 * @param what - the use that needs it, such as `TLS`.
 * @throws CipherlogError `ERR_TOKEN` if the key cannot leave its token.
 */
export function seedOf(secretKey: Uint8Array, what: string): Uint8Array {
  if (!isExternalKey(secretKey)) return secretKey
  throw new CipherlogError('ERR_TOKEN', `${what} needs a key that is in a file, and this one is in a token.`)
}
