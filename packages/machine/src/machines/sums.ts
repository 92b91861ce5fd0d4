/**
 * `counter` and `tally`: sums of ElGamal ciphertexts. A proof shows that each contribution encrypts a bounded amount.
 * Both machines have the same rule. A counter has one number in a cell, and a tally has a cell for each choice.
 *
 * `add` takes amounts from 0. `adjust`, which only counters have, takes amounts that may be negative: its ciphertext
 * holds the amount plus half of the circuit's range, so the same proof serves, and the machine subtracts that half.
 * Servers do not see the sign.
 */
import { findAmountCircuit } from '@cipherlog/proof'
import { elgamalCiphertextBytes, encryptedConstant } from '@cipherlog/crypto/evaluate/elgamal'
import { suites, verdicts } from '@cipherlog/format'
import { adjustmentsSince } from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import type { StateMachine } from './state-machine.ts'

function sumMachine(name: string, operations: readonly string[]): StateMachine {
  return {
    name,
    version: 1,
    operations,
    operationsSince: { adjust: adjustmentsSince },
    accepts: (head) =>
      head.suite === suites.elgamalBjj &&
      hasExactly(head, ['key', 'circuit', 'ciphertext', 'proof']) &&
      head.ciphertext!.bytes === elgamalCiphertextBytes &&
      head.proof!.bytes === findAmountCircuit(head.circuit)?.proofBytes,
    costOf: (head) => findAmountCircuit(head.circuit)!.costMs,
    apply: (context, head, bodies) => {
      const offset = head.op === 'adjust' ? offsetOf(head.circuit!) : undefined
      const taken = context.cells.contribute(context, head, bodies.ciphertext!, {
        bound: offset === undefined ? 0 : 1,
        offset,
      })
      return taken ? verdicts.applied : verdicts.limit
    },
  }
}

export const counterMachine: StateMachine = sumMachine('counter', ['add', 'adjust'])
export const tallyMachine: StateMachine = sumMachine('tally', ['add'])

const offsets = new Map<string, Uint8Array>()

/** The constant that is added to the sum with the ciphertext of an adjustment. */
function offsetOf(circuit: string): Uint8Array {
  let offset = offsets.get(circuit)
  if (offset === undefined) {
    offset = encryptedConstant(-(2n ** BigInt(findAmountCircuit(circuit)!.rangeBits - 1)))
    offsets.set(circuit, offset)
  }
  return offset
}
