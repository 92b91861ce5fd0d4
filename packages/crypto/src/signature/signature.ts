/**
 * Ed25519 signatures (RFC 8032) under the strict rule of docs/reference/protocol.md "Signatures": A is canonical, in the
 * prime-order subgroup and not the identity; S < L; R is not the identity; and encode(S·B − k·A) equals the R bytes,
 * without cofactor.
 *
 * R ≠ identity is not in any RFC. Newer versions of Node and WebCrypto refuse an R of small order
 * (https://github.com/nodejs/node/pull/64026), and older versions of Node do not. Only one such point, the identity, can
 * satisfy the equation for a checked A. So refusing it here makes all versions agree. No honest nonce is 0.
 *
 * Invariant: every implementation gives the same result for the same bytes, so replicas and auditors agree. That is why
 * `verify` returns false for a bad key, even where a library would accept it.
 */
import { passesFastCheck, publicKeyOfSeed, signWithSeed, verifierFor } from '#ed25519'
import { ed25519 } from '@noble/curves/ed25519.js'
import { BoundedCache, plainBytes, toHex, VerificationError, type Random } from '@cipherlog/core'
import { sha256, sha256Of } from '../hash/digest.ts'
import { labelledBytes } from '../hash/labelled.ts'
import type { Label } from '../hash/labels.ts'
import { externalKey } from './external-keys.ts'

export interface SigningKeyPair {
  /** The 32-byte seed (RFC 8032 calls it the private key), or a reference to an external key (external-keys.ts). */
  readonly secretKey: Uint8Array
  /** The 32-byte encoding of A. */
  readonly publicKey: Uint8Array
}

/** Verifies 64-byte signatures under one valid key. */
export type Verifier = (message: Uint8Array, signature: Uint8Array) => boolean

/** Faster verification for keys that sign often (tables/key-tables.ts). Keys have 32 bytes, and signatures 64. */
export interface Tables {
  /** The verdict; undefined if the key has no table. */
  verify(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean | undefined
  /** Reports that `verifier` accepted a signature. Only this gives a key a table, so such a key passed the check. */
  countGood(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array, verifier: Verifier): void
}

/** The tables for all signatures. Only the process of a node has them. */
let nodeTables: Tables | undefined

/**
 * Verifiers of keys that passed the check, which takes up to a few milliseconds. The number is bounded, because keys come
 * from outside.
 */
const verifiers = new BoundedCache<string, Verifier>(4096)

/**
 * Digests of keys, signatures and messages that verified. The same ones are checked again often: each registry proof
 * folds the registry from its first event, and a bundle is checked at admission and when it is applied. Failures are
 * not kept, so invalid signatures cannot push out valid ones.
 */
const verified = new BoundedCache<string, true>(8192)

/** A fresh key pair. */
export function generateSigningKey(random: Random): SigningKeyPair {
  const secretKey = random.bytes(32)
  return { secretKey, publicKey: publicKeyOf(secretKey) }
}

/** The 32-byte public key of a 32-byte seed, or of an external key. @throws RangeError on another length. */
export function publicKeyOf(secretKey: Uint8Array): Uint8Array {
  return externalKey(secretKey)?.publicKey.slice() ?? publicKeyOfSeed(checkedSeed(secretKey))
}

/** The 64-byte signature R ‖ S of `message`; deterministic. @throws RangeError if the seed is not 32 bytes. */
export function sign(secretKey: Uint8Array, message: Uint8Array): Uint8Array {
  return externalKey(secretKey)?.sign(message) ?? signWithSeed(checkedSeed(secretKey), plainBytes(message))
}

/** Whether `signature` is valid for `message` under `publicKey`. Malformed bytes give false and never an exception. */
export function verify(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  if (publicKey.length !== 32 || signature.length !== 64 || startsWithIdentity(signature)) return false
  // A table is cheap enough that its verdicts are not remembered.
  const verdict = nodeTables?.verify(publicKey, message, signature)
  if (verdict !== undefined) return verdict
  // Key and signature have fixed lengths, so the digest covers exactly one triple.
  const id = toHex(sha256Of(publicKey, signature, message))
  if (verified.get(id) === true) return true
  const verifier = verifierOf(publicKey)
  if (typeof verifier === 'string' || !verifier(plainBytes(message), plainBytes(signature))) return false
  verified.set(id, true)
  nodeTables?.countGood(publicKey, message, signature, verifier)
  return true
}

/** Sets the tables of this thread. The package exports it only through tables/index.ts. */
export function useTables(next: Tables | undefined): void {
  nodeTables = next
}

/** The verifier of a key, or a text that says what is wrong with the key. */
function verifierOf(publicKey: Uint8Array): Verifier | string {
  const id = toHex(publicKey)
  const known = verifiers.get(id)
  if (known !== undefined) return known
  const problem = problemOfPublicKey(publicKey)
  if (problem !== undefined) return problem
  const verifier = verifierFor(plainBytes(publicKey))
  verifiers.set(id, verifier)
  return verifier
}

/**
 * Checks a key at registration.
 * @throws {@link VerificationError} `ERR_VERIFY_PUBLIC_KEY` unless it is the canonical 32-byte encoding of a
 * point of the prime-order subgroup other than the identity.
 */
export function checkPublicKey(publicKey: Uint8Array): void {
  const verifier = verifierOf(publicKey)
  if (typeof verifier === 'string') {
    throw new VerificationError(
      'ERR_VERIFY_PUBLIC_KEY',
      `The Ed25519 public key ${verifier}; generate it with a standard library and send its 32 bytes.`,
    )
  }
}

/** Signs label ‖ 00 ‖ SHA-256(bytes). */
export function signLabelled(secretKey: Uint8Array, label: Label, bytes: Uint8Array): Uint8Array {
  return sign(secretKey, labelledBytes(label, sha256(bytes)))
}

/** Verifies a signature over label ‖ 00 ‖ SHA-256(bytes), as {@link verify} does. */
export function verifyLabelled(publicKey: Uint8Array, label: Label, bytes: Uint8Array, signature: Uint8Array): boolean {
  return verify(publicKey, labelledBytes(label, sha256(bytes)), signature)
}

/** A signature over label ‖ 00 ‖ SHA-256(bytes), with the key that should have made it. */
export interface LabelledSignature {
  readonly publicKey: Uint8Array
  readonly label: Label
  readonly bytes: Uint8Array
  readonly signature: Uint8Array
}

/** Verifies 64-byte signatures off this thread, by the rule of this module if the key is valid. */
export type VerifyBeside = (publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array) => Promise<boolean>

/**
 * Verifies signatures that {@link verifyLabelled} will be asked about soon. Good ones are remembered. Others are verified
 * again when they are asked for, so a fault of the other library cannot reject a valid signature.
 * Only auditors call this, and they have no tables.
 */
export async function verifyAhead(signatures: readonly LabelledSignature[], beside: VerifyBeside): Promise<void> {
  await Promise.all(
    signatures.map(async ({ publicKey, label, bytes, signature }) => {
      if (signature.length !== 64 || startsWithIdentity(signature) || typeof verifierOf(publicKey) === 'string') return
      const message = labelledBytes(label, sha256(bytes))
      if (await beside(publicKey, message, signature))
        verified.set(toHex(sha256Of(publicKey, signature, message)), true)
    }),
  )
}

/** Whether R is the canonical encoding of the identity, (0, 1): 01 and 31 zero bytes. */
function startsWithIdentity(signature: Uint8Array): boolean {
  if (signature[0] !== 1) return false
  for (let i = 1; i < 32; i++) if (signature[i] !== 0) return false
  return true
}

function checkedSeed(secretKey: Uint8Array): Uint8Array {
  if (secretKey.length !== 32) throw new RangeError(`an Ed25519 secret key is 32 bytes, not ${secretKey.length}`)
  return plainBytes(secretKey)
}

/** Says what is wrong with a public key; undefined if it is valid. */
function problemOfPublicKey(publicKey: Uint8Array): string | undefined {
  if (publicKey.length !== 32) return `has ${publicKey.length} bytes instead of 32`
  if (passesFastCheck(plainBytes(publicKey))) return undefined
  let point
  try {
    point = ed25519.Point.fromBytes(plainBytes(publicKey), false)
  } catch {
    // noble throws plain errors here, for y ≥ p, for a y without x, and for the sign bit on x = 0.
    return 'is not the canonical encoding of a point'
  }
  if (point.is0()) return 'is the identity'
  if (!point.isTorsionFree()) return 'is not in the prime-order subgroup'
  return undefined
}
