import { babyjubjub } from '@noble/curves/misc.js'
import { byForm } from '@cipherlog/testkit/long-form'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { babyJubjub, babyJubjubOnNoble as noble } from './baby-jubjub.ts'
import type { Point, SecretTerm, Term } from './group.ts'

const fast = babyJubjub()
const { Fn, G, H, secrets } = fast
const { ZERO } = babyjubjub.Point
const [g, h] = fast.generators(32)

/** With and without a table, affine and projective, equal and opposite. */
const points = [G, H, g[0]!, h[31]!, ZERO, G.negate(), G.double(), H.add(G), G.add(H), H.multiplyUnsafe(Fn.ORDER / 3n)]
/** Digits at both ends of their range, for each width. */
const factors = [0n, 1n, -1n, 8n, 128n, Fn.ORDER, 2n ** 250n, 2n ** 250n - 1n, ...['7', '8', '7f', '80'].map(repeated)]
const term = fc.tuple(
  fc.oneof(fc.constantFrom(...factors), fc.bigInt(-(2n ** 300n), 2n ** 300n)),
  fc.nat(points.length - 1),
)
const termsOf = (drawn: readonly [bigint, number][]): Term[] => drawn.map(([factor, i]) => [factor, points[i]!])

function repeated(digits: string): bigint {
  return BigInt(`0x${digits.repeat(62 / digits.length)}`)
}

function oneByOne(terms: readonly Term[]): Point {
  return terms.reduce((sum, [factor, point]) => sum.add(point.multiplyUnsafe(Fn.create(factor))), ZERO)
}

test('public and secret sums in WebAssembly match noble', async () => {
  const agrees = (terms: readonly Term[]): void => {
    const secret = terms.map(([factor, point]): SecretTerm => [secrets.of(factor), point])
    const sums = [fast.sum(terms), fast.secretSum(secret), noble.secretSum(secret)]
    expect(sums.map(fast.encodePoint)).toEqual(Array(3).fill(fast.encodePoint(oneByOne(terms))))
  }
  agrees([])
  for (const factor of factors) agrees(termsOf([[factor, 0], [factor, 7]])) // prettier-ignore
  const property = fc.property(fc.array(term, { maxLength: 6 }), (drawn) => agrees(termsOf(drawn)))
  await fc.assert(property, { numRuns: byForm(10, 300) })
})

test('a scalar that is marked as a single bit gives the same sum', () => {
  const bits = secrets.ofSmall(0b0110).bits(4)
  const terms = bits.map((bit, i): SecretTerm => [bit, g[i]!, 'bit'])
  expect(fast.secretSum([[secrets.of(-5n), H], ...terms]).equals(oneByOne([[-5n, H], [1n, g[1]!], [1n, g[2]!]]))).toBe(true) // prettier-ignore
})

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

test('sums are correct for each bucket width', () => [7, 17, 41, 97, 225, 513].forEach(agreesFor))

test('a secret sum is correct at its maximum number of terms', () => {
  const ones = (count: number) => Array.from({ length: count }, (): SecretTerm => [secrets.of(1n), G])
  expect(fast.secretSum(ones(160)).equals(G.multiplyUnsafe(160n))).toBe(true)
  expect(() => fast.secretSum(ones(161))).toThrow(RangeError)
})

test('the generators are distinct and have the prime order', () => {
  const all = [G, H, ...g, ...h, ZERO]
  expect(new Set(all.map(({ y }) => y)).size).toBe(all.length)
  expect(all.every((point) => point.isTorsionFree())).toBe(true)
})
