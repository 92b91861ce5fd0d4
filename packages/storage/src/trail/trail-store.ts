/**
 * A replica's trail: plain files that anyone can audit (docs/reference/protocol.md "Trail";
 * https://c2sp.org/tlog-tiles).
 *
 * Every byte depends on the leaves and their positions alone, so a leaf that is written again after a restart gives the
 * same files. Leaves are buffered. `flush` writes them to disk, and only then may the database count them.
 *
 * Invariants: after a crash the files hold at least the size of the last finished `flush({ sync: true })`. The files of
 * a leaf are durable before a published checkpoint covers it.
 */

import type { CipherlogError } from '@cipherlog/core'
import type { BodyVerdict, CommandBundle } from '@cipherlog/format'

/** The hash of a perfect subtree: number `index`, from 0, among the hashes of tile level `level`. */
export interface TileHash {
  readonly level: number
  readonly index: number
  /** 32 bytes. */
  readonly hash: Uint8Array
}

export interface TrailLeaf {
  /** The next position: the number of leaves so far. */
  readonly index: number
  /** The leaf record, at most 65,535 bytes. */
  readonly entry: Uint8Array
  /** Bytes of the leaf in `tile/bundle`; may be empty. */
  readonly signed: Uint8Array
  /** Bytes of the leaf in `tile/body`; may be empty. */
  readonly body: Uint8Array
  /** Hashes that this leaf completes: its own at level 0, and one for each tile that it fills, at the level above. */
  readonly tiles: readonly TileHash[]
}

export interface TrailPublication {
  /** A signed note whose checkpoint has this size. */
  readonly checkpoint: string
  /** Not below the last published size, not above the leaves appended. */
  readonly size: number
  /** Replaces `policy-chain` if it differs. */
  readonly policyChain?: Uint8Array | undefined
}

/** Commands of a verified leaf, whose bodies need a verdict. */
export interface AskedBodies {
  readonly leaf: number
  readonly entry: Uint8Array
  readonly bundle: CommandBundle
  readonly commands: readonly number[]
  /** For these commands only an erasure matters, so an expired body may be called required. That saves a search. */
  readonly present?: readonly number[]
}

/** Returns for each leaf one verdict for each of its `commands`. It must not wait for a write to the trail that asks. */
export type BodyJudge = (asked: readonly AskedBodies[]) => Promise<BodyVerdict[][]>

/** Bodies of some commands of a leaf. */
export interface ErasedBodies {
  readonly leaf: number
  /** Numbers of the commands in their bundle. Those without a body are skipped. */
  readonly commands: readonly number[]
}

/** The current state of a file of the trail. */
export interface TrailFile {
  readonly size: number
  /** Its bytes will never change, so that caches may keep them forever. */
  readonly immutable: boolean
  /** `length` bytes from `start`; both within `size`. */
  read(start: number, length: number): Promise<Uint8Array>
}

/** A source of older files: another trail, a peer or a mirror. */
export interface TrailSource {
  /**
   * A file of the trail by its path, such as `tile/entries/005`; undefined if the source lacks it. It is read in pieces
   * of at most 1 MiB.
   */
  file(path: string): Promise<Pick<TrailFile, 'size' | 'read'> | undefined>
}

/** The copies from which missing or damaged files are fetched. Each leaf comes from this disk, or from the first that has it intact. */
export interface TrailCopies {
  readonly sources: readonly TrailSource[]
  /** Default: every body is required. */
  readonly judge?: BodyJudge | undefined
  /** Whether these sources are a quorum of each log that can erase in this trail. Default: none are. */
  readonly isQuorum?: ((sources: readonly TrailSource[]) => boolean) | undefined
  /** Keeps the {@link TileMarks} of a node's trail. A backfill then passes missing bodies, instead of failing. */
  readonly marksTiles?: boolean | undefined
  /** Set it for an ended log. A repair of the last tile then also fetches its checkpoint and policy chain, if they are damaged. */
  readonly isIntactNote?: NoteCheck | undefined
  /** Claims space for a part of a pack. If it returns false, the fetch fails with `ERR_UNAVAILABLE`. */
  readonly claimRoom?: ((bytes: number) => boolean) | undefined
}

/** The tiles whose bodies are not known to be right (fill/open-tiles.ts). */
export interface TileMarks {
  /** The tiles before this one have never been judged. */
  readonly unchecked: number
  readonly marked: ReadonlyMap<number, 'open' | 'unjudged' | 'intact'>
  /** The leaves of the open tiles, and of those that are unchecked or unjudged. Each tile counts as full. */
  readonly openLeaves: number
  readonly uncheckedLeaves: number
  /** By open tile, the required bodies that no source had at the last attempt. A restart forgets them. */
  readonly lost: ReadonlyMap<number, readonly ErasedBodies[]>
  /** By leaf, the commands whose loss an operator has accepted. */
  readonly accepted: ReadonlyMap<number, readonly number[]>
  /** The lost bodies of a tile, accepted or not. */
  lostIn(tile: number): readonly ErasedBodies[]
  /** Whether the marker file is up to date. */
  readonly isStored: boolean
}

export interface TrailScrubbing extends Pick<TrailCopies, 'judge' | 'marksTiles'> {
  /** Also reads the archive, and counts an intact body as damage if it is erased. Only such a scrub removes a mark. */
  readonly isThorough?: boolean | undefined
  /** Sets the pace: the read of this many bytes waits for it. */
  readonly beforeRead: (bytes: number) => void | Promise<void>
}

export interface TrailReader {
  /** Number of leaves. */
  readonly size: number
  /**
   * The leaf from which the trail is complete, a multiple of 256. It is 0 unless the trail began with a snapshot and is not
   * backfilled yet. Earlier leaves may be missing (`ERR_TRAIL_NOT_HERE`).
   */
  readonly trailFrom: number
  /** Whether the files of a leaf can be in the archive. */
  isArchived(leaf: number): boolean
  /** The published note, if there is one. */
  checkpoint(): string | undefined
  /** The note in `checkpoint.witnessed`, if there is one. */
  witnessed(): string | undefined
  /**
   * The first `width` hashes (1 to 256) of a tile, buffered ones included. The methods below throw the same errors.
   * @throws RangeError if the tree has no such hashes yet; `ERR_TRAIL_NOT_HERE`; `ERR_UNAVAILABLE` if a file is damaged, which
   *   {@link TrailRepair.takeDamage} then names. Hashes, records and signed bytes are verified, but bodies are not.
   */
  readTile(level: number, index: number, width: number): Promise<Uint8Array>
  /** A leaf record. */
  readEntry(index: number): Promise<Uint8Array>
  readSigned(index: number): Promise<Uint8Array>
  readBody(index: number): Promise<Uint8Array>
  /**
   * Up to `length` of the signed bytes or the bodies of a leaf, in new memory. It is faster than the two methods above,
   * but does not report a damaged pack, so the caller must check a digest.
   */
  readRange(kind: 'bundle' | 'body', index: number, start: number, length: number): Promise<Uint8Array>
  /** As `readRange` into a short array, if that needs no wait. Otherwise it returns false. */
  fillAtOnce?(kind: 'bundle' | 'body', index: number, start: number, into: Uint8Array): boolean
  /**
   * Leaves whose signed bytes hold `wanted`, in order, among the 256 leaves from `256 * pack` on that are there.
   * @param wanted - at least one byte.
   */
  searchSigned(pack: number, wanted: Uint8Array): Promise<number[]>
  /**
   * A file by its path below the trail's root, as of the last flush; undefined if there is none. A partial tile that is
   * not stored is derived from a wider one.
   */
  file(path: string): Promise<TrailFile | undefined>
  /** Records that a caller has found wrong bodies in a leaf. @returns `ERR_UNAVAILABLE`, for its reader. */
  damaged(leaf: number, cause: Error): CipherlogError
}

/** Whether these bytes are an intact checkpoint or policy chain of a log that has ended. */
export type NoteCheck = (path: 'checkpoint' | 'policy-chain', bytes: Uint8Array) => boolean

/** Finds and repairs damage. A tile here means 256 leaves with their records, hashes and packs, and the tiles above them. */
export interface TrailRepair {
  /** The leaves before this one are here although `trailFrom` is not 0: the trail had them before its snapshot. */
  readonly held: number
  readonly marks: TileMarks
  /** Writes the marker file. @param accepted - bodies whose loss an operator accepts. The next repair closes their tiles. */
  storeMarks(accepted?: readonly ErasedBodies[]): Promise<void>
  /** Counts all tiles as unchecked again, durably. Accepted losses stay. */
  uncheck(): Promise<void>
  /** By tile, a file in which a read or {@link scrub} has met damage since the last call. */
  takeDamage(): ReadonlyMap<number, string>
  /** Verifies a tile, up to the one that the next leaf would be in. It skips tiles that are missing or in the archive. */
  scrub(tile: number, scrubbing: TrailScrubbing): Promise<void>
  /** Verifies the checkpoint and the policy chain of an ended log. Their damage counts as that of the last tile. */
  scrubNotes(isIntact: NoteCheck): Promise<void>
  /**
   * Verifies a tile again, and replaces its damaged files. Durable when it resolves.
   * @param onMended - called for each file that was damaged and has been replaced.
   * @throws `ERR_TRAIL_BACKFILL` if a leaf has no intact copy; the other leaves are repaired. `ERR_UNAVAILABLE` if the disk is full
   *   or the archive fails. `ERR_STORAGE_FAILED`.
   */
  repair(tile: number, copies: TrailCopies, onMended: (path: string) => void): Promise<void>
  /** Reads a tile from the sources, and writes nothing. @throws `ERR_TRAIL_BACKFILL` if this disk may have the only copy of a part. */
  requireCopied(tile: number, copies: TrailCopies): Promise<void>
  /** As {@link TrailReader.file}, for a peer that verifies it: the file may be damaged, or be left from before a snapshot. */
  storedFile(path: string): ReturnType<TrailSource['file']>
}

export interface TrailWriter {
  /** Buffers the next leaf. Its arrays must not change afterwards. @throws {@link InvariantViolation}. */
  append(leaf: TrailLeaf): void
  /**
   * Writes all leaves; with `sync`, resolves once they are durable.
   * @throws `ERR_STORAGE_FAILED`: nothing can be written any more, and the node must stop.
   */
  flush(options: { readonly sync: boolean }): Promise<void>
  /**
   * Flushes and syncs, writes the partial tiles of exactly `size`, and then replaces `checkpoint`.
   * @throws `ERR_STORAGE_FAILED`, {@link InvariantViolation}.
   */
  publish(publication: TrailPublication): Promise<void>
  /**
   * Replaces `checkpoint.witnessed`, the newest checkpoint that outside witnesses have signed too.
   * @param note - a checkpoint of a published size. @throws as {@link publish}.
   */
  publishWitnessed(note: string): Promise<void>
  /** Removes a `checkpoint` whose signatures the disk has damaged. */
  unpublish(): Promise<void>
  /**
   * Fetches the 256 leaves before `trailFrom`, verifies them against the tree, makes them durable, and lowers `trailFrom`. It
   * becomes 0 when it reaches `held`. Calls run one after the other; appending, flushing and publishing continue meanwhile.
   * Call it until `trailFrom` is 0.
   * @param oldestFirst - fetches the leaves after `held` instead, and raises that.
   * @throws `ERR_TRAIL_BACKFILL` if no source has an intact copy of a leaf or a tile. `ERR_UNAVAILABLE` if the disk is full or the
   *   archive fails. `ERR_STORAGE_FAILED`.
   */
  backfill(copies: TrailCopies, oldestFirst?: boolean): Promise<void>
  /**
   * Fetches the 256 leaves around `leaf`, as {@link backfill} does, so that they can be read before the backfill
   * reaches them. `trailFrom` stays as it is. Does nothing if they are here.
   * @throws as {@link backfill}; RangeError if the tree has no such leaf.
   */
  bring(leaf: number, copies: TrailCopies): Promise<void>
  /**
   * Overwrites bodies with zeros, and frees their space if enough of a pack is erased. Durable when it resolves.
   * Everything else in the trail stays as it is. It can be repeated. Calls run one after the other, pack by pack, so
   * many bodies of 256 leaves should come in one call. A call without bodies waits for the repairs that have begun.
   * @throws RangeError if a leaf is not a bundle; `ERR_TRAIL_NOT_HERE`, `ERR_UNAVAILABLE`, `ERR_STORAGE_FAILED`.
   */
  erase(bodies: readonly ErasedBodies[]): Promise<void>
  /**
   * Moves the files of the oldest 256 leaves that are still here, and not among the newest `keepLeaves`, to an archive.
   * They are read from there.
   * @param location - the path of a folder, or the URL of a bucket.
   * @returns false if there are none now.
   * @throws `ERR_UNAVAILABLE` if the archive fails. They stay here.
   */
  moveOldest(location: string, keepLeaves: number): Promise<boolean>
  /** Reads and removals in the archive that have failed since the last call; undefined if none has. */
  takeArchiveFailures(): ArchiveFailures | undefined
  /** Waits for writes and for a backfill under way, whose source must answer. Leaves that were not flushed are lost. */
  close(): Promise<void>
}

export interface TrailStore extends TrailReader, TrailWriter, TrailRepair {}

export interface ArchiveFailures {
  readonly count: number
  readonly last: Error
}
