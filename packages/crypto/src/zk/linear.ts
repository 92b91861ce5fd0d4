/**
 * A sigma proof of knowledge of secrets that satisfy linear equations (Camenisch and Stadler, "Proof systems for general
 * statements about discrete logarithms", 1997; Maurer, "Unifying zero-knowledge proofs of knowledge", 2009). It sends its
 * commitments, not its challenge, so that proofs can be checked in batches.
 *
 * The left sides and all bases that are not constants must be in the transcript already.
 */
import type { Point, SecretTerm, Term } from './group.ts'
import type { Secret } from './secret.ts'
import type { ProofReader, ProofWriter } from './transcript.ts'

/** For each equation, its right side Σ secrets[index]·base. Secrets are numbered from 0, without gaps. */
export type Relation<P = Point> = readonly (readonly (readonly [index: number, base: P])[])[]

/** Writes a point for each equation, and a scalar for each secret. */
export function proveLinear<P>(out: ProofWriter<P>, relation: Relation<P>, secrets: readonly Secret[]): void {
  const nonces = secrets.map(() => out.randomSecret())
  out.transcript.begin('linear', relation.length, secrets.length)
  for (const terms of relation) {
    out.secretPoint(
      'K',
      terms.map(([index, base]): SecretTerm<P> => [nonces[index]!, base]),
    )
  }
  const c = out.group.secrets.of(out.transcript.challenge('c'))
  for (const [i, secret] of secrets.entries()) out.scalar('z', nonces[i]!.plus(c.times(secret)).reveal())
}

/** @param lefts - the left side of each equation. */
export function readLinear<P>(from: ProofReader<P>, relation: Relation<P>, lefts: readonly P[]): void {
  const secretCount = 1 + Math.max(...relation.flat().map(([index]) => index))
  from.transcript.begin('linear', relation.length, secretCount)
  const commitments = relation.map(() => from.point('K'))
  const c = from.transcript.challenge('c')
  const responses = Array.from({ length: secretCount }, () => from.scalar('z'))
  for (const [i, terms] of relation.entries()) {
    const right = terms.map(([index, base]): Term<P> => [-responses[index]!, base])
    from.expectZero([[1n, commitments[i]!], [c, lefts[i]!], ...right])
  }
}
