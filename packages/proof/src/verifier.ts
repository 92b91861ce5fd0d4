/**
 * Checks proofs by one interface: in worker threads (mcl, `@cipherlog/proof/worker`), or in the calling thread (noble,
 * for browsers and auditors).
 *
 * Invariant: an answer depends on the check's bytes and {@link verifierVersion} alone. The batches in which checks are
 * verified never change it.
 */
import { CipherlogError } from '@cipherlog/core'
import { babyJubjubOnNoble } from '@cipherlog/crypto/zk'
import { checkBatch, type Engines } from './check-batch.ts'
import { groupByKey, inOrder } from './grouping.ts'
import { nobleEngine } from './groth16/noble.ts'
import type { ProofKind } from './kinds.ts'

/** Increased with every release that could give a different answer from an earlier one. Every cache key contains it. */
export const verifierVersion = 1

/** One proof of one statement under one key. */
export interface ProofCheck {
  /** Absent for Groth16. */
  readonly kind?: ProofKind
  /**
   * From the registry, never from a message. For Groth16 it is compressed, 288 bytes for one public signal. Other kinds have
   * their public keys here.
   */
  readonly verificationKey: Uint8Array
  /** Built by the verifier. For Groth16 the public signals, 32 bytes big-endian each, below r. */
  readonly statement: Uint8Array
  /** Untrusted bytes; 128 for Groth16. */
  readonly proof: Uint8Array
}

export interface VerifyOptions {
  /** Answer only up to and including the first check that fails. Admission needs no more, at the cost of one search. */
  readonly stopAtFirstFailure?: boolean
}

export interface ProofVerifier {
  /**
   * Returns one boolean for each check, in order: whether the proof holds. Proof bytes that do not decode are false.
   * Rejects with a `DecodeError` `ERR_PROOF_*` if a key or statement of Groth16 is malformed. Any other rejection is a failure of the
   * host, not a verdict.
   */
  verify(checks: readonly ProofCheck[], options?: VerifyOptions): Promise<readonly boolean[]>
  /** Starts the threads of a verifier that would start them at its first check, and waits for them. */
  readonly ready?: () => Promise<void>
  /** Ends the threads. Pending and later calls reject with `ERR_PROOF_CLOSED`. */
  close(): Promise<void>
}

/** A verifier in the calling thread, on noble. It runs anywhere. A proof blocks for 24 to 45 ms, or 8 ms in batches. */
export function createInlineVerifier(): ProofVerifier {
  return verifierOn({ groth16: nobleEngine, group: () => babyJubjubOnNoble })
}

/** A verifier in the calling thread. */
export function verifierOn<Key, Proof>(engines: Engines<Key, Proof>): ProofVerifier {
  let closed = false
  return {
    async verify(checks, options = {}) {
      if (closed) throw closedError()
      const stopAtFirstFailure = options.stopAtFirstFailure ?? false
      const groups = groupByKey(checks, checks.length)
      const answers = groups.map((group) => checkBatch(engines, group, stopAtFirstFailure))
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
