/**
 * The range proof of Bünz, Bootle, Boneh, Poelstra, Wuille and Maxwell, "Bulletproofs" (ePrint 2017/1066), sections 4.2 and
 * 4.3, over any group of prime order. It shows that each commitment V = m·G + γ·H holds an m in [0, 2^bits). Names are the
 * paper's, and labels are those of dalek's implementation.
 *
 * The commitments must be in the transcript already. Their number and `bits` are powers of two.
 */
import type { Group, SecretTerm, Term } from './group.ts'
import type { Secret } from './secret.ts'
import { demand, type ProofReader, type ProofWriter } from './transcript.ts'

type Scalars = Pick<Group, 'Fn'>

/** The secrets of a commitment. */
export interface Opening {
  readonly m: Secret
  readonly gamma: Secret
}

/** An m outside the range gives a proof that does not hold. */
export function proveRange<P>(out: ProofWriter<P>, bits: number, openings: readonly Opening[]): void {
  const { group, transcript } = out
  const { Fn, G, H, secrets } = group
  const size = bits * openings.length
  const [g, h] = group.generators(size)
  const random = () => out.randomSecret()
  const one = secrets.of(1n)
  const sendCoefficient = (label: string, t: Secret, tau: Secret) => out.secretPoint(label, termsOf([t, tau], [G, H]))

  const aL = openings.flatMap(({ m }) => m.bits(bits))
  const aR = aL.map((bit) => bit.minus(one))
  const [alpha, rho, sL, sR] = [random(), random(), aL.map(random), aR.map(random)]
  transcript.begin('range', bits, openings.length)
  // ⟨aR, h⟩ is ⟨aL, h⟩ − Σh, so that every factor of a generator is a bit.
  const ofBits = aL.flatMap((bit, i) => [g[i]!, h[i]!].map((point): SecretTerm<P> => [bit, point, 'bit']))
  out.secretPoint('A', [[alpha, H], [secrets.of(-1n), group.sum(h.map((point) => [1n, point]))], ...ofBits])
  out.secretPoint('S', termsOf([rho, ...sL, ...sR], [H, ...g, ...h]))
  const [y, z] = [transcript.challenge('y'), transcript.challenge('z')]

  // l(X) = l0 + sL·X and r(X) = r0 + r1·X
  const operands = (numbers: bigint[]) => numbers.map((n) => secrets.of(n))
  const zPowers = powers(group, z, openings.length, Fn.sqr(z))
  const [yPowers, places] = [operands(powers(group, y, size)), operands(placeValues(group, zPowers, bits))]
  const zOperand = secrets.of(z)
  const l0 = aL.map((bit) => bit.minus(zOperand))
  const r0 = aR.map((bit, i) => yPowers[i]!.times(bit.plus(zOperand)).plus(places[i]!))
  const r1 = sR.map((s, i) => yPowers[i]!.times(s))
  const [tau1, tau2] = [random(), random()]
  sendCoefficient('T_1', secretProduct(l0, r1).plus(secretProduct(sL, r0)), tau1)
  sendCoefficient('T_2', secretProduct(sL, r1), tau2)
  const x = secrets.of(transcript.challenge('x'))

  // The protocol of section 4.1 publishes l and r, so from here on time may depend on them.
  const l = l0.map((n, i) => n.plus(x.times(sL[i]!)).reveal())
  const r = r0.map((n, i) => n.plus(x.times(r1[i]!)).reveal())
  const gammas = openings.map(({ gamma }) => gamma)
  const tauX = tau2
    .times(x)
    .plus(tau1)
    .times(x)
    .plus(secretProduct(operands(zPowers), gammas))
  out.scalar('t_x', innerProduct(l, r))
  out.scalar('t_x_blinding', tauX.reveal())
  out.scalar('e_blinding', alpha.plus(rho.times(x)).reveal())
  proveInnerProduct(out, l, r, y)
}

/** @throws DecodeError if the proof is malformed. */
export function readRange<P>(from: ProofReader<P>, bits: number, commitments: readonly P[]): void {
  const { group, transcript } = from
  const { Fn, G, H } = group
  const size = bits * commitments.length
  const [g, h] = group.generators(size)
  transcript.begin('range', bits, commitments.length)
  const [A, S] = [from.point('A'), from.point('S')]
  const [y, z] = [transcript.challenge('y'), transcript.challenge('z')]
  const [T1, T2] = [from.point('T_1'), from.point('T_2')]
  const x = transcript.challenge('x')
  const [t, tauX, mu] = [from.scalar('t_x'), from.scalar('t_x_blinding'), from.scalar('e_blinding')]
  const w = transcript.challenge('w')
  transcript.begin('inner-product', size)
  const rounds = Array.from({ length: Math.log2(size) }, () => ({
    L: from.point('L'),
    R: from.point('R'),
    u: transcript.challenge('u'),
  }))
  const [a, b] = [from.scalar('ipp_a'), from.scalar('ipp_b')]
  demand(![x, y, z, w, ...rounds.map(({ u }) => u)].includes(0n))

  // t is the value of the committed polynomial at x.
  const zPowers = powers(group, z, commitments.length, Fn.sqr(z))
  const delta = (z - z * z) * total(powers(group, y, size)) - z * total(zPowers) * (2n ** BigInt(bits) - 1n)
  from.expectZero(termsOf([delta - t, -tauX, x, x * x, ...zPowers], [G, H, T1, T2, ...commitments]))

  // t is the inner product of l and r: all rounds in one sum, as in section 6.2.
  const terms: Term<P>[] = termsOf([1n, x, -mu, w * (t - a * b)], [A, S, H, G])
  const [yInverse, ...inverses] = Fn.invertBatch([y, ...rounds.map(({ u }) => u)])
  let s = [1n]
  for (const [k, { L, R, u }] of rounds.entries()) {
    terms.push([Fn.sqr(u), L], [Fn.sqr(inverses[k]!), R])
    s = s.flatMap((n) => [Fn.mul(n, inverses[k]!), Fn.mul(n, u)])
  }
  const [yInverses, places] = [powers(group, yInverse!, size), placeValues(group, zPowers, bits)]
  for (let i = 0; i < size; i++) {
    terms.push([-z - a * s[i]!, g[i]!], [z + yInverses[i]! * (places[i]! - b * s[size - 1 - i]!), h[i]!])
  }
  from.expectZero(terms)
}

/**
 * Protocols 1 and 2 of the paper, with the bases g, y^−i·hᵢ and w·G. The generators are not folded: each keeps a factor
 * instead, so that the sums can use its table.
 */
function proveInnerProduct<P>(out: ProofWriter<P>, l: bigint[], r: bigint[], y: bigint): void {
  const { group, transcript } = out
  const { Fn, G } = group
  const size = l.length
  const [g, h] = group.generators(size)
  const w = transcript.challenge('w')
  transcript.begin('inner-product', size)
  let [a, b] = [l, r]
  let [gFactors, hFactors] = [l.map(() => 1n), powers(group, Fn.inv(y), size)]
  for (let half = size / 2; half >= 1; half /= 2) {
    const left: Term<P>[] = [[w * innerProduct(a.slice(0, half), b.slice(half)), G]]
    const right: Term<P>[] = [[w * innerProduct(a.slice(half), b.slice(0, half)), G]]
    const isUpper = (i: number) => (i & half) !== 0
    for (let i = 0; i < size; i++) {
      const partner = (i % (2 * half)) ^ half
      const [ofG, ofH] = isUpper(i) ? [left, right] : [right, left]
      ofG.push([a[partner]! * gFactors[i]!, g[i]!])
      ofH.push([b[partner]! * hFactors[i]!, h[i]!])
    }
    out.point('L', left)
    out.point('R', right)
    const u = transcript.challenge('u')
    const uInverse = Fn.inv(u)
    a = a.slice(0, half).map((n, i) => Fn.create(n * u + a[half + i]! * uInverse))
    b = b.slice(0, half).map((n, i) => Fn.create(n * uInverse + b[half + i]! * u))
    gFactors = gFactors.map((n, i) => Fn.mul(n, isUpper(i) ? u : uInverse))
    hFactors = hFactors.map((n, i) => Fn.mul(n, isUpper(i) ? uInverse : u))
  }
  out.scalar('ipp_a', a[0]!)
  out.scalar('ipp_b', b[0]!)
}

function termsOf<Factor, P>(factors: readonly Factor[], points: readonly P[]): (readonly [Factor, P])[] {
  return factors.map((factor, i) => [factor, points[i]!])
}

/** first·baseⁱ for i from 0. */
function powers({ Fn }: Scalars, base: bigint, count: number, first = 1n): bigint[] {
  const all = [first]
  while (all.length < count) all.push(Fn.mul(all.at(-1)!, base))
  return all
}

/** z^(2+j)·2^k for bit k of value j. */
function placeValues(group: Scalars, zPowers: readonly bigint[], bits: number): bigint[] {
  return zPowers.flatMap((zPower) => powers(group, 2n, bits, zPower))
}

function total(numbers: readonly bigint[]): bigint {
  return numbers.reduce((sum, n) => sum + n)
}

/** Not reduced. */
function innerProduct(a: readonly bigint[], b: readonly bigint[]): bigint {
  return total(a.map((n, i) => n * b[i]!))
}

function secretProduct(a: readonly Secret[], b: readonly Secret[]): Secret {
  return a.map((n, i) => n.times(b[i]!)).reduce((sum, n) => sum.plus(n))
}
