/**
 * The ledger's storage: an ordered map of bytes to bytes. A replica passes its state store, and an auditor the memory
 * twin below. Both behave alike.
 */
import { decode, DecodeError, invariant, InvariantViolation, type Codec } from '@cipherlog/core'

export interface State {
  get(key: Uint8Array): Uint8Array | undefined
  put(key: Uint8Array, value: Uint8Array): void
  delete(key: Uint8Array): void
  /**
   * Pairs whose key starts with `prefix`, in order of key. No verdict is decided with them.
   * @param after - starts after this key, which need not exist.
   */
  iterate(
    prefix: Uint8Array,
    after?: Uint8Array,
  ): Iterable<[Uint8Array, Uint8Array]> | AsyncIterable<[Uint8Array, Uint8Array]>
}

export type ReadableState = Pick<State, 'get' | 'iterate'>

/**
 * Decodes a record of the state. Bytes that do not decode are damage on this replica's disk. If they counted as a fault
 * of the proposal, this replica would refuse a proposal that the others apply.
 * @throws InvariantViolation if they do not decode.
 */
export function decodeStored<T>(codec: Codec<T>, bytes: Uint8Array): T {
  try {
    return decode(codec, bytes)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    throw new InvariantViolation(`The state store holds a damaged record: ${error.message}`)
  }
}

/** The record under a key; undefined if there is none. @throws as {@link decodeStored}. */
export function readStored<T>(state: Pick<State, 'get'>, key: Uint8Array, codec: Codec<T>): T | undefined {
  const bytes = state.get(key)
  return bytes && decodeStored(codec, bytes)
}

/** Deletes all records whose key starts with `prefix`. */
export async function clear(state: State, prefix: Uint8Array): Promise<void> {
  for (const [key] of await pairs(state, prefix)) state.delete(key)
}

export async function pairs(state: Pick<State, 'iterate'>, prefix: Uint8Array): Promise<[Uint8Array, Uint8Array][]> {
  const found: [Uint8Array, Uint8Array][] = []
  for await (const pair of state.iterate(prefix)) found.push(pair)
  return found
}

/** Bytes as a string of the same length: a map key that compares by content. Use it for short keys. */
export function mapKey(key: Uint8Array): string {
  // A spread takes four times as long.
  return String.fromCharCode.apply(null, key as unknown as number[])
}

/** A {@link State} in memory, for auditors and tests. */
export function createMemoryState(): State {
  // A short string takes a fraction of the memory of an array.
  const entries = new Map<string, string | Uint8Array>()
  const bytesOf = (kept: string | Uint8Array): Uint8Array => {
    if (typeof kept !== 'string') return kept
    const bytes = new Uint8Array(kept.length)
    for (let i = 0; i < kept.length; i++) bytes[i] = kept.charCodeAt(i)
    return bytes
  }
  return {
    get(key) {
      const kept = entries.get(mapKey(key))
      return kept === undefined ? undefined : bytesOf(kept)
    },
    put: (key, value) => void entries.set(mapKey(key), value.length <= 64 ? mapKey(value) : value),
    delete: (key) => void entries.delete(mapKey(key)),
    iterate(prefix, after = new Uint8Array(0)) {
      const [start, last] = [mapKey(prefix), mapKey(after)]
      const keys = [...entries.keys()].filter((key) => key.startsWith(start) && key > last).sort()
      return keys.map((key): [Uint8Array, Uint8Array] => [bytesOf(key), bytesOf(entries.get(key)!)])
    },
  }
}

/**
 * Changes of one bundle. Those of an atomic bundle enter the state only at {@link Transaction.commit}, so that a failed
 * one leaves nothing behind. All others enter at once, which takes half the time.
 */
export class Transaction {
  readonly #state: State
  readonly #changes: Map<string, { key: Uint8Array; value: Uint8Array | undefined }> | undefined
  #writes = 0
  #committed = false

  constructor(state: State, atomic: boolean) {
    this.#state = state
    this.#changes = atomic ? new Map() : undefined
  }

  /** Number of writes so far: a rejected command must not have added any. */
  get writes(): number {
    return this.#writes
  }

  get(key: Uint8Array): Uint8Array | undefined {
    const change = this.#changes?.get(mapKey(key))
    return change === undefined ? this.#state.get(key) : change.value
  }

  put(key: Uint8Array, value: Uint8Array): void {
    this.#count()
    if (this.#changes === undefined) this.#state.put(key, value)
    else this.#changes.set(mapKey(key), { key, value })
  }

  delete(key: Uint8Array): void {
    this.#count()
    if (this.#changes === undefined) this.#state.delete(key)
    else this.#changes.set(mapKey(key), { key, value: undefined })
  }

  #count(): void {
    invariant(!this.#committed, 'A transaction was changed after its commit.')
    this.#writes++
  }

  commit(): void {
    invariant(!this.#committed, 'A transaction was committed twice.')
    this.#committed = true
    for (const { key, value } of this.#changes?.values() ?? []) {
      if (value === undefined) this.#state.delete(key)
      else this.#state.put(key, value)
    }
  }
}
