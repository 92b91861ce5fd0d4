/**
 * Verifies the proofs of many bundles at once, before the replay needs them. A batch costs a fraction of single proofs,
 * and several threads have work.
 *
 * Invariant: this only fills the verifier's cache, whose keys hold all inputs of a check. A wrong guess costs time and
 * changes no verdict, for example if a key changes or a command is rejected earlier.
 */
import { DecodeError, VerificationError } from '@cipherlog/core'
import { bundleIn, leafKinds, splitBodies } from '@cipherlog/format'
import { neededProof } from '@cipherlog/machine'
import type { ProofCheck, ProofVerifier } from '@cipherlog/proof'
import type { Registry } from '@cipherlog/registry'
import { kindOf } from './leaf-check.ts'
import type { TrailLeaf } from './trail-leaves.ts'

/** Answers in the verifier's cache, about 150 bytes each: more than one call produces. */
export const proofsRemembered = 8192
/** Checks in one call. */
const checksMax = 2048

/**
 * Verifies the proofs of the first of these leaves in one call.
 * @returns the number of leaves that were read. The next call continues after them.
 */
export async function verifyAhead(
  registry: Registry,
  leaves: readonly TrailLeaf[],
  verifier: ProofVerifier,
): Promise<number> {
  const checks: ProofCheck[] = []
  let looked = 0
  while (looked < leaves.length && checks.length < checksMax) checks.push(...checksOf(registry, leaves[looked++]!))
  if (checks.length > 1) await verifier.verify(checks.slice(0, checksMax))
  return looked
}

/** The proofs that a leaf will probably need. None if the leaf is malformed; the replay reports that. */
export function checksOf(registry: Registry, { record, signed, body }: TrailLeaf): ProofCheck[] {
  if (kindOf(record) !== leafKinds.commandBundle || body === undefined) return []
  try {
    const bundle = bundleIn(signed)
    const { heads } = bundle
    if (heads.every(({ proof }) => proof === undefined)) return []
    const bodies = splitBodies(heads, body, ['ciphertext', 'proof'])
    return heads.flatMap((head, i) => neededProof(registry, bundle, head, bodies[i]!, i) ?? [])
  } catch (error) {
    if (error instanceof DecodeError || error instanceof VerificationError) return []
    throw error
  }
}
