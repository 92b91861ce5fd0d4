/**
 * The public arithmetic of a key that is shared among trustees: Feldman commitments (Feldman, 1987), and the opening of a
 * ciphertext from decryption shares (Desmedt and Frankel, 1989). Trustee i, counted from 0, holds the value of the
 * polynomial at i + 1.
 *
 * Points are 64 bytes x ‖ y. Callers have checked that they are in the subgroup. Time depends on the inputs.
 */
import type { EdwardsPoint } from '@noble/curves/abstract/edwards.js'
import { babyjubjub } from '@noble/curves/misc.js'
import { decodeElgamalPoint, elgamalPointBytes, encodeElgamalPoint } from './point.ts'

const { Point } = babyjubjub
const { Fn } = Point

const pointAt = (bytes: Uint8Array, at = 0): EdwardsPoint => Point.fromAffine(decodeElgamalPoint(bytes, at))

/** @throws DecodeError as {@link decodeElgamalPoint}. */
export function sumOfPoints(points: readonly Uint8Array[]): Uint8Array {
  return encodeElgamalPoint(points.reduce((sum, point) => sum.add(pointAt(point)), Point.ZERO).toAffine())
}

/**
 * share·G for the share of a trustee.
 * @param commitments - to the coefficients of the polynomial, the constant first.
 */
export function publicShareOf(commitments: readonly Uint8Array[], trustee: number): Uint8Array {
  const x = BigInt(trustee + 1)
  const value = commitments.reduceRight((sum, point) => sum.multiplyUnsafe(x).add(pointAt(point)), Point.ZERO)
  return encodeElgamalPoint(value.toAffine())
}

/**
 * Opens a ciphertext of a small number.
 * @param shares - share·c1 by trustee, of as many trustees as the threshold demands.
 * @returns undefined unless the number is from 0 to `max`. The search takes one addition for each candidate.
 */
export function openWithShares(
  ciphertext: Uint8Array,
  shares: ReadonlyMap<number, Uint8Array>,
  max: number,
): number | undefined {
  const xs = [...shares.keys()].map((trustee) => BigInt(trustee + 1))
  let rest = pointAt(ciphertext, elgamalPointBytes)
  for (const [i, share] of [...shares.values()].entries()) {
    rest = rest.subtract(pointAt(share).multiplyUnsafe(lagrangeAtZero(xs, xs[i]!)))
  }
  for (let number = 0; number <= max; number++, rest = rest.subtract(Point.BASE)) if (rest.is0()) return number
  return undefined
}

function lagrangeAtZero(xs: readonly bigint[], own: bigint): bigint {
  const others = xs.filter((x) => x !== own)
  const product = (factors: readonly bigint[]): bigint => Fn.create(factors.reduce((all, factor) => all * factor, 1n))
  return Fn.div(product(others), product(others.map((x) => x - own)))
}
