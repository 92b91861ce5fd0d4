/**
 * The replica's state as an ordered map of bytes. It is written to disk after the answers that depend on it.
 *
 * Changes enter an overlay in memory at once. `checkpoint` freezes the overlay as one atomic batch, and `persist`
 * writes it while newer changes continue. Reads see the newest value.
 *
 * Invariant: the disk always holds the state at one checkpoint, and checkpoints reach the disk in their order.
 */

/** A key has 1 to this many bytes. */
export const stateKeyBytesMax = 4096

/** All changes between two checkpoints; opaque. */
export interface PendingBatch {
  /** Number of keys it changes. */
  readonly changes: number
}

/**
 * A whole new state beside the current one. It is durable, but not active until `commit`. A restart finds the current
 * state before the commit, and the new one after it.
 */
export interface StateReplacement {
  /** The new state. Check it before `commit`, and use it instead of the old store afterwards. */
  readonly store: StateStore
  /**
   * Closes the old store, activates the new state in one step, and frees the old one's disk space.
   * @throws `ERR_STORAGE_FAILED`: the node must stop. The next start finds one of the two states, whole.
   */
  commit(): Promise<void>
  /** Closes and removes the new state. */
  discard(): Promise<void>
}

/**
 * Keys from `from` on and before `to`. Both have the same first byte, or `to` is only the next one; `from` has two
 * bytes or more.
 */
export interface KeyRange {
  readonly from: Uint8Array
  readonly to: Uint8Array
}

/** The target of a copy of a state: a folder, or the contents of a store in memory. */
export type StateLocation = string | StateMemory

/** The contents that a memory store keeps across a restart. Pass the same map to the next store. */
export type StateMemory = Map<string, Uint8Array>

export interface StateStore {
  /** The newest value; not to be modified. @throws `ERR_STORAGE_CLOSED`. */
  get(key: Uint8Array): Uint8Array | undefined
  /** Sets a value. Key and value must not change afterwards. @throws RangeError for a key of 0 or over 4,096 bytes. */
  put(key: Uint8Array, value: Uint8Array): void
  delete(key: Uint8Array): void
  /**
   * Pairs whose key starts with `prefix`, in order of key. Changes after the call are not included. A long scan
   * reads them with `batchesOf`.
   * @param after - begins after this key, which need not exist.
   * @param expected - the number of pairs that the caller will probably take, so that one read can fetch them.
   */
  iterate(
    prefix: Uint8Array,
    after?: Uint8Array,
    expected?: number,
  ): AsyncIterable<[key: Uint8Array, value: Uint8Array]>
  /** Freezes the changes since the last checkpoint. Each batch must be persisted, in order. */
  checkpoint(): PendingBatch
  /**
   * Resolves once the batch is durable, as a whole.
   * @throws `ERR_STORAGE_FAILED`: no batch will ever be persisted again, and the node must stop.
   * @throws {@link InvariantViolation} if an older batch has not been persisted yet.
   */
  persist(batch: PendingBatch): Promise<void>
  /**
   * Writes a whole new state, such as a snapshot's, beside the current one, which stays in use. One at a time.
   * @param pairs - each key once. If this throws, the error is passed on and the new state removed.
   * @throws `ERR_STORAGE_FAILED`.
   */
  prepareReplacement(pairs: AsyncIterable<readonly [key: Uint8Array, value: Uint8Array]>): Promise<StateReplacement>
  /**
   * Copies the state that was persisted last. The copy replaces what was in `location`, in one step. Batches of this
   * store are persisted after the copy, which costs no time per value on a disk with hard links.
   * @param location - a location of the same kind as this store's own. No store may be open there.
   * @throws `ERR_STORAGE_FAILED`, also if the disk could not be written; this store is not harmed.
   */
  copyTo(location: StateLocation): Promise<void>
  /**
   * Copies some of the pairs that this state still reads from another one, with which it was joined. Call it again, as
   * slowly as you like, until there are no others.
   * @returns whether there may be others.
   * @throws `ERR_STORAGE_FAILED`: the node must stop.
   */
  takeOver(): Promise<boolean>
  /** Whether {@link StateStore.takeOver} has pairs to copy. */
  readonly isTakingOver: boolean
  /**
   * Removes from the disk the values that were deleted or replaced before the last persisted batch, under keys that
   * start with `prefix`. Without this a database keeps them until it has a reason to rewrite its files. Other calls
   * continue. Resolves with false if an iterator still reads them, or a file was missed: call it again later.
   *
   * The first call for a prefix rewrites all its keys. Later ones rewrite only the files of the keys that have changed since.
   * @throws `ERR_STORAGE_FAILED`.
   */
  purge(prefix: Uint8Array): Promise<boolean>
  /**
   * Verifies the checksums on the disk, one file in each step, and yields its bytes. It ends early if the store is closed.
   * A store in memory has nothing to verify.
   * @throws `ERR_STATE_DAMAGED`, which the next opening repeats; `ERR_STORAGE_FAILED`.
   */
  scrub?(): AsyncIterable<number> | undefined
  /** Waits for a write under way. Batches that were not persisted are lost. */
  close(): Promise<void>
}
