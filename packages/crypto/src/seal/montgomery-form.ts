/**
 * Points as the programs of native/ take them: in the curve's Montgomery form v² = u³ + 168698·u² + u, with field elements
 * x·2^261 mod p in 9 limbs of 29 bits.
 */
import { normalizeZ } from '@noble/curves/abstract/curve.js'
import type { EdwardsPoint } from '@noble/curves/abstract/edwards.js'
import { babyjubjub } from '@noble/curves/misc.js'

const { Point } = babyjubjub
const { Fp } = Point

export const fieldBytes = 36

export function timesG(factor: bigint): EdwardsPoint {
  return factor < 0n ? Point.BASE.multiplyUnsafe(-factor).negate() : Point.BASE.multiplyUnsafe(factor)
}

/** u = (1 + y) / (1 − y) and v = u / x of each point; undefined for the identity. */
export function montgomeryForms(points: readonly EdwardsPoint[]): ([bigint, bigint] | undefined)[] {
  const affine = normalizeZ(Point, [...points]).map((point) => point.toAffine())
  const inverses = Fp.invertBatch(affine.flatMap(({ x, y }) => [Fp.sub(1n, y), x]))
  return affine.map(({ x, y }, i) => {
    if (x === 0n) return undefined
    const u = Fp.mul(Fp.add(1n, y), inverses[2 * i]!)
    return [u, Fp.mul(u, inverses[2 * i + 1]!)]
  })
}

export function writeField(memory: ArrayBuffer, at: number, value: bigint): void {
  const limbs = new Uint32Array(memory, at, fieldBytes / 4)
  let rest = (value << 261n) % Fp.ORDER
  for (let i = 0; i < limbs.length; i++, rest >>= 29n) limbs[i] = Number(rest & 0x1fff_ffffn)
}

export function writePoint(memory: ArrayBuffer, at: number, [u, v]: readonly [bigint, bigint]): void {
  writeField(memory, at, u)
  writeField(memory, at + fieldBytes, v)
}
