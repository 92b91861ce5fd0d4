/**
 * X-Wing decapsulation (draft-connolly-cfrg-xwing-kem §5) with the ML-KEM-768 and X25519 of `node:crypto`.
 *
 * Invariant: an expanded key is reachable only through the caller's array with its seed. It therefore goes when a keyring
 * drops that secret.
 */
import crypto, { type KeyObject } from 'node:crypto'
import { concatBytes, fromHex } from '@cipherlog/core'

/** `XWingLabel` of the draft. */
const label = fromHex('5c2e2f2f5e5c')
const mlKemCiphertextBytes = 1088
/** The PKCS #8 encodings up to the 64-byte seed of ML-KEM-768, and up to the 32-byte scalar of X25519. */
const mlKemPrefix = fromHex('3054020100300b060960864801650304040204428040')
const x25519Prefix = fromHex('302e020100300506032b656e04220420')

/** Other runtimes with `node:crypto` may lack this function. */
const { decapsulate } = crypto as { decapsulate?: (key: KeyObject, ciphertext: Uint8Array) => Uint8Array }

interface ExpandedKey {
  /** Shows whether the caller has overwritten its array since. */
  readonly seedDigest: string
  readonly mlKem: KeyObject
  readonly x25519: KeyObject
  readonly x25519Public: Uint8Array
}

const expandedKeys = new WeakMap<Uint8Array, ExpandedKey>()

/**
 * @param seed - the secret key, 32 bytes.
 * @param enc - the encapsulated key, 1,120 bytes; attacker-controlled.
 * @returns the shared secret, 32 bytes. Undefined if this runtime lacks ML-KEM or refuses the input, such as a point of low
 *   order. The portable implementation then decides, so that all runtimes open the same wraps.
 */
export function xwingDecapsulate(seed: Uint8Array, enc: Uint8Array): Uint8Array | undefined {
  if (decapsulate === undefined || enc.length !== mlKemCiphertextBytes + 32) return undefined
  const ephemeral = enc.subarray(mlKemCiphertextBytes)
  try {
    const { mlKem, x25519, x25519Public } = expand(seed)
    const x = Buffer.from(ephemeral).toString('base64url')
    const publicKey = crypto.createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x }, format: 'jwk' })
    const mlKemSecret = decapsulate(mlKem, enc.subarray(0, mlKemCiphertextBytes))
    const x25519Secret = crypto.diffieHellman({ privateKey: x25519, publicKey })
    return crypto.hash('sha3-256', concatBytes(mlKemSecret, x25519Secret, ephemeral, x25519Public, label), 'buffer')
  } catch {
    return undefined
  }
}

function expand(seed: Uint8Array): ExpandedKey {
  const seedDigest = crypto.hash('sha256', seed)
  const known = expandedKeys.get(seed)
  if (known?.seedDigest === seedDigest) return known
  const bytes = crypto.createHash('shake256', { outputLength: 96 }).update(seed).digest()
  const mlKem = importKey(mlKemPrefix, bytes.subarray(0, 64))
  const x25519 = importKey(x25519Prefix, bytes.subarray(64))
  const x25519Public = crypto.createPublicKey(x25519).export({ format: 'der', type: 'spki' }).subarray(-32)
  const expanded = { seedDigest, mlKem, x25519, x25519Public }
  expandedKeys.set(seed, expanded)
  return expanded
}

function importKey(prefix: Uint8Array, secret: Uint8Array): KeyObject {
  return crypto.createPrivateKey({ key: concatBytes(prefix, secret) as Buffer, format: 'der', type: 'pkcs8' })
}
