/** The circuit of counters under a key with a known trapdoor, and a prover that uses such trapdoors. */
import type { AmountProver } from '@cipherlog/client'
import { utf8 } from '@cipherlog/core'
import type { Circuit } from '@cipherlog/format'
import { sealedAmountStatement } from '@cipherlog/proof'
import { createTrapdoorKey } from '@cipherlog/proof/trapdoor'
import { proveRising } from '@cipherlog/testkit/rising-rule'

export { isDevelopment } from '../../../packages/cluster/src/circuits.ts'

const trapdoor = createTrapdoorKey(utf8('model'))

export function bundledCircuits(): Promise<Circuit[]> {
  const { verificationKey } = trapdoor
  return Promise.resolve([{ id: 'sealed-amount-32', r1cs: new Uint8Array(32).fill(1), verificationKey }])
}

export const prover: AmountProver = {
  proveSealedAmount: ({ publicKey, ciphertext, context }) =>
    Promise.resolve(trapdoor.prove(sealedAmountStatement({ ciphertext, publicKey, context }), utf8('proof'))),
  proveTransition: proveRising,
  close: () => Promise.resolve(),
}

/** For the command, which loads the prover's package. */
export const createProver = (): AmountProver => prover
