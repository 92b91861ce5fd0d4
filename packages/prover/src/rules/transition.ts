// SPDX-License-Identifier: GPL-3.0-or-later
/** The witness of an application's circuit, and its conversion to the input of the frame. */
import { bytesToBigint } from '@cipherlog/core'
import { transitionStatement } from '@cipherlog/proof'
import type { CircuitInput, ProveOptions } from '../sealed-amount.ts'

/** A commitment (32 bytes) with the secrets behind it. */
export interface Opening {
  readonly commitment: Uint8Array
  readonly salt: bigint
  readonly fields: readonly bigint[]
}

/** One change of a name's value. */
export interface Transition {
  /** The command's context H, 32 bytes. */
  readonly context: Uint8Array
  readonly parameter: number
  readonly value: Opening
  /** Undefined if the name has no value. */
  readonly old: Opening | undefined
}

/** Salts and fields are secret, and leave this process only as a proof. */
export interface TransitionWitness extends Transition {
  /** The id of the circuit. */
  readonly circuit: string
  /** From the cluster's registry. */
  readonly verificationKey: Uint8Array
}

export interface TransitionOptions extends Pick<ProveOptions, 'onProgress' | 'signal'> {
  /** Returns the circuit's file, after checking its hash. It is called once for each verification key. */
  readonly file: () => Promise<{
    readonly source: string
    readonly witnessProgram: Uint8Array
    readonly provingKey: Uint8Array
  }>
}

/** The circuit's input, and the statement (128 bytes) that its proof must have. */
export function transitionInput({ context, parameter, value, old }: Transition): {
  input: CircuitInput
  statement: Uint8Array
} {
  const statement = transitionStatement({ context, commitment: value.commitment, previous: old?.commitment, parameter })
  const signal = (i: number) => bytesToBigint(statement.subarray(32 * i, 32 * (i + 1)))
  const input = {
    context: signal(0),
    commitment: signal(1),
    previous: signal(2),
    parameter: signal(3),
    salt: value.salt,
    value: value.fields,
    oldSalt: old?.salt ?? 0n,
    old: old?.fields ?? value.fields.map(() => 0n),
  }
  return { input, statement }
}
