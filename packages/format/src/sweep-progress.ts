/**
 * Sweep progress: the packs in which a node has dropped the bodies whose retention has expired. It is the file
 * `sweep-progress` in the node's data directory, and is never signed or sent. A node that loses it scans its trails again.
 */
import { array, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest, formatVersion, namespaceName } from './common.ts'

export const sweepProgressBytesMax = 2 ** 30
const entriesMax = 2 ** 26
/** The first pack, and the pack after the last one. */
const packRanges = array(tuple(uint(), uint()), entriesMax)

/** The progress of one log in its own trail, or in that of a predecessor. */
export const sweptTrail = record(
  'swept-trail',
  {
    generation: [1, uint()],
    /** The size of an ended trail when it was scanned; 0 for the log's own trail. */
    size: [2, uint()],
    /** The retention periods in milliseconds under which the packs were scanned. */
    periods: [3, array(tuple(namespaceName, uint()), 65_536)],
    scanned: [4, packRanges],
    /** A pack, the bytes of its bodies that may expire later, and the binary logarithm of the largest one, rounded up. */
    kept: [5, array(tuple(uint(), uint(), uint(32)), entriesMax)],
    /** The kept bytes at the end of the last round. */
    keptAfterRound: [6, uint()],
    /** The time up to which the last round has looked. */
    roundAt: [7, uint()],
    /** The round has yet to scan the packs before this one. */
    roundEnd: [8, uint()],
    /** The deletions since the last round began. */
    deletions: [9, uint()],
    /** The packs that have no value left whose retention counts from its end. */
    emptied: [10, packRanges],
  },
  {
    /** Snapshots or the write-ahead log may have dropped bodies: the last such leaf, and the log time of the first drop. */
    copies: [11, record('dropped-copies', { leaf: [1, uint()], since: [2, uint()] })],
  },
)
export type SweptTrail = TypeOf<typeof sweptTrail>

export const sweptLog = record(
  'swept-log',
  {
    origin: [1, text(1024)],
    trails: [2, array(sweptTrail, 65_536)],
    /** The last round over the values whose retention counts from their end. */
    valueRound: [
      3,
      record('value-round', {
        /** The retention periods and the sizes of the predecessors. The emptied packs hold only while this text is the same. */
        conditions: [1, text(2 ** 24)],
        logTime: [2, uint()],
        publishedSize: [3, uint()],
        /** The next round is due when the snapshots have passed this many packs. */
        nextPacks: [4, uint()],
      }),
    ],
  },
  {
    /** Every drop so far was recorded in `copies`. Without it, the trails are searched for drops once. */
    tracksCopies: [4, constant(1)],
    /** The nodes that have confirmed, since the group answered this order, that they have no files of it. */
    clearNodes: [5, record('clear-nodes', { order: [1, uint()], nodes: [2, array(text(64), 65_536)] })],
  },
)
export type SweptLog = TypeOf<typeof sweptLog>

export const sweepProgress = record('sweep-progress', {
  version: [0, constant(formatVersion)],
  logs: [1, array(sweptLog, 65_536)],
})
export type SweepProgress = TypeOf<typeof sweepProgress>

/** The file: an encoded `sweep-progress` and its SHA-256, because a flipped bit could make a pack count as scanned. */
export const sweepProgressFile = tuple(bytes(1, sweepProgressBytesMax), digest)
