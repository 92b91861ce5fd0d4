/**
 * Leaf confirmations: a replica's signed statement of the hashes of leaves that it has applied. Its answer key signs it,
 * with label `leaf-confirmation`.
 *
 * The statement needs no nonce, because the leaf at a position of a log never changes.
 */
import { array, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest, formatVersion, peerId, signature } from './common.ts'

export const leafConfirmation = record('leaf-confirmation', {
  version: [0, constant(formatVersion)],
  origin: [1, text(256)],
  replica: [2, peerId],
  /** The number and the RFC 6962 leaf hash of each requested leaf that the replica has. */
  leaves: [3, array(tuple(uint(), digest), 256)],
})
export type LeafConfirmation = TypeOf<typeof leafConfirmation>

/** 256 leaves take 11 KiB. */
export const signedLeafConfirmation = tuple(bytes(1, 12_288), signature)
