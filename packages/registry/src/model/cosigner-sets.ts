/**
 * Cosigner sets and the tree sizes that they govern (docs/reference/protocol.md "Cosigner sets").
 *
 * A set governs every size above the leaf of its event. The first batch record after that leaf makes the transition
 * size, which the old and the new set must sign. No size in between is ever signed.
 */
import { majorityOf, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { CosignerMember, CosignerSet, NodeKeys } from '@cipherlog/format'
import type { TransitionEnd } from '@cipherlog/format/policy-chain'

/**
 * Largest number of cosigner keys of an old and a new set together. With two log keys and four witnesses a note then
 * has 16 signatures.
 */
export const transitionCosignersMax = 10

/** Largest number of leaves of a batch, its batch record not counted. */
export const batchLeavesMax = 255

export interface CosignerSetEntry {
  readonly set: CosignerSet
  /** Generation whose sizes the set governs. */
  readonly generation: number
  /** The set began its generation, by genesis or group start. No earlier set signs with it. */
  readonly first: boolean
  /** Number of the set's key event. 0 for the genesis; for a group start, the number of the newest event before it. */
  readonly eventNumber: number
  /** Leaf of the set's event. The set governs every size above it. */
  readonly eventLeaf: number
  /** The size that this set and the one before must sign; absent at genesis and while the transition is pending. */
  readonly transitionSize?: number
  /** The event changed the operators, and kept the cosigners. */
  readonly operatorsChange?: true
  /** For a change of operators: the proof that the log has the event. */
  readonly end?: TransitionEnd
}

/** The entry of a replica in a genesis or a cosigner set. */
export function cosignerMemberOf(keys: Omit<NodeKeys, 'version'>): CosignerMember {
  return {
    peerId: keys.peerId,
    tlsKey: publicKeyOf(keys.tls),
    logKey: publicKeyOf(keys.log),
    cosignerKey: publicKeyOf(keys.cosigner),
    answerKey: publicKeyOf(keys.answer),
  }
}

/** A sentence that says why a set is not valid by itself. Its keys are checked by {@link file://./key-uses.ts}. */
export function problemOfCosignerSet({ members, quorum }: CosignerSet): string | undefined {
  if (new Set(members.map(({ peerId }) => toHex(peerId))).size !== members.length) {
    return 'Two replicas of the cosigner set have one peer id; give each its own.'
  }
  const least = majorityOf(members.length)
  if (quorum < least || quorum > members.length) {
    return `A quorum of ${quorum} of ${members.length} replicas is not between a majority and all; choose ${least} to ${members.length}.`
  }
  return undefined
}

/** Number of distinct cosigner keys in two sets together. */
export function cosignersOf(a: CosignerSet, b: CosignerSet): number {
  return new Set([...a.members, ...b.members].map(({ cosignerKey }) => toHex(cosignerKey))).size
}

/**
 * Whether a size can be the transition size of an event at `eventLeaf`. The event's batch has at most 255 leaves and
 * then the batch record.
 */
export function isTransitionSize(size: number, eventLeaf: number): boolean {
  return size >= eventLeaf + 2 && size <= eventLeaf + batchLeavesMax + 1
}

/**
 * The sets whose quorums a checkpoint of `size` leaves needs: old and new up to the transition size, else one.
 * @param entries - in order, genesis first.
 * @param generation - default: the newest.
 */
export function setsFor(
  entries: readonly CosignerSetEntry[],
  size: number,
  generation: number = entries.at(-1)!.generation,
): readonly CosignerSet[] {
  const own = entries.filter((entry) => entry.generation === generation)
  let i = own.length - 1
  while (i > 0 && size <= own[i]!.eventLeaf) i--
  const governing = own[i]!
  if (i === 0 || (governing.transitionSize !== undefined && size > governing.transitionSize)) return [governing.set]
  return [own[i - 1]!.set, governing.set]
}
