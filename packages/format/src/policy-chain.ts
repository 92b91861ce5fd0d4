/**
 * Policy chain: the genesis, every group start, and every key event that changes operators or cosigner sets, each with its
 * position in the tree. A verifier learns from it whose signatures a checkpoint of a given size needs.
 */
import { array, bytes, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest } from './common.ts'
import { keyEventBytesMax } from './key-event.ts'

/**
 * Shows that the log has an event which changed the operators: the batch record that names it as the newest key event,
 * and the path of that record, the last leaf of the transition size.
 */
export const transitionEnd = record('transition-end', {
  batchRecord: [1, bytes(1, 65_535)],
  path: [2, array(digest, 64)],
})
export type TransitionEnd = TypeOf<typeof transitionEnd>

export const policyChainLink = record(
  'policy-chain-link',
  {
    /** The signed key event or group start. A group start has no transition checkpoint. */
    event: [1, bytes(1, keyEventBytesMax + 4096)],
    origin: [2, text(256)],
    leafIndex: [3, uint()],
  },
  {
    /** For a cosigner set: the checkpoint of its transition size, signed by the old and the new set. */
    transitionCheckpoint: [4, text(65_536)],
    /** Rules 3: set for a change of operators. */
    end: [5, transitionEnd],
  },
)
export type PolicyChainLink = TypeOf<typeof policyChainLink>

/** Largest encoded policy chain, as in receipts. */
export const policyChainBytesMax = 4_194_304

/** [signed genesis, links]. */
export const policyChain = tuple(bytes(1, 270_000), array(policyChainLink, 256))
