/**
 * A {@link StateStore} over any backend that can read one key and write one atomic, durable batch.
 *
 * Layers from new to old: the open overlay, frozen batches that are not persisted yet, the batch persisted last, the
 * backend. A batch leaves the layers only after the backend has it, so every read finds it. It stays for one more
 * batch, because recent changes are read most, and a read of the backend takes ten times as long.
 */
import { Batched, batchesOf, compareBytes, invariant } from '@cipherlog/core'
import { StorageClosedError, StorageFailedError } from '../errors.ts'
import { bytesOfKey, keyOfBytes } from './keys.ts'
import {
  type PendingBatch,
  type StateLocation,
  type StateReplacement,
  type StateStore,
  stateKeyBytesMax,
} from './state-store.ts'

/** A key in its string form (keys.ts) with its new value; `undefined` deletes. */
export type Change = readonly [key: string, value: Uint8Array | undefined]

export interface StateBackend {
  get(key: Uint8Array): Uint8Array | undefined
  /** Pairs in order of key, as they are at the call, even if a batch is written meanwhile. */
  iterate(prefix: Uint8Array, after?: Uint8Array, expected?: number): AsyncIterable<readonly [Uint8Array, Uint8Array]>
  /** Writes a batch that has each key once. The write is atomic and durable. */
  write(changes: Iterable<Change>): Promise<void>
  /** A new, empty backend in a location of its own. */
  prepare(): Promise<PreparedBackend>
  /** Replaces the state in `location` by this one, in one step. Nothing is written to this backend meanwhile. */
  copyTo(location: StateLocation): Promise<void>
  /** As {@link StateStore.purge}. */
  purge(prefix: Uint8Array): Promise<boolean>
  /**
   * Only a joined state has this method. It takes over up to `pairsMax` pairs.
   * @returns whether there may be others.
   */
  takeOver?(pairsMax: number): Promise<boolean>
  readonly isTakingOver?: boolean
  /** As {@link StateStore.scrub}. */
  scrub?(): AsyncIterable<number>
  close(): Promise<void>
}

/** A backend that is not active yet. */
export interface PreparedBackend extends StateBackend {
  /** Activates this backend, so that the next start finds it. Closes and removes the backend that prepared it. */
  commit(): Promise<void>
  /** Closes and removes this backend. */
  remove(): Promise<void>
}

/** A new state is written in batches of about this size. One of them fits into memory, and few syncs are needed. */
const replacementBatchBytes = 8 * 1024 * 1024

/** Pairs that a joined state takes over at once. The limit keeps other writes from waiting long. */
const takenAtOnceMax = 1_000

/** Keys in their string form, so that they compare by content and sort by bytes. */
type Layer = Map<string, Uint8Array | undefined>

class Batch implements PendingBatch {
  readonly layer: Layer

  constructor(layer: Layer) {
    this.layer = layer
  }

  get changes(): number {
    return this.layer.size
  }
}

export class OverlayStateStore implements StateStore {
  readonly #backend: StateBackend
  #overlay: Layer = new Map()
  /** Oldest first. */
  readonly #frozen: Batch[] = []
  #persisted: Layer = new Map()
  #writing: Promise<void> | undefined
  #copying: Promise<void> | undefined
  #purging: Promise<boolean> | undefined
  #failure: StorageFailedError | undefined
  #closed = false

  constructor(backend: StateBackend) {
    this.#backend = backend
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#checkOpen()
    const text = keyOfBytes(key)
    if (this.#overlay.has(text)) return this.#overlay.get(text)
    for (let at = this.#frozen.length - 1; at >= 0; at--) {
      const { layer } = this.#frozen[at]!
      if (layer.has(text)) return layer.get(text)
    }
    return this.#persisted.has(text) ? this.#persisted.get(text) : this.#backend.get(key)
  }

  put(key: Uint8Array, value: Uint8Array): void {
    this.#set(key, value)
  }

  delete(key: Uint8Array): void {
    this.#set(key, undefined)
  }

  #set(key: Uint8Array, value: Uint8Array | undefined): void {
    this.#checkOpen()
    if (key.length < 1 || key.length > stateKeyBytesMax) {
      throw new RangeError(`a key has 1 to ${stateKeyBytesMax} bytes, not ${key.length}`)
    }
    this.#overlay.set(keyOfBytes(key), value)
  }

  iterate(
    prefix: Uint8Array,
    after: Uint8Array = new Uint8Array(0),
    expected?: number,
  ): AsyncIterable<[Uint8Array, Uint8Array]> {
    this.#checkOpen()
    const text = keyOfBytes(prefix)
    const start = keyOfBytes(after)
    const changed: Layer = new Map()
    for (const layer of [...this.#frozen.map((batch) => batch.layer), this.#overlay]) {
      for (const [key, value] of layer) if (key.startsWith(text) && key > start) changed.set(key, value)
    }
    return new Batched(merge(this.#backend.iterate(prefix, after, expected), changed))
  }

  checkpoint(): PendingBatch {
    this.#checkOpen()
    const batch = new Batch(this.#overlay)
    this.#overlay = new Map()
    this.#frozen.push(batch)
    return batch
  }

  async persist(batch: PendingBatch): Promise<void> {
    this.#checkOpen()
    if (this.#failure !== undefined) throw this.#failure
    invariant(this.#frozen[0] === batch && this.#writing === undefined, 'Checkpoints must be persisted in order')
    const writing = this.#write(this.#frozen[0])
    this.#writing = writing
    try {
      await writing
    } finally {
      this.#writing = undefined
    }
  }

  async #write(batch: Batch): Promise<void> {
    try {
      while (this.#copying !== undefined) await Promise.allSettled([this.#copying])
      if (batch.changes > 0) await this.#backend.write(batch.layer)
      this.#frozen.shift()
      this.#persisted = batch.layer
    } catch (cause) {
      this.#failure = new StorageFailedError('the state store', cause)
      throw this.#failure
    }
  }

  async prepareReplacement(
    pairs: AsyncIterable<readonly [key: Uint8Array, value: Uint8Array]>,
  ): Promise<StateReplacement> {
    this.#checkOpen()
    const prepared = await guarded(() => this.#backend.prepare())
    const store = new OverlayStateStore(prepared)
    const discard = async (): Promise<void> => {
      await store.close()
      await guarded(() => prepared.remove())
    }
    try {
      await writeAll(prepared, pairs)
    } catch (error) {
      await discard()
      throw error
    }
    return {
      store,
      commit: async () => {
        await this.close()
        await guarded(() => prepared.commit())
      },
      discard,
    }
  }

  async copyTo(location: StateLocation): Promise<void> {
    for (;;) {
      const busy = this.#writing ?? this.#copying
      if (busy === undefined) break
      await Promise.allSettled([busy])
    }
    this.#checkOpen()
    const copying = guarded(() => this.#backend.copyTo(location))
    this.#copying = copying
    try {
      await copying
    } finally {
      this.#copying = undefined
    }
  }

  get isTakingOver(): boolean {
    return this.#backend.isTakingOver === true
  }

  async takeOver(): Promise<boolean> {
    this.#checkOpen()
    const { takeOver } = this.#backend
    if (takeOver === undefined) return false
    return guarded(() => takeOver.call(this.#backend, takenAtOnceMax))
  }

  purge(prefix: Uint8Array): Promise<boolean> {
    this.#checkOpen()
    this.#purging = guarded(() => this.#backend.purge(prefix))
    return this.#purging
  }

  scrub(): AsyncIterable<number> | undefined {
    return this.#backend.scrub?.()
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    // Their callers have the errors already.
    await Promise.allSettled([this.#writing, this.#copying, this.#purging])
    await this.#backend.close()
  }

  #checkOpen(): void {
    if (this.#closed) throw new StorageClosedError('state store')
  }
}

/** Converts an error of `work` into `ERR_STORAGE_FAILED`. */
async function guarded<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (cause) {
    throw new StorageFailedError('the state store', cause)
  }
}

async function writeAll(
  backend: StateBackend,
  pairs: AsyncIterable<readonly [key: Uint8Array, value: Uint8Array]>,
): Promise<void> {
  let changes: Change[] = []
  let bytes = 0
  async function flush(): Promise<void> {
    const batch = changes
    changes = []
    bytes = 0
    await guarded(() => backend.write(batch))
  }
  for await (const [key, value] of pairs) {
    changes.push([keyOfBytes(key), value])
    bytes += key.length + value.length
    if (bytes >= replacementBatchBytes) await flush()
  }
  await flush()
}

/** The backend's pairs with `changed` on top, in order of key. */
async function* merge(
  stored: AsyncIterable<readonly [Uint8Array, Uint8Array]>,
  changed: Layer,
): AsyncGenerator<[Uint8Array, Uint8Array][]> {
  const changes = inOrder(changed)
  let change = changes.next().value
  for await (const batch of batchesOf(stored)) {
    const merged: [Uint8Array, Uint8Array][] = []
    for (const [key, value] of batch) {
      let isChanged = false
      for (; change !== undefined; change = changes.next().value) {
        const order = compareBytes(change.key, key)
        if (order > 0) break
        isChanged = order === 0
        if (change.value !== undefined) merged.push([change.key, change.value])
      }
      if (!isChanged) merged.push([key, value])
    }
    yield merged
  }
  for (; change !== undefined; change = changes.next().value) {
    if (change.value !== undefined) yield [[change.key, change.value]]
  }
}

function* inOrder(layer: Layer): Generator<{ key: Uint8Array; value: Uint8Array | undefined }, undefined> {
  for (const key of [...layer.keys()].sort()) yield { key: bytesOfKey(key), value: layer.get(key) }
}
