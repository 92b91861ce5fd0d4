/**
 * The write-ahead log of a replica. State and trail follow from it (docs/reference/formats/wal.md).
 *
 * Invariant: once `append` has resolved, its data survives a crash at any moment and is never truncated. Damage to it
 * is repaired from the second copy of its header, or reported.
 */
import type { TimedClock } from '@cipherlog/core'
import type { EntryRef, HardState } from '@cipherlog/raft'

/** How `open` treats damage that no second copy on this disk repairs; docs/reference/formats/wal.md "Damage". */
export type WalDamagePolicy =
  /**
   * Truncates a torn tail, but only bytes that were certainly never acknowledged. Reports holes and lost records. The
   * default.
   */
  | 'truncateToLastGood'
  /** Throws `ERR_WAL_CORRUPT`, even for a torn tail. Changes nothing on disk. */
  | 'refuseStart'
  /** If there is a hole or a lost record, the log opens read-only, and nothing on disk is changed. */
  | 'alertAndContinue'

/** The entry after which a log begins. */
export interface WalBase {
  readonly index: number
  readonly term: number
  /** Log time of the entry in ms. */
  readonly time: number
}

/** The log of one group when it was opened. */
export interface WalGroupContents {
  /**
   * The last HardState, if there is one. If its vote is damaged, `votedFor` is this replica itself, so that it votes
   * for nobody else in that term.
   */
  readonly hardState: HardState | undefined
  /** Index before the first entry of the log: 0, or the end of the compacted part or of a snapshot. */
  readonly baseIndex: number
  /** Term of entry `baseIndex`, 0 for none. */
  readonly baseTerm: number
  /** Log time of entry `baseIndex` in ms, 0 for none. */
  readonly baseTime: number
  /** Entries baseIndex + 1, baseIndex + 2, … without their payloads. */
  readonly refs: readonly EntryRef[]
  /**
   * The entries of `refs` whose payload is damaged or missing, ascending. Fetch the payloads and `repair` them.
   * Elections do not need them.
   */
  readonly holes: readonly EntryRef[]
  /** Set if this replica must ask the others before it takes part: see {@link WalRecovery}. */
  readonly recovery: WalRecovery | undefined
}

/**
 * This disk has lost data of a group that the replica may have promised or acknowledged. The replica is then
 * recovering. Until {@link Wal.finishRecovery} it must not vote, campaign or acknowledge: for the other
 * replicas it is down.
 */
export interface WalRecovery {
  /**
   * `headersLost`: records in the middle are lost with their second copy. `tailUnproven`: the last records are lost, or
   * nothing proves that they were never acknowledged.
   */
  readonly reason: 'headersLost' | 'tailUnproven'
  /** Entries of `refs` from this index on may differ from the acknowledged ones, and more entries may have followed. */
  readonly fromIndex: number
  /** The replica may have voted in a later term than any on this disk. */
  readonly termUnknown: boolean
  /** The highest term on this disk in which the replica promised something. */
  readonly termAtLeast: number
  /**
   * Entries after the gap whose headers are readable, without gaps. `read` returns those with a payload until
   * `finishRecovery`.
   */
  readonly known: readonly EntryRef[]
}

/** The end of a recovery. docs/reference/formats/wal.md "Doubt" says how the replica learns these values. */
export interface WalRecoveryEnd {
  /** Its term is at least `termAtLeast`, and later than every term in which this replica may have voted. */
  readonly hardState: HardState
  /** Last entry of the leader's log, as its answer said. The log here must reach and match it. */
  readonly through: { readonly index: number; readonly term: number }
}

/** One damaged or torn range of a segment, for the operator's log. */
export interface WalDamage {
  readonly segment: string
  readonly offset: number
  readonly reason: string
  /** `unneeded`: the damage stays, because the data was overwritten or is known from another record. */
  readonly outcome: 'mended' | 'cut' | 'hole' | 'doubt' | 'unneeded'
}

/** Repairs made by opening the log; all zero after a clean stop. */
export interface WalRepairs {
  /** Bytes of a torn, never acknowledged tail that were truncated. */
  readonly bytesCut: number
  /** Record headers and payload checksums rewritten from their second copy. */
  readonly recordsRepaired: number
  /** Headers written into a refs file again, after a crash or because of damage. */
  readonly refsRepaired: number
}

export interface WalContents {
  readonly repairs: WalRepairs
  /** The first 1,000 damaged or torn ranges. */
  readonly damage: readonly WalDamage[]
  /** Policy `alertAndContinue` met damage: `append`, `repair`, `finishRecovery` and `compactTo` throw `ERR_WAL_READ_ONLY`. */
  readonly readOnly: boolean
  /** Ids of the groups in the log. */
  readonly groups: readonly Uint8Array[]
  /** The log of `group` (16 bytes); empty for an unknown group. */
  group(group: Uint8Array): WalGroupContents
}

/** One atomic change of one group. After a crash it is there as a whole or, if it was not acknowledged, not at all. */
export interface WalAppend {
  /** 16 bytes. */
  readonly group: Uint8Array
  readonly hardState?: HardState | undefined
  /**
   * Drops the whole log and continues after this entry, which a snapshot covers. Not together with `truncateFrom`, and
   * not below the commit index.
   */
  readonly snapshot?: WalBase | undefined
  /** Drops this entry and all later ones before `entries` are appended. Must be above the compacted index. */
  readonly truncateFrom?: number | undefined
  /** Entries in order and without gaps. They follow the last remaining entry. Payloads must not change afterwards. */
  readonly entries: readonly WalEntry[]
  /** The caller has just hashed every payload, and found the digest of its entry. Otherwise the log checks that. */
  readonly areHashed?: boolean
  /** The replica's term. It never decreases, and no term in this append is later. Below 2^32. */
  readonly fencingTerm: number
}

export interface WalEntry {
  readonly ref: EntryRef
  /** `ref.bytes` bytes with SHA-256 `ref.digest`, at most 16 MiB. */
  readonly payload: Uint8Array
}

export interface WalOptions {
  readonly identity: WalIdentity
  /** Default `truncateToLastGood`. */
  readonly onDamage?: WalDamagePolicy | undefined
  /**
   * Sets the length of a segment's files when the segment begins, which makes flushes cheaper; default: only on a real
   * disk.
   */
  readonly preallocate?: boolean
  /** A segment that has reached this size is followed by a new one; default 64 MiB. */
  readonly segmentBytes?: number | undefined
  /** A flush takes no further append once it has this many payload bytes; default 16 MiB. An append is never split. */
  readonly flushBytesMax?: number | undefined
  /** With a clock, short flushes share their write to the refs file. No append waits longer because of it. */
  readonly clock?: Pick<TimedClock, 'after'> | undefined
}

/** The replica that owns the log. */
export interface WalIdentity {
  /** SHA-256 of the genesis, 32 bytes. */
  readonly cluster: Uint8Array
  /** 16 bytes. */
  readonly peerId: Uint8Array
}

/** Entries of a group to keep for lagging peers, beyond those that are not persisted yet. */
export interface WalRetention {
  readonly entriesMax: number
  /** Bytes of the whole log, with the records of all groups. */
  readonly bytesMax: number
}

/** Result of one step of scrubbing. */
export interface WalScrub {
  /** Bytes of segments reread. */
  readonly bytes: number
  /** Headers repaired from their second copy. */
  readonly repaired: number
  /** Entries that this step found to be holes. */
  readonly holes: readonly { readonly group: Uint8Array; readonly ref: EntryRef }[]
  /** Records that lost both copies of their header. Each is reported once. The next start begins a recovery. */
  readonly headersLost: number
  /** This step reached the last segment that no longer grows. The next step begins with the first segment. */
  readonly finished: boolean
}

/** The payload for a hole. */
export interface WalRepair {
  readonly index: number
  readonly payload: Uint8Array
}

export interface Wal {
  /**
   * Reads and checks the whole log, and repairs it from its second copies. Call it once, before anything else. Nothing
   * on disk changes before the whole log has been read.
   * @throws `ERR_WAL_CORRUPT` (nothing was truncated), `ERR_DATA_DIR_FOREIGN`, `ERR_STORAGE_FAILED`.
   */
  open(): Promise<WalContents>
  /**
   * Resolves once `batch` and all earlier batches are durable. Batches that arrive during a write share the next one. A
   * recovering group accepts no HardState, only entries that it learns again from a leader.
   * @throws `ERR_STORAGE_FAILED`: a write failed, and every later append will fail. `ERR_STORAGE_CLOSED`,
   *   `ERR_WAL_READ_ONLY`. `ERR_WAL_FENCED`: the fencing term is older than the newest one, and nothing is written.
   * @throws {@link InvariantViolation} for a batch that does not continue the log; nothing is written.
   */
  append(batch: WalAppend): Promise<void>
  /**
   * Entries `from` to `to`, both included. The result ends early if the payloads would exceed `bytesMax`, but always
   * has the first entry.
   * @throws `ERR_WAL_PAYLOAD_DAMAGED` (`index`: the first hole), `ERR_STORAGE_FAILED`; RangeError for entries that the
   *   log does not hold.
   */
  read(group: Uint8Array, from: number, to: number, bytesMax: number): Promise<WalEntry[]>
  /** Entries whose payload is known to be damaged or missing, ascending. */
  holes(group: Uint8Array): readonly EntryRef[]
  /**
   * Fills holes with payloads from a peer, with one sync. Resolves once they are durable. Skips those that are intact.
   * @throws `ERR_WAL_REPAIR_MISMATCH` if a length or SHA-256 is wrong: the peer is at fault, and nothing changed.
   *   RangeError for an entry that the log does not hold. Also as `append`.
   */
  repairAll(group: Uint8Array, payloads: readonly WalRepair[]): Promise<void>
  /**
   * Drops the damaged entry `from`, which no peer can send, and all later ones. The group is then recovering, as if the
   * disk had lost them. If `from` follows the last entry, later votes count as lost too.
   * Resolves with the group's log once that is durable.
   * @throws {@link InvariantViolation} if the group is recovering already.
   */
  distrust(group: Uint8Array, from: number): Promise<WalGroupContents>
  /**
   * Ends a recovery after the other replicas have answered. Resolves with the group's log once that is durable.
   * @throws {@link InvariantViolation} if the group is not recovering, or if `recoveryEnd` contradicts its data.
   */
  finishRecovery(group: Uint8Array, recoveryEnd: WalRecoveryEnd): Promise<WalGroupContents>
  /**
   * Drops the first segments that hold no entry of `group` above `index` and nothing that another group needs. Returns
   * the new base index, at most `index`. The dropped entries must be persisted elsewhere.
   */
  compactTo(group: Uint8Array, index: number): Promise<number>
  /**
   * The index up to which the log can be compacted while it keeps `retention`. At most `index`, up to which everything
   * is persisted.
   */
  compactionIndex(group: Uint8Array, index: number, retention: WalRetention): number
  /** Bytes of the log on the disk. */
  readonly bytes: number
  /** Bytes of the records that hold a group's entries above `index`; default: up to which it was compacted. */
  bytesAbove(group: Uint8Array, index?: number): number
  /** The groups that need an entry of the first segment, as long as there is a later one. */
  holders(): readonly Uint8Array[]
  /**
   * Writes the entries that a group still needs again, at the end of the log. So a group that is seldom written holds
   * no old segments. Resolves once that is durable. False: it is recovering, has damaged entries, or was written
   * meanwhile.
   * @throws as `append` and `read`.
   */
  renew(group: Uint8Array): Promise<boolean>
  /**
   * Removes every record from the disk that no group needs, also those in the newest segment. Records that are still
   * needed are written again.
   * @returns false if that is not possible now: a group is recovering, or has damaged entries.
   * @throws as `append` and `read`.
   */
  purge(): Promise<boolean>
  /**
   * Rereads the next segments that no longer grow, up to about `bytesMax` bytes of records and at least one record.
   * Repairs headers from their second copy. One call at a time.
   * @throws `ERR_STORAGE_FAILED`, `ERR_STORAGE_CLOSED`, `ERR_WAL_READ_ONLY`.
   */
  scrub(bytesMax: number): Promise<WalScrub>
  /** Waits for appends under way, then releases the files. */
  close(): Promise<void>
}
