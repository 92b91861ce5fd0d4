/** The options with which a restore opens the states that it has computed. */
import type { LedgerOptions, StateMachine } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'

/** A start adds nothing to a sum. */
export const ledgerOptions = (machines: readonly StateMachine[]): LedgerOptions => ({
  evaluator: { add: () => Promise.reject(new Error('nothing is added while a cluster is restored')) },
  rootOfBatch,
  machines,
})
