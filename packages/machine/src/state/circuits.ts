/** A replica or auditor must know every built-in circuit that its log accepts. Of an application's it needs only the key. */
import { CipherlogError, RefusedError } from '@cipherlog/core'
import type { Circuit } from '@cipherlog/format'
import { findCircuit, problemOfTransitionKey } from '@cipherlog/proof'

/** @throws CipherlogError `ERR_RULES_UNKNOWN` if the log accepts a circuit that this software lacks. */
export function checkCircuits(circuits: readonly Circuit[]): void {
  const unknown = circuits.find(({ id, rule }) => rule === undefined && findCircuit(id) === undefined)
  if (unknown === undefined) return
  throw new CipherlogError(
    'ERR_RULES_UNKNOWN',
    `The log accepts the circuit ${unknown.id}, which this software does not know; install a newer version.`,
    { details: { circuit: unknown.id } },
  )
}

/**
 * A malformed key would make the verifier throw, which is no verdict. So keys are checked when they are registered.
 * @throws RefusedError `ERR_REGISTRY_CIRCUIT`
 */
export function checkKeysOfRules(circuits: readonly Circuit[]): void {
  for (const { id, rule, verificationKey } of circuits) {
    const problem = rule && problemOfTransitionKey(verificationKey)
    if (problem === undefined) continue
    throw new RefusedError(
      'ERR_REGISTRY_CIRCUIT',
      `The verification key of ${id} cannot be used. ${problem} Make it with \`cipherlog circuits build\` or a ceremony.`,
      { details: { circuit: id } },
    )
  }
}
