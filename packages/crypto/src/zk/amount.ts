/**
 * The proof of the circuits `range-16` and `range-32` (docs/reference/protocol.md "Range proofs"): an ElGamal ciphertext holds
 * an amount in [0, 2^bits). The writer commits to the amount in V = m·G + γ·H. A sigma proof shows that it knows m, r and γ
 * for c1, c2 and V, and a Bulletproof shows the range of V.
 *
 * c2 cannot serve as V: a reader knows the logarithm of the key, and could prove any amount.
 */
import type { Random } from '@cipherlog/core'
import { elgamalPointBytes } from '../evaluate/elgamal/point.ts'
import { registeredPoint } from './baby-jubjub.ts'
import type { Group, Point } from './group.ts'
import { proveLinear, readLinear, type Relation } from './linear.ts'
import { proveRange, readRange } from './range-proof.ts'
import { readCiphertext, writeCiphertext } from './stated-points.ts'
import { ProofReader, ProofWriter, scalarBytes, transcriptOf, type Transcript } from './transcript.ts'
import { hedged } from '../hash/hedged.ts'

/** The public inputs of a proof, apart from the ciphertext. */
export interface AmountStatement {
  readonly bits: 16 | 32
  /** 64 bytes. */
  readonly publicKey: Uint8Array
  /** The command's context, 32 bytes. */
  readonly context: Uint8Array
}

export interface ProvenAmount {
  /** 128 bytes. */
  readonly ciphertext: Uint8Array
  readonly proof: Uint8Array
}

/** c1, c2 and V; the sigma proof; A, S, T1 and T2 with three scalars; and the inner-product argument. */
export function amountProofBytes(bits: 16 | 32): number {
  return (3 + 3 + 4 + 2 * Math.log2(bits)) * elgamalPointBytes + (3 + 3 + 2) * scalarBytes
}

/**
 * Encrypts an amount and proves its range.
 * @throws RangeError unless the amount is a whole number in the range; DecodeError on a bad public key.
 */
export function proveAmount(group: Group, statement: AmountStatement, amount: number, random: Random): ProvenAmount {
  const { bits } = statement
  if (!Number.isInteger(amount) || amount < 0 || amount >= 2 ** bits) {
    throw new RangeError(`an amount is 0 to 2^${bits} - 1`)
  }
  const key = registeredPoint(statement.publicKey)
  const witness = group.secrets.ofSmall(amount).toBytes()
  const bound = hedged(random, `range-${bits}`, statement.context, statement.publicKey, witness)
  const out = new ProofWriter(group, amountTranscript(group, statement), bound)
  const [m, r, gamma] = [group.secrets.ofSmall(amount), out.randomSecret(), out.randomSecret()]
  const ciphertext = writeCiphertext(out, key, m, r)
  out.secretPoint('V', [
    [m, group.G],
    [gamma, group.H],
  ])
  proveLinear(out, sameAmount(group, key), [m, r, gamma])
  proveRange(out, bits, [{ m, gamma }])
  return { ciphertext, proof: out.bytes() }
}

/** Reads a proof for `readProof`. @throws DecodeError if the key, the ciphertext or the proof is malformed. */
export function readAmount(group: Group, statement: AmountStatement, { ciphertext, proof }: ProvenAmount): ProofReader {
  const from = new ProofReader(group, amountTranscript(group, statement), proof)
  const { c1, c2 } = readCiphertext(from, ciphertext)
  const V = from.point('V')
  readLinear(from, sameAmount(group, registeredPoint(statement.publicKey)), [c1, c2, V])
  readRange(from, statement.bits, [V])
  return from
}

export function amountTranscript(group: Group, { bits, publicKey, context }: AmountStatement): Transcript {
  return transcriptOf(group, `range-${bits}`, context, publicKey)
}

/** The right sides of c1, c2 and V, for the secrets m, r and γ. */
export function sameAmount({ G, H }: Group, key: Point): Relation {
  const [mG, rG, rKey, gammaH] = [[0, G] as const, [1, G] as const, [1, key] as const, [2, H] as const]
  return [[rG], [mG, rKey], [mG, gammaH]]
}
