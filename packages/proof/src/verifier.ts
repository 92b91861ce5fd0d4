/**
 * Checks proofs by one interface: in worker threads (mcl, `@cipherlog/proof/worker`), or in the calling thread (noble,
 * for browsers and auditors).
 *
 * Invariant: an answer depends on the check's bytes and {@link verifierVersion} alone. The batches in which checks are
 * verified never change it.
 */
import { CipherlogError } from '@cipherlog/core'
import { groupByKey, inOrder } from './grouping.ts'
import { type BatchItem, type Groth16Engine } from './groth16/engine.ts'
import { nobleEngine } from './groth16/noble.ts'
import { checkEach } from './groth16/search.ts'

/** Increased with every release that could give a different answer from an earlier one. Every cache key contains it. */
export const verifierVersion = 1

/** One proof of one statement under one key. */
export interface ProofCheck {
  /**
   * Compressed, 288 bytes for one public signal; from the registry, never from a message. 128 bytes are the two public keys
   * of a rekey (rekey.ts).
   */
  readonly verificationKey: Uint8Array
  /** Public signals, 32 bytes big-endian each, below r; for a rekey, its context and points. Built by the verifier. */
  readonly statement: Uint8Array
  /** Untrusted bytes: 128 for a Groth16 proof, 64 for the proof of a rekey. */
  readonly proof: Uint8Array
}

export interface VerifyOptions {
  /** Answer only up to and including the first check that fails. Admission needs no more, at the cost of one search. */
  readonly stopAtFirstFailure?: boolean
}

export interface ProofVerifier {
  /**
   * Returns one boolean for each check, in order: whether the proof holds. Proof bytes that do not decode are false.
   * Rejects with a `DecodeError` `ERR_PROOF_*` if a key or statement is malformed. Any other rejection is a failure of the
   * host, not a verdict.
   */
  verify(checks: readonly ProofCheck[], options?: VerifyOptions): Promise<readonly boolean[]>
  /** Ends the threads. Pending and later calls reject with `ERR_PROOF_CLOSED`. */
  close(): Promise<void>
}

/** A verifier in the calling thread, on noble. It runs anywhere. A proof blocks for 24 to 45 ms, or 8 ms in batches. */
export function createInlineVerifier(): ProofVerifier {
  return verifierOn(nobleEngine, () => {})
}

/** A verifier in the calling thread. @param confirmFailure - throws if a proof that the engine calls bad is good. */
export function verifierOn<Key, Proof>(
  engine: Groth16Engine<Key, Proof>,
  confirmFailure: (verificationKey: Uint8Array, item: BatchItem) => void,
): ProofVerifier {
  let closed = false
  return {
    async verify(checks, options = {}) {
      if (closed) throw closedError()
      const stopAtFirstFailure = options.stopAtFirstFailure ?? false
      const groups = groupByKey(checks, checks.length)
      const answers = groups.map((group) =>
        checkEach(engine, group.verificationKey, group.items, {
          stopAtFirstFailure,
          confirmFailure: (item) => confirmFailure(group.verificationKey, item),
        }),
      )
      return inOrder(checks.length, groups, answers, stopAtFirstFailure)
    },
    close() {
      closed = true
      return Promise.resolve()
    },
  }
}

export function closedError(): CipherlogError {
  return new CipherlogError('ERR_PROOF_CLOSED', 'The proof verifier is closed; create another one.')
}
