/**
 * Follows how far each peer has come in fetching a snapshot, by the chunks that it requests from this replica. A peer
 * requests its chunks in order, and from all voters in turn.
 *
 * Invariant: a request counts as progress at most once for each chunk, so a peer that lies cannot seem to advance for ever
 * in one snapshot.
 */
import { equalBytes, type Clock } from '@cipherlog/core'
import { snapshotChunkBytes } from '@cipherlog/format'
import type { SnapshotStore } from '@cipherlog/storage'

/** Each of seven voters is asked for every seventh chunk, so this replica may see no request for the last ones. */
const unseenBytesMax = 7 * snapshotChunkBytes
/** At the minimum rate of a line, a peer asks each of seven voters for a chunk within this time. */
const activeMs = 5 * 60_000

/** A new object replaces it whenever the peer advances. */
export interface PeerFetch {
  readonly digest: Uint8Array
  readonly index: number
  /** The bytes before the furthest chunk that the peer has requested. */
  readonly bytes: number
  readonly totalBytes: number
  /** The peer may have all chunks, and be installing the snapshot. */
  readonly isNearEnd: boolean
  /** The number of snapshots that the peer has begun to fetch, including this one. */
  readonly starts: number
  readonly at: number
}

export class PeerFetches {
  readonly #snapshots: Pick<SnapshotStore, 'find'>
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #fetches = new Map<string, PeerFetch>()

  constructor(snapshots: Pick<SnapshotStore, 'find'>, clock: Pick<Clock, 'monotonic'>) {
    this.#snapshots = snapshots
    this.#clock = clock
  }

  requested(peer: string, digest: Uint8Array, chunk: number): void {
    const manifest = this.#snapshots.find(digest)?.manifest
    if (manifest === undefined || chunk >= manifest.chunks.length) return
    const { index, bytes: totalBytes } = manifest
    const bytes = chunk * snapshotChunkBytes
    const before = this.#fetches.get(peer)
    const isSame = before !== undefined && equalBytes(before.digest, digest)
    if (before !== undefined && (isSame ? bytes <= before.bytes : index <= before.index)) return
    this.#fetches.set(peer, {
      digest,
      index,
      bytes,
      totalBytes,
      isNearEnd: totalBytes - bytes <= unseenBytesMax,
      starts: (before?.starts ?? 0) + (isSame ? 0 : 1),
      at: this.#clock.monotonic(),
    })
  }

  of(peer: string): PeerFetch | undefined {
    return this.#fetches.get(peer)
  }

  /** A peer that joins again begins anew, possibly with the same snapshot. */
  forget(peer: string): void {
    this.#fetches.delete(peer)
  }

  /** Whether a peer is in the middle of this snapshot, and would have to start over without it. */
  isNeeded(digest: Uint8Array): boolean {
    return this.#active(digest).some(({ isNearEnd }) => !isNearEnd)
  }

  /** Whether a peer may still be fetching this snapshot, even if only its last chunks. */
  isInUse(digest: Uint8Array): boolean {
    return this.#active(digest).length > 0
  }

  #active(digest: Uint8Array): PeerFetch[] {
    const since = this.#clock.monotonic() - activeMs
    return [...this.#fetches.values()].filter((each) => each.at > since && equalBytes(each.digest, digest))
  }
}
