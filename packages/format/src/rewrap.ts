/**
 * Rewraps: an old content key is encrypted for the readers of a newer key version, and another reader confirms it. Then the
 * old wraps are dropped, so the old version's key opens nothing more that replicas hand out.
 *
 * Both are carried by a command `op: envelope`, in `args`, in place of a key envelope. The wraps of a rewrap are the
 * command's third body, as those of an envelope are. A rewrap's id is SHA-256(label `envelope-id` ‖ 00 ‖ `args`). Needs
 * rules 3.
 */
import { bytes, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import type { KeyVersion } from './key-event.ts'
import { clusterId, digest, id16, publicKey, signature } from './common.ts'

export const rewrap = record(
  'rewrap',
  {
    /** Id of the envelope that holds the content key. Its `keyEpoch` stays as it is. */
    envelope: [1, digest],
    /** Signing key of a reader of the version for which the content key is encrypted. */
    reader: [2, publicKey],
    /** A signature over the claim; label `statement`. */
    signature: [3, signature],
  },
  {
    /** Id of the rewrap that `reader` has opened: it holds the key to which the envelope commits. Absent: this is a rewrap. */
    confirmed: [4, digest],
  },
)
export type Rewrap = TypeOf<typeof rewrap>

/**
 * The message that the reader signs: CBOR [cluster, keyset, key epoch of the new wraps, envelope id, SHA-256 of the new
 * wraps or id of the confirmed rewrap, 0 or 1: it confirms].
 */
export const rewrapClaim = tuple(clusterId, id16, uint(0xffff_ffff, 1), digest, bytes(32), uint(1))
export type RewrapClaim = TypeOf<typeof rewrapClaim>

/**
 * The X-Wing key for which content keys are rewrapped; undefined if each reader of the version has one. Then nobody could
 * confirm the wraps of the others.
 */
export function rewrapKeyOf({ publicKey, memberKeys = [] }: KeyVersion): Uint8Array | undefined {
  return publicKey ?? (memberKeys.length === 1 ? memberKeys[0]!.key : undefined)
}
