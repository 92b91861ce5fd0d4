/**
 * Ballots (docs/reference/protocol.md "Polls"): a ciphertext for each option, a proof for each that it holds 0 or 1, and a
 * proof that their sum holds a number of choices that the poll allows.
 */
import { concatBytes, type Random } from '@cipherlog/core'
import { elgamalCiphertextBytes } from '../evaluate/elgamal/ciphertext.ts'
import { elgamalPointBytes } from '../evaluate/elgamal/point.ts'
import { registeredPoint } from './baby-jubjub.ts'
import type { Group } from './group.ts'
import { proveOneOf, readOneOf, type Choices } from './one-of.ts'
import type { Secret } from './secret.ts'
import { readCiphertext, writeCiphertext } from './stated-points.ts'
import { demand, ProofReader, ProofWriter, scalarBytes, transcriptOf, type Transcript } from './transcript.ts'
import { hedged } from '../hash/hedged.ts'

/** The public inputs of a proof, apart from the ciphertexts. `least` and `most` bound the number of chosen options. */
export interface BallotStatement extends Choices {
  /** 64 bytes. */
  readonly publicKey: Uint8Array
  /** 32 bytes. It names the voter and the poll, so nobody can cast a copy of the ballot. */
  readonly context: Uint8Array
}

export interface Ballot {
  /** 128 bytes for each option. */
  readonly ciphertext: Uint8Array
  readonly proof: Uint8Array
}

const bit: Choices = { least: 0, most: 1 }

export function ballotProofBytes(options: number, choices: Choices): number {
  const bytesOf = ({ least, most }: Choices) => (most - least + 1) * 2 * (elgamalPointBytes + scalarBytes) - scalarBytes
  return options * (elgamalCiphertextBytes + bytesOf(bit)) + bytesOf(choices)
}

/**
 * Encrypts and proves a ballot.
 * @param votes - 1 for each chosen option, and 0 for the others. With anything else the proof does not hold.
 * @throws DecodeError on a bad public key.
 */
export function proveBallot(
  group: Group,
  statement: BallotStatement,
  votes: readonly number[],
  random: Random,
): Ballot {
  const key = registeredPoint(statement.publicKey)
  const { least, most, context, publicKey } = statement
  const bound = hedged(random, `ballot ${least} ${most}`, context, publicKey, Uint8Array.from(votes))
  const out = new ProofWriter(group, ballotTranscript(group, statement, votes.length), bound)
  const [ms, rs] = [votes.map((vote) => group.secrets.ofSmall(vote)), votes.map(() => out.randomSecret())]
  const ciphertext = concatBytes(...ms.map((m, i) => writeCiphertext(out, key, m, rs[i]!)))
  for (const [i, m] of ms.entries()) proveOneOf(out, key, bit, m, rs[i]!)
  proveOneOf(out, key, statement, total(ms), total(rs))
  return { ciphertext, proof: out.bytes() }
}

/** Reads a proof for `readProof`. @throws DecodeError if the key, the ciphertexts or the proof are malformed. */
export function readBallot(group: Group, statement: BallotStatement, { ciphertext, proof }: Ballot): ProofReader {
  const options = ciphertext.length / elgamalCiphertextBytes
  const { least, most } = statement
  demand(
    Number.isInteger(options) && options > 0 && least <= most && proof.length === ballotProofBytes(options, statement),
  )
  const key = registeredPoint(statement.publicKey)
  const from = new ProofReader(group, ballotTranscript(group, statement, options), proof)
  const ciphertexts = Array.from({ length: options }, (_, i) =>
    readCiphertext(from, ciphertext.subarray(i * elgamalCiphertextBytes, (i + 1) * elgamalCiphertextBytes)),
  )
  for (const each of ciphertexts) readOneOf(from, key, bit, [each])
  readOneOf(from, key, statement, ciphertexts)
  return from
}

function ballotTranscript(group: Group, statement: BallotStatement, options: number): Transcript {
  const transcript = transcriptOf(group, 'ballot', statement.context, statement.publicKey)
  transcript.begin('options', options, statement.least, statement.most)
  return transcript
}

const total = (secrets: readonly Secret[]): Secret => secrets.reduce((sum, secret) => sum.plus(secret))
