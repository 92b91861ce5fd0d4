/**
 * Checks the proofs of commands `rekey` (docs/reference/protocol.md "Rekey"). They use the same interface as other proofs, so they
 * too are checked only once, in threads, ahead of a replay.
 */
import { concatBytes, DecodeError } from '@cipherlog/core'
import { verifyElgamalRekey } from '@cipherlog/crypto/evaluate/elgamal'
import type { BatchItem } from './groth16/engine.ts'
import type { ProofCheck } from './verifier.ts'

const contextBytes = 32

/**
 * The check of one command.
 * @param input.keys - old ‖ new public key, 128 bytes, from the registry.
 * @param input.context - the context of the command, 32 bytes.
 * @param input.shifts - c1 ‖ shift of each sum.
 */
export function rekeyCheck(input: {
  readonly keys: Uint8Array
  readonly context: Uint8Array
  readonly shifts: Uint8Array
  readonly proof: Uint8Array
}): ProofCheck {
  const { keys, context, shifts, proof } = input
  return { kind: 'rekey', verificationKey: keys, statement: concatBytes(context, shifts), proof }
}

/** One answer for each item, in order; with `stopAtFirstFailure`, up to the first that fails. */
export function checkRekeys(keys: Uint8Array, items: readonly BatchItem[], stopAtFirstFailure: boolean): boolean[] {
  const answers: boolean[] = []
  for (const item of items) {
    const answer = holds(keys, item)
    answers.push(answer)
    if (!answer && stopAtFirstFailure) break
  }
  return answers
}

/** An auditor also checks the proofs of commands that were rejected before their gate, whose points may be malformed. */
function holds(keys: Uint8Array, { statement, proof }: BatchItem): boolean {
  const [context, shifts] = [statement.subarray(0, contextBytes), statement.subarray(contextBytes)]
  try {
    return verifyElgamalRekey({ keys, context, shifts }, proof)
  } catch (error) {
    if (error instanceof DecodeError) return false
    throw error
  }
}
