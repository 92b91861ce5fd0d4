// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * A participant multiplies the points of the file by new secrets, and passes the result on. For a point outside the group,
 * the result would reveal the secret (invalid curve and small subgroup attacks), and snarkjs checks no points. So every
 * point is checked before it is multiplied.
 */
import { randomBytes } from 'node:crypto'
import type { Curve, Group } from 'snarkjs'
import { badFile, fieldOrder, g1Bytes, g2Bytes } from './sections.ts'

/** r, the order of both groups. */
export const groupOrder = 21888242871839275222246405745257275088548364400416034343698204186575808495617n
/**
 * A point of the curve over Fp2 may have a part outside the group, of order 10,069 or more. One random sum misses it
 * with that chance.
 */
const sums = 10

/** @throws CipherlogError `ERR_CEREMONY_FILE` */
export async function checkPoints(
  curve: Curve,
  { g1, g2 }: { readonly g1: readonly Uint8Array[]; readonly g2: readonly Uint8Array[] },
): Promise<void> {
  for (const points of g1) checkCurve(curve.G1, points, g1Bytes)
  for (const points of g2) {
    checkCurve(curve.G2, points, g2Bytes)
    for (let i = 0; i < sums; i++) {
      const scalars = new Uint8Array(randomBytes((4 * points.length) / g2Bytes))
      const sum = await curve.G2.multiExpAffine(new Uint8Array(points), scalars)
      if (!curve.G2.isZero(curve.G2.timesScalar(sum, groupOrder))) throw outside()
    }
  }
}

function checkCurve(group: Group, points: Uint8Array, pointBytes: number): void {
  for (let at = 0; at < points.length; at += pointBytes) {
    const point = points.slice(at, at + pointBytes)
    for (let x = 0; x < pointBytes; x += 32) if (!isBelowOrder(point, x)) throw outside()
    if (!group.isValid(point)) throw outside()
  }
}

/** Little-endian. */
function isBelowOrder(point: Uint8Array, start: number): boolean {
  for (let i = 31; i >= 0; i--) {
    const difference = point[start + i]! - fieldOrder[i]!
    if (difference !== 0) return difference < 0
  }
  return false
}

const outside = () => badFile('has points outside the group, which could reveal the secret of a participant')
