/**
 * The bodies with which a bundle enters the trail. Wraps never do, and under rules 8 neither do the sealed values of rejected
 * commands, which no erasure of a subject or an earlier erasure of their name would reach.
 *
 * Invariant: zeros have the length of what they replace, so every offset and every count of bytes stays.
 */
import { joinTrailBodies, keepsProof, splitBodies, type CommandBodies, type CommandHead } from '@cipherlog/format'
import { isDiscarded } from '@cipherlog/registry'
import type { Proposal } from '../state/entry.ts'
import type { PlanContext } from './context.ts'

export function trailBodyOf(
  { registry, erasures }: PlanContext,
  { body, wrapsIncluded = true, verdictsOnTrust, recorded }: Proposal,
  heads: readonly CommandHead[],
  decided: readonly number[],
): Uint8Array {
  if ((verdictsOnTrust ?? recorded) !== undefined) return body
  // A namespace that does not exist yet may get an application's own machine, whose bodies every copy must have.
  const isLeftOut = (head: CommandHead, command: number): boolean =>
    isDiscarded(decided[command], registry.rulesVersion) &&
    erasures.canErase(head) &&
    registry.namespace(head.namespace) !== undefined
  const hasWraps = wrapsIncluded && heads.some(({ wraps }) => wraps !== undefined)
  if (!hasWraps && !heads.some(isLeftOut)) return body
  const bodies = splitBodies(heads, body, hasWraps ? ['ciphertext', 'proof', 'wraps'] : ['ciphertext', 'proof'])
  return joinTrailBodies(
    heads.map((head, command) =>
      isLeftOut(head, command) ? erasedForm(bodies[command]!, keepsProof(head, decided[command])) : bodies[command]!,
    ),
  )
}

function erasedForm({ ciphertext, proof }: CommandBodies, hasProof: boolean): CommandBodies {
  return {
    ciphertext: new Uint8Array(ciphertext!.length),
    proof: hasProof ? proof : proof && new Uint8Array(proof.length),
  }
}
