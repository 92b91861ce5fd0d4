/** Records of the state store in a cluster with many logs. They are never signed or sent. */
import { array, bytes, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { cosignersMax, cosignerSet, timeMs } from './common.ts'
import { groupEntry } from './group-directory.ts'
import { restoredGroupsMax } from './group-start.ts'
import { keyEventBytesMax } from './key-event.ts'
import { memberAddress } from './membership.ts'

/** A successor, with what every replica of the ended log needs to start it. */
export const storedSuccessor = record('stored-successor', {
  /** The encoded `successor-start`: its leaf 0. */
  start: [1, bytes(1, 4096)],
  /** The cosigners of its checkpoints. */
  members: [2, cosignerSet],
  /** The addresses of the members, as far as the ended log knew them. */
  addresses: [3, array(memberAddress, cosignersMax)],
  /** The number of cells in the ended log. Cells keep their numbers, except in a merge. */
  cellCount: [4, uint()],
})
export type StoredSuccessor = TypeOf<typeof storedSuccessor>

/**
 * The successors of this log. Empty in the right group of a merge, because the left one names their successor. A restored
 * root log names one for each group of the backup.
 */
export const storedSuccessors = array(storedSuccessor, restoredGroupsMax)

/** The description of a group, and the newest root attestation that it has synced. */
export const storedGroup = record(
  'stored-group',
  {
    /** The encoded `successor-start`: its leaf 0. */
    start: [1, bytes(1, 4096)],
    /** The cosigners of future checkpoints. */
    members: [2, cosignerSet],
    /**
     * The time up to which the newest attestation is known to be current. Before the first attestation, the time of the
     * start.
     */
    heardAt: [3, timeMs],
    /** Leaves of the root log up to the batch record of the newest attestation. */
    rootSize: [4, uint()],
  },
  {
    /** The group's own entry in the directory, as of the newest attestation that included it. */
    entry: [5, groupEntry],
    /** The last order that the group has answered, and the leaf of the answer. */
    answered: [6, record('answered-order', { order: [1, uint(Number.MAX_SAFE_INTEGER, 1)], leaf: [2, uint()] })],
    /** The last change of members. */
    exchange: [
      7,
      record(
        'members-exchange',
        {
          /** The members before the change. They sign alone up to this leaf, and together with the new members after it. */
          before: [1, cosignerSet],
          leaf: [2, uint()],
        },
        {
          /**
           * The leaf at which the group learned that the directory has the new members. After it the new members sign
           * alone.
           */
          until: [3, uint()],
        },
      ),
    ],
    /** In the left group of a merge: the entry of the right one, as of the newest attestation that included it. */
    neighbour: [8, groupEntry],
  },
)
export type StoredGroup = TypeOf<typeof storedGroup>

/** In a group: a key event that came from the root log. */
export const storedFollowedEvent = record(
  'stored-followed-event',
  {
    signed: [1, bytes(1, keyEventBytesMax + 4096)],
    /** The group's log time from which the event is active in the group. */
    logTime: [2, timeMs],
  },
  {
    /** For a cosigner set of the root log: the leaf of its event there, and the size that the old and the new set signed. */
    transition: [3, record('followed-transition', { eventLeaf: [1, uint()], transitionSize: [2, uint()] })],
  },
)

/** In the root log: number of the last order. */
export const storedLastOrder = tuple(uint())

/**
 * The newest backup point of a log. It is a batch record, which gets a published checkpoint of its own.
 */
export const storedCut = record(
  'stored-cut',
  {
    /** Number of the key event `backup`. */
    event: [1, uint(Number.MAX_SAFE_INTEGER, 1)],
    /** Leaves up to the backup point; 0 if the log began after it. */
    size: [2, uint()],
  },
  /** In the root log: the number of groups at that time, including ended ones. */
  { groups: [3, uint()] },
)
export type StoredCut = TypeOf<typeof storedCut>
