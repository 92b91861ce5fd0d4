/** Leaf records: the tree hashes one for each entry. At most 65,535 bytes (C2SP entry bundle). */
import { array, record, refine, uint, type TypeOf } from '@cipherlog/core'
import { digest, groupId, id16, timeMs } from './common.ts'
import { leafKinds } from './numbers.ts'

export const leafRecordBytesMax = 65_535

export const leafRecord = record(
  'leaf-record',
  {
    /** Any kind but `batchRecord`: batch records have a format of their own, which begins with the same keys. */
    kind: [1, refine(uint(15), (kind) => (kind === leafKinds.batchRecord ? 'that is a batch record' : undefined))],
    group: [2, groupId],
    logIndex: [3, uint()],
    logTime: [4, timeMs],
    /** SHA-256 of the signed CBOR array in the leaf's `tile/bundle` slot. */
    digest: [5, digest],
  },
  {
    client: [6, id16],
    session: [7, uint()],
    /** First sequence and number of the commands. A session opening has sequence 0. */
    firstSequence: [8, uint()],
    sequenceCount: [9, uint(256, 1)],
    /** The key epoch of each command. */
    epochs: [10, array(uint(0xffff_ffff), 256)],
    verdicts: [11, array(uint(0xff), 256)],
    /**
     * Rules 8, present if the bundle has an applied `append` or `count` in a built-in `log`: for each command the counter of
     * its routing key after it, or 0 if it is neither.
     */
    numbers: [12, array(uint(), 256, 1)],
    /** Rules 8, in a `decisions` or `settle` leaf: the leaves of the prepares whose locks it ends without a commit, ascending. */
    aborted: [13, array(uint(), 1024, 1)],
  },
)
export type LeafRecord = TypeOf<typeof leafRecord>
