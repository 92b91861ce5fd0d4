/**
 * Names of cells, sealed to the readers (docs/reference/formats/command-arguments.md): hashed Diffie-Hellman on Baby Jubjub with the
 * ElGamal key of a key version. The name key does not open them, because all writers have it, and a cell may be named after
 * somebody else's customer.
 *
 * A client has one key pair for all names that it seals to a key version, so a reader computes one agreement (2 ms) for all
 * of them. Invariant: the key that seals a name follows from the stored key of its cell, so it seals this one name, and the
 * fixed nonce never repeats under a key.
 */
import { aesGcmOpen, aesGcmSeal } from '#symmetric'
import { babyjubjub } from '@noble/curves/misc.js'
import { CipherlogError, emptyBytes, unlessThrown, utf8, utf8ToString } from '@cipherlog/core'
import { checkElgamalPublicKey, encodeElgamalPoint } from '../evaluate/elgamal/index.ts'
import { cborArray } from '../hash/cbor-array.ts'
import { labelledMac, labels, sha256 } from '../hash/index.ts'
import { isExternalKey, signLabelled } from '../signature/index.ts'
import { type ElgamalKeyPair, elgamalSecretScalar, generateElgamalKey } from './elgamal.ts'

const [paddedBytesMin, paddedBytesMax] = [64, 1024]
const nonceZero = new Uint8Array(12)
/** No UTF-8 text has this byte. */
const filler = 0xff

/** The key agreement between a writer and the readers of a key version. */
export interface CellNameAgreement {
  /** The writer's public key, 64 bytes, which is stored with each name. */
  readonly ephemeral: Uint8Array
  /** Secret, 64 bytes. */
  readonly shared: Uint8Array
}

/**
 * The writer's side of the agreement.
 * @param publicKey - ElGamal key of the readers, 64 bytes.
 * @param secretKey - any secret of the client, such as its signing key.
 * @throws DecodeError if the public key is not valid.
 */
export function agreeWithReaders(publicKey: Uint8Array, secretKey: Uint8Array): CellNameAgreement {
  // A key in a token yields no secret except its signatures. They are deterministic, and this one is never published.
  const secret = isExternalKey(secretKey) ? sha256(signLabelled(secretKey, labels.cellName, publicKey)) : secretKey
  const own = derivedKey(secret, [publicKey])
  return { ephemeral: own.publicKey, shared: product(own.secretKey, publicKey) }
}

/**
 * The reader's side of the agreement. @throws DecodeError if the ephemeral key, which is attacker-controlled, is not
 * valid.
 */
export function agreeWithWriter(secretKey: Uint8Array, ephemeral: Uint8Array): CellNameAgreement {
  return { ephemeral, shared: product(secretKey, ephemeral) }
}

/** The point is checked first: one outside the subgroup would show a part of the secret key. */
function product(secretKey: Uint8Array, point: Uint8Array): Uint8Array {
  const checked = babyjubjub.Point.fromAffine(checkElgamalPublicKey(point))
  return encodeElgamalPoint(checked.multiply(elgamalSecretScalar(secretKey)).toAffine())
}

/**
 * Derives the ElGamal key pair for names from a secret key of another suite, so every holder of that key can open the
 * names.
 */
export function cellNameKeyOf(secretKey: Uint8Array): ElgamalKeyPair {
  return derivedKey(secretKey, [])
}

function derivedKey(secret: Uint8Array, context: readonly Uint8Array[]): ElgamalKeyPair {
  const bytes = labelledMac(secret, labels.cellName, cborArray(...context))
  // Below 2^250, as the randomness of a ciphertext.
  bytes[0]! &= 0x03
  return generateElgamalKey({ bytes: () => bytes })
}

/**
 * Servers learn in which of five ranges the length of a name is.
 * @param key - the stored key of the cell.
 * @returns 80, 144, 272, 528 or 1,040 bytes. @throws RangeError if the name has more than 1,024 bytes of UTF-8.
 */
export function sealCellName(agreement: CellNameAgreement, key: Uint8Array, name: string): Uint8Array {
  const text = utf8(name)
  if (text.length > paddedBytesMax) throw new RangeError(`a name has at most ${paddedBytesMax} bytes`)
  let padded = paddedBytesMin
  while (padded < text.length) padded *= 2
  const plaintext = new Uint8Array(padded).fill(filler)
  plaintext.set(text)
  return aesGcmSeal(keyOf(agreement, key), nonceZero, emptyBytes, plaintext)
}

/**
 * The name, or undefined if these bytes hold none. Its writer may have sealed any text: compare the stored key of the result.
 */
export function openCellName(agreement: CellNameAgreement, key: Uint8Array, sealed: Uint8Array): string | undefined {
  const plaintext = aesGcmOpen(keyOf(agreement, key), nonceZero, emptyBytes, sealed)
  if (plaintext === undefined) return undefined
  const end = plaintext.indexOf(filler)
  return unlessThrown(CipherlogError, () => utf8ToString(end === -1 ? plaintext : plaintext.subarray(0, end)))
}

function keyOf({ ephemeral, shared }: CellNameAgreement, key: Uint8Array): Uint8Array {
  return labelledMac(shared, labels.cellName, cborArray(ephemeral, key))
}
