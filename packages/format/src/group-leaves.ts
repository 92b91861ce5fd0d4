/**
 * Leaves through which the root log and the groups exchange information. They are not signed: each replica checks their
 * content, and the trail stores them as CBOR [bytes].
 */
import { array, boolean, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest, formatVersion, groupId } from './common.ts'
import { entryProof } from './group-directory.ts'
import { keyEventBytesMax } from './key-event.ts'
import { leafRecordBytesMax } from './leaf-record.ts'

/** The slot of an unsigned leaf in `tile/bundle`. */
export const unsignedLeaf = tuple(bytes(1, 4_800_000))

/** In a group: an attestation of the root log. Its key events are active in the group from this leaf on. */
export const registryLeaf = record(
  'registry-leaf',
  {
    version: [0, constant(formatVersion)],
    /**
     * This batch record names the newest key event and the root over the directory. It is the last leaf of the checkpoint
     * in `tlogProof`, or an earlier one if the group has to catch up in steps.
     */
    rootBatchRecord: [1, bytes(1, 1024)],
    tlogProof: [2, text(131_072)],
  },
  {
    /** The policy chain of the root log, if it has changed since the last such leaf. */
    policyChain: [3, bytes(1, 4_194_304)],
    /** The group's own entry, if it has changed; for a merge also that of the neighbour. */
    entries: [4, array(entryProof, 2, 1)],
  },
)
export type RegistryLeaf = TypeOf<typeof registryLeaf>

/**
 * The signed key events since the last such leaf, in order: the body of a `registry` entry. The group's trail does not
 * hold them, because the root log's trail does.
 */
export const followedEvents = array(bytes(1, keyEventBytesMax + 4096), 65_536, 1)

/**
 * In a group: the answer to an order of the root log. A `handOver` leaf ends the log, and a `members` leaf changes the
 * members.
 */
export const orderAnswer = record('order-answer', {
  version: [0, constant(formatVersion)],
  order: [1, uint(Number.MAX_SAFE_INTEGER, 1)],
  /** False if the group declines the order. */
  accepted: [2, boolean()],
})
export type OrderAnswer = TypeOf<typeof orderAnswer>

/** The answer of a group, proven by the checkpoint that accompanies it. */
export const recordedAnswer = record(
  'recorded-answer',
  {
    leafRecord: [1, bytes(1, leafRecordBytesMax)],
    /** The leaf's slot: CBOR [order answer]. */
    signed: [2, bytes(1, 64)],
    /** Path from the leaf to the checkpoint's root, the leaf's sibling first. */
    path: [3, array(digest, 63)],
  },
  {
    /** Set for a `members` leaf, because the log continues after it. Absent: the second to last leaf. */
    leafIndex: [4, uint()],
  },
)

/** A new checkpoint of a group, for the root log. */
export const groupCheckpoint = record(
  'group-checkpoint',
  {
    group: [1, groupId],
    /** C2SP signed note with the signatures of a quorum of the group's members. */
    checkpoint: [2, text(65_536)],
    /** Proves that this tree extends the one that was recorded last. */
    consistency: [3, array(digest, 63)],
  },
  { answer: [4, recordedAnswer] },
)
export type GroupCheckpoint = TypeOf<typeof groupCheckpoint>

/** In the root log: new checkpoints of groups. */
export const groupCheckpoints = record('group-checkpoints', {
  version: [0, constant(formatVersion)],
  checkpoints: [1, array(groupCheckpoint, 64, 1)],
})
export type GroupCheckpoints = TypeOf<typeof groupCheckpoints>
