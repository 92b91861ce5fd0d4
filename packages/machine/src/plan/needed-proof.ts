/**
 * Decides which proof a command needs, and builds its check.
 *
 * Invariant: a check follows from the registry, the head and the bodies alone, never from the state. So checks can be made
 * ahead of a replay, in batches, and be cached.
 */
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { contextBytes, suites, type CommandBodies, type CommandBundle, type CommandHead } from '@cipherlog/format'
import { findAmountCircuit, findCircuit, rangeCheck, type ProofCheck } from '@cipherlog/proof'
import { acceptsRangeCircuit, type Registry } from '@cipherlog/registry'
import type { NeededProof } from '../state/entry.ts'
import { hasPollProof, proofOfPoll } from './poll-proof.ts'
import { isRekey, proofOfRekey } from './rekey.ts'
import { proofOfTransition } from './transition.ts'

export interface ProvenCommand {
  readonly registry: Registry
  readonly bundle: CommandBundle
  readonly head: CommandHead
  readonly bodies: CommandBodies
}

/** Both functions also get the commands that are rejected, whose heads may name anything. */
export interface ProofRule {
  /** Whether the command needs a proof of this rule. */
  covers(registry: Registry, head: CommandHead): boolean
  /** Undefined if a circuit, a key or a body does not exist. A command that has the right form must get a check. */
  check(command: ProvenCommand): ProofCheck | undefined
}

/** The first rule that covers a command decides. */
const proofRules: readonly ProofRule[] = [
  {
    // A rekey of vectors has no proof. Two readers attest it instead.
    covers: (registry, head) => isRekey(registry, head) && head.suite === suites.elgamalBjj,
    check: ({ registry, bundle, head, bodies }) => proofOfRekey(registry, bundle, head, bodies),
  },
  { covers: hasPollProof, check: proofOfPoll },
  {
    covers: (registry, { circuit }) => circuit !== undefined && registry.circuit(circuit)?.rule !== undefined,
    check: proofOfTransition,
  },
  { covers: (_, head) => head.circuit !== undefined, check: proofOfAmount },
]

export function needsProof(registry: Registry, head: CommandHead): boolean {
  return proofRules.some((rule) => rule.covers(registry, head))
}

/** The check that a proven command needs; undefined if its circuit or key does not exist. */
export function neededProof(
  registry: Registry,
  bundle: CommandBundle,
  head: CommandHead,
  bodies: CommandBodies,
  command: number,
): NeededProof | undefined {
  const check = proofRules.find((rule) => rule.covers(registry, head))?.check({ registry, bundle, head, bodies })
  return check && { command, ...check }
}

function proofOfAmount({ registry, bundle, head, bodies }: ProvenCommand): ProofCheck | undefined {
  const keyset = registry.keyset(head.keyset)
  // Keys of other suites have other lengths, and the head of a rejected command may name any keyset.
  const publicKey =
    keyset?.suite === suites.elgamalBjj ? keyset.versions.get(head.keyEpoch)?.version.publicKey : undefined
  const { ciphertext, proof } = bodies
  if (publicKey === undefined || ciphertext === undefined || proof === undefined) return undefined
  const context = labelledHash(labels.context, contextBytes(bundle.cluster, bundle.client, head))
  const [id, inputs] = [head.circuit!, { ciphertext, publicKey, context }]
  if (acceptsRangeCircuit(registry, id)) return rangeCheck(findAmountCircuit(id)!.rangeBits, inputs, proof)
  const [accepted, circuit] = [registry.circuit(id), findCircuit(id)]
  return (
    accepted && circuit && { verificationKey: accepted.verificationKey, statement: circuit.statement(inputs), proof }
  )
}
