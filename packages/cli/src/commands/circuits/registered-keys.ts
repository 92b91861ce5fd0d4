/** Compares a verified ceremony with what operators have registered. The log takes any key beside a ceremony's hash. */
import { holdsCluster } from '@cipherlog/client/choose-cluster'
import { CipherlogError, equalBytes, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Circuit } from '@cipherlog/format'
import type { CircuitFile } from '@cipherlog/format/own-circuit'
import type { Context } from '../../session/context.ts'
import { withAnonymousClient } from '../../session/session.ts'
import { readCircuit } from './circuit-files.ts'
import { formatFields } from './fields.ts'

interface Ceremony {
  readonly sha256: Uint8Array
  readonly circuits: readonly Pick<Circuit, 'id' | 'r1cs' | 'verificationKey'>[]
}

/**
 * @param file - the application's circuit, if the ceremony is for one.
 * @returns the ids of the circuits for which the cluster has the keys of this ceremony.
 */
export async function compareWithCluster(context: Context, ceremony: Ceremony, file?: string): Promise<string[]> {
  const { output } = context
  // A participant needs no cluster.
  if (!holdsCluster(context.directory)) {
    output.note('There is no cluster directory here, so the ceremony was not compared with the keys of a cluster.')
    return []
  }
  const registered = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry.circuits))
  const compared = compareCircuits(
    registered,
    ceremony,
    file === undefined ? undefined : (await readCircuit(file)).circuit,
  )
  if (compared.length > 0) output.note(`The cluster has the keys of this ceremony for ${compared.join(', ')}.`)
  else
    output.warn('Nothing was compared, because the cluster has not registered this ceremony. Verify again once it has.')
  return compared
}

/** @throws CipherlogError `ERR_CIRCUIT_FILE` if a circuit claims to come from the ceremony, and differs from it. */
export function compareCircuits(
  registered: readonly Circuit[],
  ceremony: Ceremony,
  own: Pick<CircuitFile, 'source' | 'fields'> | undefined,
): string[] {
  return registered.flatMap(({ id, r1cs, verificationKey, rule, ceremony: claimed }) => {
    const made = ceremony.circuits.find((circuit) => circuit.id === id)
    // Development keys claim no ceremony, and `circuits list` says so.
    if (claimed === undefined || (made === undefined && !equalBytes(claimed, ceremony.sha256))) return []
    const parts = {
      name: made !== undefined,
      'verification key': made === undefined || equalBytes(made.verificationKey, verificationKey),
      constraints: made === undefined || equalBytes(made.r1cs, r1cs),
      source: own === undefined || (rule !== undefined && equalBytes(rule.source, sha256(utf8(own.source)))),
      fields: formatFields(rule?.fields ?? []) === formatFields(own?.fields ?? []),
    }
    const different = Object.entries(parts).flatMap(([part, isSame]) => (isSame ? [] : part))
    if (different.length === 0) return id
    throw new CipherlogError(
      'ERR_CIRCUIT_FILE',
      `The ceremony is valid, but the cluster's circuit ${id} differs from it in: ${different.join(', ')}. Check that this is the right file and cluster. If so, do not trust proofs of that circuit.`,
    )
  })
}
