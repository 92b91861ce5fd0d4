/**
 * X-Wing encapsulation and decapsulation (draft-connolly-cfrg-xwing-kem §5) with the ML-KEM-768 and X25519 of `node:crypto`.
 *
 * Invariant: an expanded key is reachable only through the caller's array with its seed. It therefore goes when a keyring
 * drops that secret.
 */
import crypto, { type KeyObject } from 'node:crypto'
import { BoundedCache, concatBytes, fromHex } from '@cipherlog/core'

/** `XWingLabel` of the draft. */
const label = fromHex('5c2e2f2f5e5c')
const mlKemCiphertextBytes = 1088
/** The PKCS #8 encodings up to the 64-byte seed of ML-KEM-768, and up to the 32-byte scalar of X25519. */
const mlKemPrefix = fromHex('3054020100300b060960864801650304040204428040')
const x25519Prefix = fromHex('302e020100300506032b656e04220420')

/** The SPKI encoding up to the 1,184 bytes of an ML-KEM-768 public key. */
const mlKemPublicPrefix = fromHex('308204b2300b0609608648016503040402038204a100')

/** Other runtimes with `node:crypto` may lack these functions. */
const { decapsulate, encapsulate } = crypto as Partial<typeof crypto>

/** Imported public keys, by their digest. An import takes about as long as an encapsulation with ML-KEM. */
const publicKeys = new BoundedCache<string, Pick<ExpandedKey, 'mlKem' | 'x25519'>>(256)

interface ExpandedKey {
  /** Shows whether the caller has overwritten its array since. */
  readonly seedDigest: string
  readonly mlKem: KeyObject
  readonly x25519: KeyObject
  readonly x25519Public: Uint8Array
}

const expandedKeys = new WeakMap<Uint8Array, ExpandedKey>()

/**
 * Encapsulates with the randomness of the system.
 * @param publicKey - 1,216 bytes.
 * @returns the shared secret (32 bytes) and the encapsulated key (1,120 bytes). Undefined if this runtime lacks ML-KEM or
 *   refuses the key. The portable implementation then decides, so that all runtimes accept the same keys.
 */
export function xwingEncapsulate(publicKey: Uint8Array): { sharedSecret: Uint8Array; enc: Uint8Array } | undefined {
  if (encapsulate === undefined) return undefined
  try {
    const { mlKem, x25519 } = importPublicKey(publicKey)
    const { sharedKey, ciphertext } = encapsulate(mlKem)
    // An export as DER would take almost as long as the generation. The types lack this mix of encoded and plain keys.
    const pair = crypto.generateKeyPairSync('x25519', { publicKeyEncoding: { format: 'jwk' } } as object)
    const ephemeral = Buffer.from((pair.publicKey as unknown as { x: string }).x, 'base64url')
    const x25519Secret = crypto.diffieHellman({ privateKey: pair.privateKey, publicKey: x25519 })
    const sharedSecret = combine(sharedKey, x25519Secret, ephemeral, publicKey.subarray(-32))
    return { sharedSecret, enc: concatBytes(ciphertext, ephemeral) }
  } catch {
    return undefined
  }
}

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
    const mlKemSecret = decapsulate(mlKem, enc.subarray(0, mlKemCiphertextBytes))
    const x25519Secret = crypto.diffieHellman({ privateKey: x25519, publicKey: importPoint(ephemeral) })
    return combine(mlKemSecret, x25519Secret, ephemeral, x25519Public)
  } catch {
    return undefined
  }
}

/** `Combiner` of the draft. */
function combine(ssM: Uint8Array, ssX: Uint8Array, ctX: Uint8Array, pkX: Uint8Array): Uint8Array {
  return crypto.hash('sha3-256', concatBytes(ssM, ssX, ctX, pkX, label), 'buffer')
}

function importPublicKey(publicKey: Uint8Array): Pick<ExpandedKey, 'mlKem' | 'x25519'> {
  const digest = crypto.hash('sha256', publicKey)
  let keys = publicKeys.get(digest)
  if (keys === undefined) {
    const key = concatBytes(mlKemPublicPrefix, publicKey.subarray(0, -32)) as Buffer
    keys = {
      mlKem: crypto.createPublicKey({ key, format: 'der', type: 'spki' }),
      x25519: importPoint(publicKey.subarray(-32)),
    }
    publicKeys.set(digest, keys)
  }
  return keys
}

function importPoint(point: Uint8Array): KeyObject {
  const x = Buffer.from(point).toString('base64url')
  return crypto.createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x }, format: 'jwk' })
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
