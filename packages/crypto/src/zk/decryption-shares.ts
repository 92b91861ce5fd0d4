/**
 * The proof of a trustee's decryption shares (docs/reference/protocol.md "Polls"): each share is x·c1 for the c1 of one sum,
 * where x·G is the trustee's public share (Chaum and Pedersen, 1992). Only trustees make such a proof, so its prover is
 * in seal/.
 */
import { elgamalCiphertextBytes } from '../evaluate/elgamal/ciphertext.ts'
import { elgamalPointBytes } from '../evaluate/elgamal/point.ts'
import { registeredPoint } from './baby-jubjub.ts'
import type { Group, Point } from './group.ts'
import { readLinear, type Relation } from './linear.ts'
import { readStated } from './stated-points.ts'
import { demand, ProofReader, scalarBytes, transcriptOf, type Transcript } from './transcript.ts'

export interface SharesStatement {
  /** 64 bytes. */
  readonly publicShare: Uint8Array
  /** The command's context, 32 bytes. */
  readonly context: Uint8Array
  /** Ciphertexts of 128 bytes. */
  readonly sums: Uint8Array
}

export interface DecryptionShares {
  /** 64 bytes for each sum. */
  readonly shares: Uint8Array
  readonly proof: Uint8Array
}

/** Each sum has its c1, its share and a commitment. One commitment is for the public share. */
export function sharesProofBytes(sums: number): number {
  return (3 * sums + 1) * elgamalPointBytes + scalarBytes
}

/** Reads a proof for `readProof`. @throws DecodeError if the statement, the shares or the proof are malformed. */
export function readShares(group: Group, statement: SharesStatement, { shares, proof }: DecryptionShares): ProofReader {
  const firsts = firstPointsOf(statement.sums)
  demand(shares.length === firsts.length * elgamalPointBytes)
  const from = new ProofReader(group, sharesTranscript(group, statement), proof)
  // The command names the sums, so the proof must show that their points are in the subgroup.
  const bases = firsts.map((c1) => readStated(from, 'c1', c1))
  const lefts = bases.map((_, i) =>
    readStated(from, 'share', shares.subarray(i * elgamalPointBytes, (i + 1) * elgamalPointBytes)),
  )
  readLinear(from, equalLogarithms(group, bases), [registeredPoint(statement.publicShare), ...lefts])
  return from
}

export function sharesTranscript(group: Group, { context, publicShare, sums }: SharesStatement): Transcript {
  return transcriptOf(group, 'decryption-shares', context, publicShare, sums)
}

export function equalLogarithms({ G }: Group, bases: readonly Point[]): Relation {
  return [G, ...bases].map((base) => [[0, base]])
}

/** The c1 of each ciphertext. @throws DecodeError if the last one is cut short. */
export function firstPointsOf(sums: Uint8Array): Uint8Array[] {
  demand(sums.length % elgamalCiphertextBytes === 0)
  return Array.from({ length: sums.length / elgamalCiphertextBytes }, (_, i) =>
    sums.subarray(i * elgamalCiphertextBytes, i * elgamalCiphertextBytes + elgamalPointBytes),
  )
}
