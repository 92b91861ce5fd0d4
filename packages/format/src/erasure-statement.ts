/**
 * A replica's signed claim that erased records are gone from its disk. Its answer key signs it, with label `statement`.
 * The claim cannot be verified from outside, but it makes the replica accountable.
 */
import { bytes, constant, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { clusterId, formatVersion, groupId, peerId, signature, timeMs } from './common.ts'

export const erasureStatement = record('erasure-statement', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  group: [2, groupId],
  generation: [3, uint()],
  replica: [4, peerId],
  /** Everything that was erased up to this leaf, and in the logs before this one, is gone. */
  leaf: [5, uint()],
  /** By the replica's clock. */
  time: [6, timeMs],
})
export type ErasureStatement = TypeOf<typeof erasureStatement>

export const signedErasureStatement = tuple(bytes(1, 256), signature)
