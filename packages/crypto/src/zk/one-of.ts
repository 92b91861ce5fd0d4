/**
 * The proof that an ElGamal ciphertext holds one of a few numbers: a proof of equal logarithms for each number (Chaum and
 * Pedersen, "Wallet databases with observers", 1992), of which all but one are simulated (Cramer, Damgård and Schoenmakers,
 * "Proofs of partial knowledge", 1994). It sends its commitments, so that proofs can be checked in batches.
 *
 * Invariant: the prover does the same operations for the true number and for the simulated ones. The key and the
 * ciphertext must be in the transcript already.
 */
import type { Point, Term } from './group.ts'
import type { Secret } from './secret.ts'
import type { ProofReader, ProofWriter } from './transcript.ts'

/** The numbers from `least` to `most`, both included. */
export interface Choices {
  readonly least: number
  readonly most: number
}

const numbersOf = ({ least, most }: Choices): bigint[] =>
  Array.from({ length: most - least + 1 }, (_, i) => BigInt(least + i))

/** Proves the ciphertext (r·G, m·G + r·key). If m is none of the numbers, the proof does not hold. */
export function proveOneOf(out: ProofWriter, key: Point, choices: Choices, m: Secret, r: Secret): void {
  const { G, secrets } = out.group
  out.transcript.begin('one-of', choices.least, choices.most)
  const cases = numbersOf(choices).map((number) => {
    const [nonce, simulated, distance] = [out.randomSecret(), out.randomSecret(), m.minus(secrets.of(number))]
    out.secretPoint('a', [[nonce, G]])
    out.secretPoint('b', [
      [nonce, key],
      [simulated.times(distance), G],
    ])
    return { nonce, simulated, isTrue: distance.isZero() }
  })
  // The true case has the distance 0, so its commitment fits any challenge. It takes what the others leave over.
  const rest = cases.reduce((left, { simulated }) => left.minus(simulated), secrets.of(out.transcript.challenge('c')))
  const parts = cases.map(({ simulated, isTrue }) => simulated.plus(isTrue.times(rest)))
  for (const part of parts.slice(1)) out.scalar('part', part.reveal())
  for (const [i, { nonce }] of cases.entries()) out.scalar('v', nonce.minus(parts[i]!.times(r)).reveal())
}

/** Reads the proof for the sum of these ciphertexts. */
export function readOneOf(
  from: ProofReader,
  key: Point,
  choices: Choices,
  ciphertexts: readonly { readonly c1: Point; readonly c2: Point }[],
): void {
  const { G } = from.group
  from.transcript.begin('one-of', choices.least, choices.most)
  const cases = numbersOf(choices).map((number) => ({ number, a: from.point('a'), b: from.point('b') }))
  const challenge = from.transcript.challenge('c')
  const others = cases.slice(1).map(() => from.scalar('part'))
  const parts = [others.reduce((left, part) => left - part, challenge), ...others]
  for (const [i, { number, a, b }] of cases.entries()) {
    const [part, v] = [parts[i]!, from.scalar('v')]
    from.expectZero([[1n, a], [-v, G], ...ciphertexts.map(({ c1 }): Term => [-part, c1])])
    from.expectZero([[1n, b], [-v, key], [part * number, G], ...ciphertexts.map(({ c2 }): Term => [-part, c2])])
  }
}
