/** The same code that proves amounts, over ristretto255, against the Bulletproofs of Solana's `zk-sdk`. */
import { BatchedRangeProofU64Data, PedersenCommitment, PedersenOpening } from '@solana/zk-sdk/node'
import { concatBytes, systemRandom } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { allHold, readProof } from './batch.ts'
import { proveRange, readRange } from './range-proof.ts'
import { ristretto, solanaTranscript } from './ristretto.fixture.ts'
import { ProofReader, ProofWriter } from './transcript.ts'

const contextBytes = 264
const amounts = [1999n, 2n ** 32n - 1n]

/** @param bytes - a context with two commitments to 32 bits, and its proof. */
function holdsHere(bytes: Uint8Array): boolean {
  const context = bytes.subarray(0, contextBytes)
  const commitments = [0, 32].map((at) => ristretto.decodeTimesCofactor(context.subarray(at, at + 32)))
  const from = new ProofReader(ristretto, solanaTranscript(context), bytes.subarray(contextBytes))
  readRange(from, 32, commitments)
  return allHold(ristretto, [readProof(() => from)])
}

function provenHere(values: readonly bigint[]): Uint8Array {
  const { secrets, G, H } = ristretto
  const openings = values.map((value) => ({ m: secrets.of(value), gamma: secrets.random(systemRandom) }))
  const context = new Uint8Array(contextBytes)
  for (const [i, { m, gamma }] of openings.entries()) {
    context.set(ristretto.secretSum([[m, G], [gamma, H]]).toBytes(), 32 * i) // prettier-ignore
    context[256 + i] = 32
  }
  const out = new ProofWriter(ristretto, solanaTranscript(context), systemRandom)
  proveRange(out, 32, openings)
  return concatBytes(context, out.bytes())
}

test('accepts a range proof made by Solana, but not for other commitments', () => {
  const openings = amounts.map(() => new PedersenOpening())
  const commitments = amounts.map((amount, i) => PedersenCommitment.from(amount, openings[i]!))
  const theirs = new BatchedRangeProofU64Data(
    commitments,
    BigUint64Array.from(amounts),
    Uint8Array.of(32, 32),
    openings,
  )
  const bytes = theirs.toBytes()
  expect(holdsHere(bytes)).toBe(true)
  expect(holdsHere(bytes.slice().copyWithin(0, 32, 64))).toBe(false)
})

test('Solana accepts our range proof, but not for an amount of 33 bits', () => {
  const verifyThere = (values: readonly bigint[]) => BatchedRangeProofU64Data.fromBytes(provenHere(values)).verify()
  expect(() => verifyThere(amounts)).not.toThrow()
  expect(() => verifyThere([1n, 2n ** 32n])).toThrow()
})
