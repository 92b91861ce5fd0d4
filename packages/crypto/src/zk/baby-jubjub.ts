/**
 * The subgroup of prime order of Baby Jubjub, twice: with sums of points in WebAssembly, and on noble.
 *
 * Invariant: both give the same points, so a proof that one accepts is accepted by the other.
 */
import { interleavedMSMUnsafe, pippenger } from '@noble/curves/abstract/curve.js'
import { FpIsSquare } from '@noble/curves/abstract/modular.js'
import { babyjubjub } from '@noble/curves/misc.js'
import { bigintToBytes, BoundedCache, bytesToBigint, toHex, utf8 } from '@cipherlog/core'
import {
  checkElgamalPublicKey,
  decodeElgamalPoint,
  elgamalPointBytes,
  encodeElgamalPoint,
} from '../evaluate/elgamal/point.ts'
import { labelledHash, labels } from '../hash/index.ts'
import type { Group, Point, Term } from './group.ts'
import { PointSums } from './point-sums.ts'
import { SecretField } from './secret.ts'
import { refuseRuntime } from '../unsupported-runtime.ts'

const Curve = babyjubjub.Point
const { Fn, Fp } = Curve

const secrets = new SecretField(Fn.ORDER)
/** G and the hashed generators, which recur in every proof. */
const fixed = new Set<Point>([Curve.BASE])
const generators = new Map<string, Point>()
const registered = new BoundedCache<string, Point>(256)
/** From this many points on, buckets are faster than a table for each point. */
const bucketsFrom = 200

/** The reference for tests, for auditors without WebAssembly, and to confirm a failure. Its time depends on secrets. */
export const babyJubjubOnNoble: Group = groupWith({
  sum: sumOnNoble,
  secretSum: (terms) => sumOnNoble(terms.map(([factor, point]) => [factor.reveal(), point])),
})

let started: { readonly group: Group; readonly isFast: boolean } | undefined

function start(): NonNullable<typeof started> {
  let sums: PointSums
  try {
    sums = new PointSums((point) => fixed.has(point))
  } catch (cause) {
    // A replica must reach the verdict of the others on any processor. A prover would show its secrets in noble's time.
    return { group: groupWith({ sum: sumOnNoble, secretSum: () => refuseRuntime(cause) }), isFast: false }
  }
  const group = groupWith({ sum: (terms) => sums.sum(terms), secretSum: (terms) => sums.secretSum(terms) })
  return { group, isFast: true }
}

/** The group for provers and replicas. The first call in a thread starts the program. Without it, the group only verifies. */
export function babyJubjub(): Group {
  return (started ??= start()).group
}

/** False where WebAssembly or its SIMD instructions are missing. */
export function hasFastProofs(): boolean {
  return (started ??= start()).isFast
}

/**
 * The point of a public key. Equal bytes give the same object, so that a batch has one term for it.
 * @throws DecodeError as {@link checkElgamalPublicKey}.
 */
export function registeredPoint(bytes: Uint8Array): Point {
  const name = toHex(bytes)
  let point = registered.get(name)
  if (point === undefined) registered.set(name, (point = Curve.fromAffine(checkElgamalPublicKey(bytes))))
  return point
}

function groupWith({ sum, secretSum }: Pick<Group, 'sum' | 'secretSum'>): Group {
  const vector = (letter: string, length: number) => Array.from({ length }, (_, i) => generator(`${letter}${i}`))
  const eighths = new WeakMap<Point, Point>()
  return {
    Fn,
    secrets,
    G: Curve.BASE,
    get H() {
      return generator('blinding')
    },
    generators: (count) => [vector('g', count), vector('h', count)],
    sum,
    secretSum,
    isIdentity: (point) => point.is0(),
    cofactor: 8n,
    overCofactor(point) {
      if (!eighths.has(point)) eighths.set(point, sum([[Fn.inv(8n), point]]))
      return eighths.get(point)!
    },
    pointBytes: elgamalPointBytes,
    encodePoint: (point) => encodeElgamalPoint(point.toAffine()),
    decodeTimesCofactor: (bytes) => timesEight(Curve.fromAffine(decodeElgamalPoint(bytes))),
    encodeScalar: (n) => bigintToBytes(n, 32),
    decodeScalar: bytesToBigint,
  }
}

function sumOnNoble(terms: readonly Term[]): Point {
  if (terms.length === 0) return Curve.ZERO
  const [factors, points] = [terms.map(([factor]) => Fn.create(factor)), terms.map(([, point]) => point)]
  return points.length < bucketsFrom
    ? interleavedMSMUnsafe(Curve, points, 5)(factors)
    : pippenger(Curve, points, factors)
}

function timesEight(point: Point): Point {
  return point.double().double().double()
}

function generator(name: string): Point {
  let point = generators.get(name)
  if (point === undefined) {
    generators.set(name, (point = hashToCurve(name)))
    fixed.add(point)
  }
  return point
}

/** 8·(x, y) for the first hashed y that a point has, and the even x (docs/reference/protocol.md "Range proofs"). */
function hashToCurve(name: string): Point {
  const { a, d } = Curve.CURVE()
  for (let attempt = 0; ; attempt++) {
    const y = Fp.create(bytesToBigint(labelledHash(labels.generator, utf8(`${name}/${attempt}`))))
    const xSquared = Fp.div(Fp.create(1n - y * y), Fp.create(a - d * y * y))
    if (!FpIsSquare(Fp, xSquared)) continue
    const x = Fp.sqrt(xSquared)
    return timesEight(Curve.fromAffine({ x: x % 2n === 0n ? x : Fp.neg(x), y }))
  }
}
