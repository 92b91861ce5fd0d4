/**
 * Moves ElGamal sums to another key without opening them (docs/reference/protocol.md "Rekey"). With d = sk′ − sk, a reader of both
 * keys gives the shift E = (d/8 mod L)·c1 of each sum, and the sum becomes (c1, c2 + 8·E). One proof of equal logarithms
 * covers all shifts of a command:
 *
 *     log_G(PK′ − PK) = log_A(B),  A = Σρᵢ·c1ᵢ,  B = Σρᵢ·8·Eᵢ
 *
 * Invariant: multiplying by 8 removes every component outside the subgroup. Without it, points of order 2 in two shifts
 * would cancel in B, and neither sum could be opened again.
 */
import { interleavedMSMUnsafe, normalizeZ } from '@noble/curves/abstract/curve.js'
import { babyjubjub } from '@noble/curves/misc.js'
import { bigintToBytes, bytesToBigint, concatBytes } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '../../hash/index.ts'
import { decodeElgamalCiphertext, encodeElgamalCiphertext } from './ciphertext.ts'
import type { CurvePoint } from './curve-point.ts'
import { babyJubjubOrder, decodeElgamalPoint, elgamalPointBytes, encodeElgamalPoint } from './point.ts'

const { Point } = babyjubjub

/** The statement that the proof of a rekey proves. */
export interface ElgamalRekeyStatement {
  /** PK ‖ PK′, 128 bytes: keys that were checked when they were registered. */
  readonly keys: Uint8Array
  /** The command's context, 32 bytes. */
  readonly context: Uint8Array
  /** c1 ‖ E of each sum, 128 bytes each. */
  readonly shifts: Uint8Array
}
/** Bytes of c1 ‖ E. */
export const rekeyShiftBytes = 2 * elgamalPointBytes
/** Bytes of a proof: challenge ‖ response, each 32 bytes big-endian and below L. */
export const rekeyProofBytes = 64

/** The points of a statement that prover and verifier both need. */
export interface RekeyBatch {
  readonly a: CurvePoint
  readonly b: CurvePoint
  /** The challenge for the commitments T1 and T2. */
  readonly challenge: (t1: CurvePoint, t2: CurvePoint) => bigint
}

/**
 * A and B, with ρᵢ = first 16 bytes, big-endian, of SHA-256(seed ‖ u16 i). The seed is hashed from the whole statement, so
 * nobody can choose a shift after the weights.
 * @throws {@link DecodeError} `ERR_ELGAMAL_*` if a point is malformed.
 */
export function rekeyBatch({ keys, context, shifts }: ElgamalRekeyStatement): RekeyBatch {
  const seed = labelledHash(labels.rekey, keys, context, shifts)
  const [bases, moved, weights]: [CurvePoint[], CurvePoint[], bigint[]] = [[], [], []]
  for (let at = 0, i = 0; at < shifts.length; at += rekeyShiftBytes, i++) {
    bases.push(Point.fromAffine(decodeElgamalPoint(shifts, at)))
    moved.push(timesCofactor(shifts, at + elgamalPointBytes))
    weights.push(bytesToBigint(sha256(concatBytes(seed, Uint8Array.of(i >> 8, i & 0xff))).subarray(0, 16)))
  }
  return {
    a: weightedSum(bases, weights),
    b: weightedSum(moved, weights),
    challenge: (t1, t2) => {
      const [first, second] = normalizeZ(Point, [t1, t2])
      const commitments = [first!, second!].map((point) => encodeElgamalPoint(point.toAffine()))
      return bytesToBigint(sha256(concatBytes(seed, ...commitments))) % babyJubjubOrder
    },
  }
}

/** Public scalars, so time may depend on them. */
function weightedSum(points: CurvePoint[], weights: bigint[]): CurvePoint {
  return interleavedMSMUnsafe(Point, points, 4)(weights)
}

function timesCofactor(bytes: Uint8Array, at = 0): CurvePoint {
  return Point.fromAffine(decodeElgamalPoint(bytes, at)).double().double().double()
}

/** PK′ − PK, which is d·G. */
function keyDifference(keys: Uint8Array): CurvePoint {
  const [before, after] = [decodeElgamalPoint(keys), decodeElgamalPoint(keys, elgamalPointBytes)]
  return Point.fromAffine(after).subtract(Point.fromAffine(before))
}

/**
 * Whether the shifts move their sums from the one key to the other. False on a malformed proof.
 * @throws as {@link rekeyBatch}.
 */
export function verifyElgamalRekey(statement: ElgamalRekeyStatement, proof: Uint8Array): boolean {
  if (proof.length !== rekeyProofBytes) return false
  const [challenge, response] = [bytesToBigint(proof.subarray(0, 32)), bytesToBigint(proof.subarray(32))]
  if (challenge >= babyJubjubOrder || response >= babyJubjubOrder) return false
  const { a, b, challenge: challengeFor } = rekeyBatch(statement)
  const commitment = (base: CurvePoint, multiple: CurvePoint): CurvePoint =>
    base.multiplyUnsafe(response).subtract(multiple.multiplyUnsafe(challenge))
  return challengeFor(commitment(Point.BASE, keyDifference(statement.keys)), commitment(a, b)) === challenge
}

/** Challenge ‖ response. */
export function encodeRekeyProof(challenge: bigint, response: bigint): Uint8Array {
  return concatBytes(bigintToBytes(challenge, 32), bigintToBytes(response, 32))
}

/**
 * The sum under the new key: (c1, c2 + 8·E), 128 bytes.
 * @throws {@link DecodeError} `ERR_ELGAMAL_*` if a point is malformed.
 */
export function shiftElgamal(sum: Uint8Array, shift: Uint8Array): Uint8Array {
  const { c1, c2 } = decodeElgamalCiphertext(sum, { allowIdentity: true })
  return encodeElgamalCiphertext({ c1, c2: Point.fromAffine(c2).add(timesCofactor(shift)).toAffine() })
}
