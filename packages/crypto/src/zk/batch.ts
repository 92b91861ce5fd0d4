/**
 * Checks the equations of many proofs by one sum of points. Each equation gets a weight of 128 bits (Bellare, Garay and
 * Rabin, "Fast batch verification for modular exponentiation and digital signatures", 1998).
 *
 * Invariant: the weights are hashed from the whole transcripts of all proofs, and all points have the prime order. So a false
 * equation passes with a probability of 2^−128, and batches never change a verdict.
 */
import { bigintToBytes, bytesToBigint, DecodeError, writeU32 } from '@cipherlog/core'
import { labelledHash, labels, sha256Of } from '../hash/index.ts'
import type { Group, Point, Term } from './group.ts'
import { scalarBytes, type ProofReader } from './transcript.ts'

const weightBytes = 16

/** A well-formed proof, which holds if each equation's sum is the identity. */
export interface ReadProof<P = Point> {
  readonly equations: readonly (readonly Term<P>[])[]
  /** Depends on the statement and on every byte of the proof. */
  readonly digest: Uint8Array
}

/** Runs a function that reads a whole proof. Undefined if the proof or its statement is malformed. */
export function readProof<P>(read: () => ProofReader<P>): ReadProof<P> | undefined {
  try {
    const from = read()
    return { equations: from.end(), digest: bigintToBytes(from.transcript.challenge('weights'), scalarBytes) }
  } catch (error) {
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

/** Whether all proofs are well-formed and hold. */
export function allHold<P>(group: Group<P>, proofs: readonly (ReadProof<P> | undefined)[]): boolean {
  if (!proofs.every((proof) => proof !== undefined)) return false
  const seed = labelledHash(labels.batchSeed, ...proofs.map(({ digest }) => digest))
  const number = new Uint8Array(4)
  const factors = new Map<P, bigint>()
  for (const [i, terms] of proofs.flatMap(({ equations }) => equations).entries()) {
    writeU32(number, 0, i)
    const weight = bytesToBigint(sha256Of(seed, number).subarray(0, weightBytes))
    for (const [factor, point] of terms) factors.set(point, (factors.get(point) ?? 0n) + weight * factor)
  }
  return group.isIdentity(group.sum(Array.from(factors, ([point, factor]) => [factor, point])))
}
