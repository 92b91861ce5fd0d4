/**
 * The directory of a cluster with many logs: one entry for each group. The root log keeps it, and the root over its
 * entries is in the root log's batch records. Clients take the range, the members and the end of a group only from its
 * entry.
 */
import { array, bytes, choice, constant, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { cosignerMember, cosignerSet, digest, formatVersion, groupId, peerId, seen, timeMs } from './common.ts'

/** A routing key: namespace ‖ 00 ‖ stored key. A group serves one range of routing keys, in byte order. */
export const place = bytes(0, 641)

/** State root algorithm 3: the RFC 6962 root over the encoded entries of the directory, in order of their numbers. */
export const directoryRootAlgorithm = 3

/** Orders count from 1. */
const orderNumber = uint(Number.MAX_SAFE_INTEGER, 1)

/** The change that an order requests. */
export const orderedChange = choice('ordered-change', {
  /** Two successors: one ends before this routing key, and the other begins with it. */
  split: [1, record('ordered-split', { at: [1, place] })],
  /** One successor takes the data of both this group and the named one, whose range comes next. */
  merge: [2, record('ordered-merge', { with: [1, groupId] })],
  /** Replaces, adds or removes one node. */
  move: [3, record('ordered-move', {}, { comes: [1, peerId], goes: [2, peerId] })],
})
export type OrderedChange = TypeOf<typeof orderedChange>

/** Entry 0 describes the root log, with the data that it held before the hand-over. */
export const groupEntry = record(
  'group-entry',
  {
    number: [1, uint()],
    group: [2, groupId],
    generation: [3, uint()],
    /** One more than the highest of its predecessors; 0 for the root log. */
    height: [4, uint()],
    /** The first routing key of the range. */
    from: [5, place],
    members: [7, cosignerSet],
  },
  {
    /** The first routing key after the range. Absent: the range has no end. */
    to: [6, place],
    /** The newest checkpoint that the root log has recorded. */
    recorded: [8, seen],
    /** The order that waits for the group's answer. The group learns of it from this entry. */
    order: [
      9,
      record(
        'open-order',
        { number: [1, orderNumber], change: [2, orderedChange] },
        {
          /** For a move: the joining node, with the keys that it had when the order was given. */
          member: [3, cosignerMember],
          /** For a split or merge: the generation of the first successor. A second one has the next. */
          generation: [4, uint(Number.MAX_SAFE_INTEGER, 1)],
        },
      ),
    ],
    /** The group has ended, and these groups have its data. */
    successors: [10, array(groupId, 2, 1)],
    /** Log time at which the group ended. In a merge the right group ends first, and has no successors until the left one ends. */
    endedAt: [11, timeMs],
  },
)
export type GroupEntry = TypeOf<typeof groupEntry>

/** An entry with its path to the state root: the entry's sibling first. */
export const entryProof = record('entry-proof', {
  /** The encoded entry, as the tree hashes it. */
  entry: [1, bytes(1, 4096)],
  /** Number of entries under the root. */
  entryCount: [2, uint(Number.MAX_SAFE_INTEGER, 1)],
  path: [3, array(digest, 64)],
})
export type EntryProof = TypeOf<typeof entryProof>

/** The root log asks a group for a change. The group answers each order once. */
export const groupOrder = record('group-order', {
  version: [0, constant(formatVersion)],
  number: [1, orderNumber],
  group: [2, groupId],
  change: [3, orderedChange],
})
export type GroupOrder = TypeOf<typeof groupOrder>

/** CBOR [cluster, order, 0 or 1]: the first 16 bytes of its hash are the id of a successor; label `successor`. */
export const successorIdInput = tuple(digest, uint(), uint(1))
