/** The kinds of proof besides Groth16, and how each one is read from the bytes of a check. */
import type { Group, ProofReader } from '@cipherlog/crypto/zk'
import { readBallotCheck, readSharesCheck } from './statements/poll.ts'
import { readRangeCheck } from './statements/range.ts'

/**
 * Reads a whole proof on Baby Jubjub. Its transcript must cover all of the key and the statement.
 * @throws DecodeError if any of the bytes are malformed. The proof then does not hold.
 */
export type ReadCheck = (
  group: Group,
  verificationKey: Uint8Array,
  statement: Uint8Array,
  proof: Uint8Array,
) => ProofReader

/** Proofs whose equations are checked in batches, by one sum of points. */
export const groupProofs = {
  'range-16': readRangeCheck(16),
  'range-32': readRangeCheck(32),
  ballot: readBallotCheck,
  'decryption-shares': readSharesCheck,
} as const satisfies Record<string, ReadCheck>

export type ProofKind = keyof typeof groupProofs | 'rekey'
