/** Records of a replica's state store. They are never signed or sent. */
import { array, boolean, bytes, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest, id16, publicKey, timeMs } from './common.ts'
import { groupStartBytesMax } from './group-start.ts'
import { keyEventBytesMax } from './key-event.ts'
import { keyEnvelope } from './key-envelope.ts'
import { policyChainLink, transitionEnd } from './policy-chain.ts'
import { sealedCellName } from './command-arguments.ts'
import { commandsPerBundleMax } from './command-bundle.ts'

/** More than the number of predecessors of a group that can end within a week. */
const keyUseLogsMax = 4096

/** An open client session: its last bundle and the verdicts. */
export const storedSession = record('stored-session', {
  number: [1, uint()],
  firstSequence: [2, uint()],
  lastSequence: [3, uint()],
  /** SHA-256 of the signed CBOR array of the last bundle, or of the opening. */
  digest: [4, digest],
  leaf: [5, uint()],
  verdicts: [6, array(uint(0xff), commandsPerBundleMax)],
})
export type StoredSession = TypeOf<typeof storedSession>

/** Per client: the highest session number ever used, and the numbers of its open sessions. */
export const storedClientSessions = record('stored-client-sessions', {
  highWaterMark: [1, uint()],
  open: [2, array(uint(), 1024)],
})

/** Leaf and command that wrote the newest value of a name in a kv namespace. The trail has the ciphertext. */
export const storedValue = record(
  'stored-value',
  {
    leaf: [1, uint()],
    command: [2, uint(255)],
  },
  {
    /** Generation of that leaf; absent: 0. */
    generation: [3, uint(Number.MAX_SAFE_INTEGER, 1)],
    /** Log time at which the value expires. */
    expiresAt: [4, timeMs],
    /** Envelope of the command, if it has a subject. Once that is erased, the value counts as absent. */
    envelope: [6, digest],
    /**
     * Set where an older value of the name may exist under an earlier name key. That value must not reappear, so the
     * record stays when its own value is gone. True: the command deleted or erased the value.
     */
    removed: [7, boolean()],
    /**
     * Set in a namespace with a circuit, together with `removed`: the commitment that the next put must name. It stays when
     * the value is erased, and only a deletion removes the record. For an application's state machine: the digest of the
     * name's state.
     */
    commitment: [8, bytes(32)],
  },
)
export type StoredValue = TypeOf<typeof storedValue>

/** Rules 5: the name key that was active at the newest erasure of a subject. No record is kept under the first name key. */
export const storedSubjectErasure = record('stored-subject-erasure', { nameKeyVersion: [1, uint(255)] })

/** The command that erased a key or a partition, or the newest of all erasures. */
export const storedErasure = record(
  'stored-erasure',
  { leaf: [1, uint()], command: [2, uint(255)] },
  {
    /** Generation of that leaf; absent: 0. */
    generation: [3, uint(Number.MAX_SAFE_INTEGER, 1)],
    /** Rules 7: the key is the id of a partition, which was erased while this name key was active. */
    wholePartition: [4, record('erased-partition', { nameKeyVersion: [1, uint(255, 1)] })],
  },
)
export type StoredErasure = TypeOf<typeof storedErasure>

/** Rules 8: the number of the newest append under a routing key of a `log`. */
export const storedAppendCounter = record(
  'stored-append-counter',
  { count: [1, uint(Number.MAX_SAFE_INTEGER, 1)] },
  /** In a permanent log: the log time of that append. */
  { lastAt: [2, timeMs] },
)
export type StoredAppendCounter = TypeOf<typeof storedAppendCounter>

/** A key envelope with its wraps. `wraps` is empty in a replay from a trail, because trails do not hold them. */
export const storedEnvelope = record(
  'stored-envelope',
  {
    envelope: [1, keyEnvelope],
    wraps: [2, bytes(0, 131_072)],
    leaf: [3, uint()],
  },
  {
    /** Its subject was erased: the wraps are gone, and no new command may name it. This is the next leaf after that. */
    erased: [4, storedErasure],
    /** Id of a rewrap that nobody has confirmed yet. */
    offered: [5, digest],
    /** Id of the rewrap whose wraps have replaced these. */
    rewrapped: [6, digest],
    /** Set for a rewrap: the signing key of the reader who made it. */
    madeBy: [7, publicKey],
    /** Rules 8: the log time of its command, by which a merge finds the first wraps of an envelope. */
    logTime: [8, timeMs],
  },
)
export type StoredEnvelope = TypeOf<typeof storedEnvelope>

/** A key event with its position in the log. */
export const storedKeyEvent = record(
  'stored-key-event',
  {
    signed: [1, bytes(1, keyEventBytesMax + 4096)],
    leafIndex: [2, uint()],
    logTime: [3, uint()],
  },
  {
    /** For a cosigner set: the tree size that the old and the new set signed. */
    transitionSize: [4, uint()],
    /** Generation of its leaf; absent: 0. */
    generation: [5, uint(Number.MAX_SAFE_INTEGER, 1)],
    /** Set for a change of operators. */
    end: [6, transitionEnd],
  },
)

/** A log entry that was quarantined, or that cannot be quarantined, with its leaf. */
export const storedQuarantine = record(
  'stored-quarantine',
  { leaf: [1, uint()] },
  {
    /** The quarantine, once the log has reached it. */
    recorded: [2, record('recorded-quarantine', { leaf: [1, uint()], digest: [2, digest] })],
    /** Log index of an entry that cannot be quarantined. */
    kept: [3, uint()],
  },
)

/** A group start, and the links of the policy chain before it with their transition checkpoints. */
export const storedGroupStart = record('stored-group-start', {
  signed: [1, bytes(1, groupStartBytesMax + 4096)],
  links: [2, array(policyChainLink, 256)],
})
export type StoredGroupStart = TypeOf<typeof storedGroupStart>

/** Size and root of a batch. Signers may name them as `seen`. */
export const storedSeen = record('stored-seen', { rootHash: [1, digest], logTime: [2, uint()] })

/** A client's use of its quotas in the current minute of log time. */
export const storedQuota = record('stored-quota', {
  client: [1, id16],
  minute: [2, uint()],
  proofs: [3, uint()],
  bytes: [4, uint()],
})

/** The use of a key version: the number of applied commands with a ciphertext, and the bytes of those ciphertexts. */
const writtenUnder = { entries: [1, uint()], bytes: [2, uint()] } as const
export const storedVersionUse = record('stored-version-use', writtenUnder, {
  /** The use at the time when the keyset's rules, as of the last command, were set. `setBy` is their key event. */
  before: [3, record('use-before-rules', { ...writtenUnder, setBy: [3, uint()] })],
})
export type StoredVersionUse = TypeOf<typeof storedVersionUse>

/** The first applied command under an idempotency key of a client in a namespace. */
export const storedKeyUse = record(
  'stored-key-use',
  { leaf: [1, uint()], command: [2, uint(255)], logTime: [3, timeMs] },
  /** Generation of that leaf; absent: 0. */
  { generation: [4, uint(Number.MAX_SAFE_INTEGER, 1)] },
)
export type StoredKeyUse = TypeOf<typeof storedKeyUse>

/**
 * Ended logs whose idempotency keys may still hold, in order of generation. `endedAt` is no earlier than their last log
 * time. The keys of each log are stored under its generation.
 */
export const storedKeyUseLogs = array(
  record('stored-key-use-log', { generation: [1, uint()], endedAt: [2, timeMs] }),
  keyUseLogsMax,
  1,
)
export type StoredKeyUseLog = TypeOf<typeof storedKeyUseLogs>[number]

/**
 * The sealed names that clients have given a cell, one per client. Replicas cannot tell which are right, and a wrong one
 * does not displace another client's name.
 */
export const storedCellNames = array(
  record('given-cell-name', { client: [1, id16], sealed: [2, sealedCellName] }),
  4,
  1,
)

/** Tree and log time as of the last batch record. */
export const storedLedger = record(
  'stored-ledger',
  {
    rulesVersion: [1, uint(0xffff, 1)],
    appliedIndex: [2, uint()],
    logTime: [3, uint()],
    treeSize: [4, uint()],
    /** Roots of the perfect subtrees, largest first (compact range). */
    peaks: [5, array(digest, 64)],
    /** Leaf hashes since the last multiple of 256. */
    tail: [6, array(digest, 255)],
    cellCount: [7, uint()],
    /** Origin of the group's trail. */
    origin: [8, text(256)],
  },
  {
    /** Bytes of leaves since a snapshot was due; 0: it is due here. Absent before rules 3. */
    bytesSinceSnapshot: [9, uint()],
  },
)
export type StoredLedger = TypeOf<typeof storedLedger>

/** The signed genesis, so that a state store can be read without other files. */
export const storedGenesis = tuple(bytes(1, 270_000))
