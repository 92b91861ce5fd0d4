/** A replica or auditor must know every circuit that its log accepts proofs of. */
import { CipherlogError } from '@cipherlog/core'
import { type Circuit } from '@cipherlog/format'
import { findCircuit } from '@cipherlog/proof'

/** @throws CipherlogError `ERR_RULES_UNKNOWN` if the log accepts a circuit that this software lacks. */
export function checkCircuits(circuits: readonly Circuit[]): void {
  const unknown = circuits.find(({ id }) => findCircuit(id) === undefined)
  if (unknown === undefined) return
  throw new CipherlogError(
    'ERR_RULES_UNKNOWN',
    `The log accepts the circuit ${unknown.id}, which this software does not know; install a newer version.`,
    { details: { circuit: unknown.id } },
  )
}
