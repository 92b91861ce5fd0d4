/**
 * A base is the state of a log at one of its snapshots, with which a restore can leave out the replay of older leaves. A backup
 * computes it by its own replay, and the replicas sign only its digest. A forger therefore needs both the backup's storage and the
 * keys of a quorum.
 *
 * Its stream has the pairs of the snapshot in order of key, each as the length of its key (u32), the length of its value (u32), the
 * key and the value. It leaves out the trail edge, prepared bundles (`b`), and what no replay reproduces: addresses (`a`) and the
 * entries that cannot be quarantined (`u` with 8 further bytes). Successors (`E`) have no addresses, and envelopes have empty
 * wraps. So a base holds nothing erasable.
 */
import { array, bytes, record, text, uint, type TypeOf } from '@cipherlog/core'
import { digest, peerId, signature, timeMs } from './common.ts'

/** A replica signs these bytes with its answer key, under the label `cipherlog/v1/base`. */
export const baseStatement = record('base-statement', {
  /** The version of the stream. */
  version: [1, uint(1, 1)],
  cluster: [2, digest],
  origin: [3, text(256)],
  treeSize: [4, uint(Number.MAX_SAFE_INTEGER, 2)],
  rootHash: [5, digest],
  /** The stream leaves out what had expired by this log time. It is not before the batch record. */
  time: [6, timeMs],
  /** SHA-256 of the stream. */
  digest: [7, digest],
})
export type BaseStatement = TypeOf<typeof baseStatement>

/** An encoded `base-statement` with signatures. The file of a base has the length of this record (u32), the record and the stream. */
export const signedBase = record('signed-base', {
  statement: [1, bytes(1, 512)],
  signatures: [2, array(record('base-signature', { peerId: [1, peerId], signature: [2, signature] }), 64, 1)],
})
export type SignedBase = TypeOf<typeof signedBase>

/** A replica keeps this many statements of each log, because a backup may come long after a snapshot has been replaced. */
export const baseStatementsMax = 64

/** The file `base-statements` in the folder of a log, oldest first. */
export const baseStatements = array(signedBase, baseStatementsMax)
