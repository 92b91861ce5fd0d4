/**
 * A rescue (rules 6) finishes logs offline, after their quorum is lost. The leaves after a log's last cosigned checkpoint are its
 * tail. The next generation's group start names each tail, so operators sign it in place of the cosigners.
 */
import { array, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { keyBytesMax } from './command-bundle.ts'
import { id16, namespaceName, seen } from './common.ts'
import { groupEntry } from './group-directory.ts'

/** Every receipt carries the group start, so it lists only the newest batch records of a tail. */
export const tailCheckpointsMax = 8

/** Invariant: cosigned ≤ held ≤ partsFrom ≤ the size of the end. */
export const rescuedLog = record('rescued-log', {
  origin: [1, text(256)],
  end: [2, seen],
  /** The number of leaves that a quorum is known to have signed. */
  cosigned: [3, uint()],
  /** The number of leaves that follow from the survivors' logs. The rescue has added the rest. */
  held: [4, uint()],
  /** The trees at batch records between `cosigned` and `held`. A lost quorum may have signed them, or other ones. */
  checkpoints: [5, array(seen, tailCheckpointsMax)],
  /** The first of the last leaves, which apply the parts of committed transactions. */
  partsFrom: [6, uint()],
})
export type RescuedLog = TypeOf<typeof rescuedLog>

/** The part of a group start that makes it a rescue. */
export const rescue = record(
  'rescue',
  {
    /** The new generation has at least these rules: 7 if the rescue erases a partition. Rules never go back. */
    rules: [1, uint(8, 6)],
    /** The root log, and each other log that does not end at a cosigned checkpoint. */
    logs: [2, array(rescuedLog, 2048, 1)],
  },
  /** Some data could not be made whole, so no index is ready until it is repaired. */
  { hasGaps: [3, constant(1)] },
)
export type Rescue = TypeOf<typeof rescue>

/** The most items of each list in one leaf, which must stay below the size of a bundle. */
export const settledItemsMax = { committed: 16_384, entries: 32, erasures: 1024 } as const

/** An unsigned leaf that is valid only above `held`. Replicas refuse it. */
export const settleLeaf = record(
  'settle-leaf',
  { generation: [1, uint()] },
  {
    /** In a group: the ids of the transactions that are committed. All other locks end. */
    committed: [2, array(bytes(16, 16), settledItemsMax.committed)],
    /** In the root log: consecutive entries, which replace the directory from the first one's number on. */
    entries: [3, array(groupEntry, settledItemsMax.entries, 1)],
    /** [namespace, key] of names whose erasure this log lacks. */
    names: [4, array(tuple(namespaceName, bytes(1, keyBytesMax)), settledItemsMax.erasures, 1)],
    /** [keyset, subject] of subjects whose erasure this log lacks. */
    subjects: [5, array(tuple(bytes(16, 16), bytes(1, 64)), settledItemsMax.erasures, 1)],
    /** Rules 7: [namespace, partition id] of partitions whose erasure this log lacks. */
    partitions: [6, array(tuple(namespaceName, id16), settledItemsMax.erasures, 1)],
  },
)
export type SettleLeaf = TypeOf<typeof settleLeaf>
