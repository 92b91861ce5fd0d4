/** The answers that a node gives to `cipherlog backup --follow`. They are claims, and the follower verifies them. */
import { array, boolean, bytes, record, text, uint, type TypeOf } from '@cipherlog/core'
import { digest } from '@cipherlog/format/common'
import { groupEntry } from '@cipherlog/format/group-directory'
import { leafRecordBytesMax } from '@cipherlog/format/leaf-record'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { snapshotLeaf } from '@cipherlog/format/snapshot'
import { noteBytesMax, tileWidthMax } from '@cipherlog/merkle/verify'

const logsMax = 65_536
/** The ids are in the path of the request, which stays below 8 KiB. */
export const wrapsAskedMax = 120

export const followHeads = record('follow-heads', {
  policyChain: [1, bytes(1, policyChainBytesMax)],
  /** The last leaf under the root log's checkpoint, and its inclusion proof. It has the root of the directory. */
  batchRecord: [2, bytes(1, leafRecordBytesMax)],
  path: [3, array(digest, 64)],
  /** It can be newer than the checkpoint. */
  directory: [4, array(groupEntry, logsMax)],
  /** `size` also counts the leaves that are not published yet. Unless `mayLag` is set, it covers every acknowledged write. */
  trails: [
    5,
    array(
      record(
        'follow-head',
        { folder: [1, text(64)], size: [2, uint()] },
        { checkpoint: [3, text(noteBytesMax)], mayLag: [4, boolean()] },
      ),
      logsMax,
    ),
  ],
})
export type FollowHeads = TypeOf<typeof followHeads>

/** Leaves of one tile, and the proof that the requested tree extends the one that ends with them. */
export const followLeaves = record('follow-leaves', {
  leaves: [1, array(snapshotLeaf, tileWidthMax, 1)],
  consistency: [2, array(digest, 64)],
})

/** In the order of the request. Wraps that the log no longer has are empty. */
export const followWraps = array(bytes(0, 131_072), wrapsAskedMax)
