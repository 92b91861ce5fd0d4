// SPDX-License-Identifier: GPL-3.0-or-later
/** The messages between the prover and its threads. */
import type { CircuitArtifacts } from './artifacts.ts'
import type { CircuitInput } from './sealed-amount.ts'

/** Pages of 64 KiB that a witness program starts with; snarkjs would reserve 2 GiB. */
export const witnessMemoryPages = 64

export interface ThreadJob {
  readonly circuit: string
  /** Sent with a thread's first job for the circuit. */
  readonly artifacts: CircuitArtifacts | undefined
  readonly input: CircuitInput
  /** The public signals that the proof must have, 32 bytes each. */
  readonly statement: Uint8Array
}

export type ThreadAnswer =
  | { readonly type: 'stage'; readonly stage: 'witness' | 'proving' }
  | { readonly type: 'proof'; readonly proof: Uint8Array }
  | { readonly type: 'mismatch' }
  /** snarkjs threw, or made a proof that does not verify. The text never holds values of the witness. */
  | { readonly type: 'failed'; readonly step: 'witness' | 'proving' | 'checking'; readonly problem: string }
