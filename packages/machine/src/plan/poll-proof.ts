/** The proofs that the commands of polls need: that of a ballot, and that of a trustee's decryption shares. */
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { contextBytes, suites, type CommandHead } from '@cipherlog/format'
import { ballotCheck, sharesCheck, type ProofCheck } from '@cipherlog/proof'
import { ballotStatementOf, openingOf, pollKeyOf, pollsSince, type Registry } from '@cipherlog/registry'
import { fitsPoll, pollMachine } from '../machines/poll.ts'
import type { ProvenCommand } from './needed-proof.ts'

/**
 * Whether a command has a proof of a poll. This does not depend on the namespace, whose key event may be in flight. Commands
 * of other machines on this suite name a circuit.
 */
export function hasPollProof({ rulesVersion }: Registry, { op, suite, circuit, proof }: CommandHead): boolean {
  const isOfPoll = suite === suites.elgamalBjj && circuit === undefined && pollMachine.operations.includes(op)
  return isOfPoll && proof !== undefined && rulesVersion >= pollsSince
}

/** Whether a command names a trustee that its poll does not have. */
export function namesNoTrustee(registry: Registry, head: CommandHead): boolean {
  const trustee = openingOf(head)?.trustee
  return trustee !== undefined && trustee >= registry.keyset(head.keyset)!.members.length
}

export function proofOfPoll({ registry, bundle, head, bodies }: ProvenCommand): ProofCheck | undefined {
  const namespace = registry.namespace(head.namespace)
  const { ciphertext, proof } = bodies
  if (namespace?.poll === undefined || !fitsPoll(head, namespace.poll)) return undefined
  if (ciphertext === undefined || proof === undefined) return undefined
  const context = labelledHash(labels.context, contextBytes(bundle.cluster, bundle.client, head))
  const key = pollKeyOf(registry, namespace)
  if (head.op === 'vote') {
    return ballotCheck(ballotStatementOf(key.publicKey, namespace.poll, context), { ciphertext, proof })
  }
  const { tally, trustee } = openingOf(head)!
  return sharesCheck(
    { publicShare: key.publicShare(trustee!), context, sums: tally.sums },
    { shares: ciphertext, proof },
  )
}
