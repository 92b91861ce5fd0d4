/** Sums of thousands of points. */
import { babyjubjub } from '@noble/curves/misc.js'
import { expect, test } from 'vitest'
import { babyJubjub } from '../baby-jubjub.ts'
import type { Point, Term } from '../group.ts'

const fast = babyJubjub()
const { Fn, G } = fast
const { ZERO } = babyjubjub.Point

function repeated(digits: string): bigint {
  return BigInt(`0x${digits.repeat(62 / digits.length)}`)
}

function oneByOne(terms: readonly Term[]): Point {
  return terms.reduce((sum, [factor, point]) => sum.add(point.multiplyUnsafe(Fn.create(factor))), ZERO)
}

/** Σ (seed·3ⁱ)·(i + 1)·G, whose factor is known. */
function agreesFor(count: number): void {
  const terms: Term[] = []
  let total = 0n
  for (let i = 0, point = G.add(ZERO), factor = repeated('7f'); i < count; i++, point = point.add(G)) {
    terms.push([(factor = Fn.mul(factor, 3n)), point])
    total += factor * BigInt(i + 1)
  }
  expect(fast.sum(terms).equals(oneByOne([[total, G]])), `${count} terms`).toBe(true)
}
test('sums are correct for the widest buckets, and for more terms than one call takes', () =>
  [1153, 2561, 4096, 4097].forEach(agreesFor))
