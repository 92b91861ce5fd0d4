/** Records of the state store for transactions across groups (rules 4). They are never signed or sent. */
import { array, boolean, bytes, enumeration, record, uint, type TypeOf } from '@cipherlog/core'
import { commandsPerBundleMax } from './command-bundle.ts'
import { digest, id16, timeMs } from './common.ts'
import { place } from './group-directory.ts'
import { decisionsPerRequestMax } from './transaction.ts'

/**
 * A key is locked for a write, or for a check that expects a value or none. Checks of the same mode share a lock. The mode
 * `append` (rules 5) keeps no command out, and only makes readers of the partition wait.
 */
export const lockModes = { write: 1, present: 2, absent: 3, append: 4 } as const
export type LockMode = (typeof lockModes)[keyof typeof lockModes]

export const lockedKeysMax = 2 * commandsPerBundleMax

/** In a group: the locks of a prepared bundle, under the bundle's digest. The bundle itself is stored as a `log-entry`. */
export const storedLock = record(
  'stored-lock',
  {
    /** The id of the transaction. */
    id: [1, id16],
    client: [2, id16],
    deadline: [3, timeMs],
    /** The size of the signed bundle and its bodies. */
    bytes: [4, uint()],
    /** Routing keys. A condition may name a second key, and from rules 5 on an idempotency key is locked too. */
    keys: [5, array(record('locked-key', { key: [1, place], mode: [2, enumeration(lockModes)] }), lockedKeysMax)],
    /** Whether the root log has committed the transaction. The bundle then waits for its second leaf. */
    committed: [6, boolean()],
  },
  {
    /** The root log has not decided the transaction in its first leaves up to this number. */
    undecidedIn: [7, uint()],
    /** Rules 8: the leaf of the prepare. */
    leaf: [8, uint()],
  },
)
export type StoredLock = TypeOf<typeof storedLock>

/**
 * In a group (rules 8): the aborted prepares among 256 leaves, under the generation of their log and the number of their tile. Leaf `n` of
 * the tile has bit `n % 8` of byte `n / 8`, counted from the lowest.
 */
export const storedAborted = record('stored-aborted', { leaves: [1, bytes(32)] })

/** Keys that writers wait for in one group. */
export const wantedKeysMax = 64

/**
 * In a group: routing keys whose write has met the locks of checks, oldest first. Until the write succeeds or the log time has
 * passed, no further check locks them. The empty key stands for the erasure of a subject, which waits for all locks.
 */
export const storedWantedKeys = array(record('wanted-key', { key: [1, place], until: [2, uint()] }), wantedKeysMax, 1)

/** In the root log: a decided transaction, under its id. It counts as absent after this log time. */
export const storedDecision = record('stored-decision', { until: [1, uint()] })

/** In the root log: the answer to a `decide-request`, under its digest. It counts as absent after `until`. */
export const storedDecideAnswer = record('stored-decide-answer', {
  until: [1, uint()],
  leaf: [2, uint()],
  verdicts: [3, array(uint(0xff), decisionsPerRequestMax, 1)],
})

/** In the root log: the head of the chain of decisions, and the log time of the batch record that holds it. */
export const storedDecisionChain = record('stored-decision-chain', { head: [1, digest], logTime: [2, timeMs] })
