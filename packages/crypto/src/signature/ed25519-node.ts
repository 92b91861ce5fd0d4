/**
 * Ed25519 by node:crypto; the twin for browsers is ed25519-noble.ts.
 *
 * OpenSSL refuses S ≥ L and compares encode(S·B − k·A) with the R bytes. For a key that passed `checkPublicKey`, that
 * is the rule of docs/reference/protocol.md "Signatures". Tests run the same vectors through both twins.
 */
import {
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  sign as nodeSign,
  timingSafeEqual,
  verify as nodeVerify,
} from 'node:crypto'
import { BoundedCache, concatBytes, toHex } from '@cipherlog/core'
import { sha256 } from '../hash/digest.ts'
import { loadNativeTables, type NativeTables } from './tables/native.ts'

/** DER in front of the 32 raw bytes (RFC 8410 §7 and §4). */
const pkcs8Prefix = Uint8Array.from([
  0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
])
const spkiPrefix = Uint8Array.from([0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00])

interface KeyPair {
  readonly privateKey: KeyObject
  readonly publicKey: Uint8Array
}

/** Keyed by the seed's digest, so that no secret becomes a key of a map. A process signs with few keys. */
const keyPairs = new BoundedCache<string, KeyPair>(64)

/** Keyed by the caller's array, which saves a digest for each signature. The copy shows if the array was overwritten. */
const keyPairsOfArrays = new WeakMap<Uint8Array, { readonly seed: Uint8Array; readonly pair: KeyPair }>()

function keyPairOf(secretKey: Uint8Array): KeyPair {
  const known = keyPairsOfArrays.get(secretKey)
  if (known !== undefined && timingSafeEqual(known.seed, secretKey)) return known.pair
  const pair = keyPairOfSeed(secretKey)
  keyPairsOfArrays.set(secretKey, { seed: new Uint8Array(secretKey), pair })
  return pair
}

function keyPairOfSeed(secretKey: Uint8Array): KeyPair {
  const id = toHex(sha256(secretKey))
  let pair = keyPairs.get(id)
  if (pair === undefined) {
    const der = concatBytes(pkcs8Prefix, secretKey)
    const privateKey = createPrivateKey({ key: der as Buffer, format: 'der', type: 'pkcs8' })
    der.fill(0)
    const spki = createPublicKey(privateKey).export({ format: 'der', type: 'spki' })
    pair = { privateKey, publicKey: new Uint8Array(spki.subarray(spkiPrefix.length)) }
    keyPairs.set(id, pair)
  }
  return pair
}

/** The public key of a 32-byte seed (RFC 8032 §5.1.5), in memory of its own. */
export function publicKeyOfSeed(secretKey: Uint8Array): Uint8Array {
  return keyPairOf(secretKey).publicKey.slice()
}

/** The signature of `message` (RFC 8032 §5.1.6), 64 bytes R ‖ S. */
export function signWithSeed(secretKey: Uint8Array, message: Uint8Array): Uint8Array {
  return new Uint8Array(nodeSign(null, message, keyPairOf(secretKey).privateKey))
}

/** A verifier of 64-byte signatures by `publicKey`, which must have passed `checkPublicKey`. */
export function verifierFor(publicKey: Uint8Array): (message: Uint8Array, signature: Uint8Array) => boolean {
  const der = concatBytes(spkiPrefix, publicKey) as Buffer
  // Most keys of a registry are only checked, and parsing one costs more than that check.
  let key: KeyObject | undefined
  return (message, signature) => {
    key ??= createPublicKey({ key: der, format: 'der', type: 'spki' })
    return nodeVerify(null, message, key, signature)
  }
}

let loaded: { readonly native: NativeTables | undefined } | undefined

/** True if native code finds that 32 bytes are a valid public key. In all other cases the reference decides. */
export function passesFastCheck(publicKey: Uint8Array): boolean {
  loaded ??= { native: loadNativeTables() }
  return loaded.native?.hasPrimeOrder(publicKey) ?? false
}
