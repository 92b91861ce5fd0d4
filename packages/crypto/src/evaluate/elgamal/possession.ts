/**
 * Proof of possession of an ElGamal key: a non-interactive Schnorr proof (docs/reference/protocol.md "Possession of ElGamal
 * keys"). 96 bytes T ‖ z with T = k·G (x ‖ y, 64 bytes), e = SHA-256(label ‖ 00 ‖ CBOR[cluster, keyset, keyEpoch, PK,
 * T]) mod L and z = k + e·sk mod L (32 bytes big-endian). The whole statement is hashed, so a proof is valid for one
 * key version only.
 */
import { babyjubjub } from '@noble/curves/misc.js'
import { BoundedCache, bytesToBigint, CipherlogError, equalBytes } from '@cipherlog/core'
import { cborArray } from '../../hash/cbor-array.ts'
import { labelledHash, labels } from '../../hash/index.ts'
import { babyJubjubOrder, checkElgamalPublicKey, elgamalPointBytes, encodeElgamalPoint } from './point.ts'

const { Point } = babyjubjub

export interface ElgamalPopStatement {
  /** 32 bytes. */
  readonly cluster: Uint8Array
  /** 16 bytes. */
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  /** 64 bytes x ‖ y. */
  readonly publicKey: Uint8Array
}

/** Bytes of a proof of possession. */
export const elgamalPopBytes = elgamalPointBytes + 32

/**
 * Challenges and responses of valid proofs. A challenge covers the whole statement. A check takes milliseconds, and
 * each registry proof folds the registry from its first event.
 */
const proven = new BoundedCache<string, true>(1024)

/** e, the challenge for commitment T (64 bytes). */
export function elgamalPopChallenge(statement: ElgamalPopStatement, commitment: Uint8Array): bigint {
  const { cluster, keyset, keyEpoch, publicKey } = statement
  const hashed = cborArray(cluster, keyset, keyEpoch, publicKey, commitment)
  return bytesToBigint(labelledHash(labels.elgamalPop, hashed)) % babyJubjubOrder
}

/**
 * Whether `pop` proves knowledge of the secret of `publicKey`. The key is checked too: it must be canonical, in the
 * subgroup and not the identity. Otherwise PK plus a point of order 2 would pass the equation every second time. False
 * on malformed bytes.
 */
export function verifyElgamalPop(statement: ElgamalPopStatement, pop: Uint8Array): boolean {
  if (pop.length !== elgamalPopBytes) return false
  const commitment = pop.subarray(0, elgamalPointBytes)
  const z = bytesToBigint(pop.subarray(elgamalPointBytes))
  if (z >= babyJubjubOrder) return false
  const e = elgamalPopChallenge(statement, commitment)
  const id = `${e} ${z}`
  if (proven.get(id) === true) return true
  let publicKey
  try {
    publicKey = checkElgamalPublicKey(statement.publicKey)
  } catch (error) {
    if (error instanceof CipherlogError) return false
    throw error
  }
  // The bytes of T are compared with z·G − e·PK, so a T that is not canonical or not on the curve cannot pass.
  const expected = Point.BASE.multiplyUnsafe(z).subtract(Point.fromAffine(publicKey).multiplyUnsafe(e))
  if (!equalBytes(encodeElgamalPoint(expected.toAffine()), commitment)) return false
  proven.set(id, true)
  return true
}
