/**
 * `applied` answers: until the checkpoint is published, the answer key of one server vouches for the outcome. Label
 * `applied`.
 *
 * If the client allows it, answers that are ready together share a signature, with label `shared-applied`. They are the
 * leaves of an RFC 9162 tree, and the signature covers its root. A `shared-applied` holds the answer, the signature, the
 * answer's index, the number of answers, and its inclusion proof.
 */
import { array, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest, formatVersion, signature } from './common.ts'

export const applied = record('applied', {
  version: [0, constant(formatVersion)],
  origin: [1, text(256)],
  leaf: [2, uint()],
  /** SHA-256 of the signed array of the bundle, opening or key event. */
  digest: [3, digest],
  /** A bundle has one verdict for each command, a session opening has one, and a key event has none. */
  verdicts: [4, array(uint(0xff), 256)],
})
export type Applied = TypeOf<typeof applied>

export const signedApplied = tuple(bytes(1, 4096), signature)

export const answersPerSignatureMax = 256

export const sharedApplied = tuple(
  bytes(1, 4096),
  signature,
  uint(answersPerSignatureMax - 1),
  uint(answersPerSignatureMax, 2),
  array(digest, 8, 1),
)
