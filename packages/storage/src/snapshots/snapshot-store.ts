/**
 * A replica's snapshots (docs/reference/formats/snapshot.md): whole ones, which it made or fetched, and at most one
 * that it is fetching.
 *
 * Invariant: a snapshot in `list` was whole, durable and hashed when it was added. Every chunk is hashed again when it
 * is read.
 */
import type { OpenedSnapshotManifest, SnapshotManifest, SnapshotPair } from '@cipherlog/format'

/** The fields of a manifest that are known before its stream is written. */
export type SnapshotHead = Omit<SnapshotManifest, 'version' | 'pairs' | 'bytes' | 'chunks'>

/** A whole snapshot. `digest` identifies it. */
export interface StoredSnapshot extends OpenedSnapshotManifest {
  /** The manifest as it is sent. */
  readonly manifestBytes: Uint8Array
}

/** A snapshot that is being fetched. Chunks may come in any order and from several peers. */
export interface SnapshotDownload extends OpenedSnapshotManifest {
  /** Numbers of the missing chunks, ascending. */
  missing(): number[]
  /**
   * Stores a chunk. A chunk that is already stored changes nothing.
   * @throws `ERR_SNAPSHOT_CHUNK` if the manifest names another chunk, `ERR_STORAGE_FAILED`.
   */
  put(number: number, chunk: Uint8Array): Promise<void>
  /**
   * Resolves once the whole snapshot is durable and listed.
   * @throws {@link InvariantViolation} if chunks are missing.
   */
  complete(): Promise<StoredSnapshot>
  /** Ends the download and frees its disk space. */
  discard(): Promise<void>
}

export interface SnapshotStore {
  /** Snapshots that were damaged when the store was opened, in hex; they have been removed. */
  readonly damaged: readonly string[]
  /** Those whose manifest, or its copy, was repaired from the other one when the store was opened. */
  readonly mended: readonly string[]
  /** Whole snapshots, newest first. */
  list(): readonly StoredSnapshot[]
  find(digest: Uint8Array): StoredSnapshot | undefined
  /**
   * Writes a snapshot; resolves once it is durable and listed. One at a time.
   * @param pairs - in ascending order of key: the trail edge, then the state. Its errors are passed on.
   * @throws `ERR_STORAGE_FAILED`, {@link InvariantViolation} if keys are out of order.
   */
  write(head: SnapshotHead, pairs: AsyncIterable<SnapshotPair>): Promise<StoredSnapshot>
  /** @throws `ERR_SNAPSHOT_UNKNOWN`, `ERR_SNAPSHOT_DAMAGED`, RangeError if the snapshot has no such chunk. */
  readChunk(digest: Uint8Array, number: number): Promise<Uint8Array>
  /**
   * The pairs of a snapshot, as views of verified chunks. @throws as `readChunk`; `ERR_SNAPSHOT_STREAM` if its stream
   * is malformed: remove it.
   */
  pairs(digest: Uint8Array): AsyncGenerator<SnapshotPair>
  /** Removes a snapshot. Nothing happens if there is none. */
  remove(digest: Uint8Array): Promise<void>
  /** Removes all but the newest `keep` snapshots, at least 1; default 2. */
  prune(keep?: number): Promise<void>
  /** The download that a previous process began, with its good chunks. */
  resume(): Promise<SnapshotDownload | undefined>
  /**
   * Begins to fetch the snapshot of this digest, which a majority has confirmed. It continues the download of {@link
   * resume} if that has the same digest, and discards it otherwise.
   * @throws `ERR_SNAPSHOT_MANIFEST` if the manifest has another digest, `ERR_DECODE_*` if it is malformed.
   */
  download(digest: Uint8Array, manifestBytes: Uint8Array): Promise<SnapshotDownload>
  /** Waits for writes under way. */
  close(): Promise<void>
}

/** Snapshots kept by default: the newest one, and the one before because a peer may be fetching it. */
export const snapshotsKept = 2
