/**
 * Numbered tables for a command whose data may not fit into memory. All tables share one LevelDB database and one budget
 * of memory. The database is created only when that budget is used up, so a small job writes nothing.
 *
 * Nothing is synced, because everything here can be computed again. One task at a time may use the tables.
 */
import { Batched, invariant, plainBytes } from '@cipherlog/core'
import { type Level, openLevel } from '../level/open-level.ts'
import { bytesOfKey, keyOfBytes } from '../state-store/keys.ts'
import type { StateStore } from '../state-store/state-store.ts'

/** An iteration shows the pairs at its first step. It settles the tables between its steps, so its loop may write freely. */
export interface LevelTable extends Pick<StateStore, 'get' | 'put' | 'delete' | 'iterate'> {
  readonly id: number
}

type Pair = [key: Uint8Array, value: Uint8Array]

/** The memory that a change takes besides its key and value. */
const changeOverheadBytes = 100
/** The number of pairs that an iteration reads at once. */
const pairsAtOnce = 1000
/** The keys of a table begin with its id in this many decimal digits. */
const idDigits = 8
const nextIdKey = 'next id'
/** LevelDB maps each open file into memory (https://github.com/google/leveldb/issues/122). These are its lowest limits. */
const levelSettings = { maxOpenFiles: 74, maxFileSize: 1024 * 1024 }

export class LevelTables {
  readonly #createFolder: () => Promise<string>
  readonly #pendingBytesMax: number
  #level: Level | undefined
  /** Keys and values in their string form, which holds no reference to a larger buffer. Null deletes. */
  readonly #pending = new Map<string, string | null>()
  #pendingBytes = 0
  #isWriting = false

  /** @param createFolder - is called at most once. Call {@link flush} first if its folder already holds tables. */
  constructor(createFolder: () => Promise<string>, pendingBytesMax = 4 * 1024 * 1024) {
    this.#createFolder = createFolder
    this.#pendingBytesMax = pendingBytesMax
  }

  create(): LevelTable {
    const stored = this.#get(nextIdKey)
    const id = stored === undefined ? 0 : Number(keyOfBytes(stored))
    this.#set(nextIdKey, String(id + 1))
    return this.open(id)
  }

  open(id: number): LevelTable {
    const table = prefixOf(id)
    return {
      id,
      get: (key) => this.#get(table + keyOfBytes(key)),
      put: (key, value) => this.#set(table + keyOfBytes(key), keyOfBytes(value)),
      delete: (key) => this.#set(table + keyOfBytes(key), null),
      iterate: (prefix, after = new Uint8Array(0)) =>
        new Batched(this.#batches(table + keyOfBytes(prefix), table + keyOfBytes(after))),
    }
  }

  async drop(id: number): Promise<void> {
    await this.flush()
    await this.#level!.clear({ gte: bytesOfKey(prefixOf(id)), lt: bytesOfKey(prefixOf(id + 1)) })
  }

  /** Writes the changes if they have used up their memory. A loop that writes calls this regularly. */
  async settle(): Promise<void> {
    if (this.#pendingBytes > this.#pendingBytesMax) await this.flush()
  }

  /** Opens the database if necessary, and writes all changes. */
  async flush(): Promise<void> {
    this.#isWriting = true
    // The folder is new, or its owner has compared the hash of each file.
    this.#level ??= await openLevel(await this.#createFolder(), 'nothing', levelSettings)
    const batch = this.#level.batch()
    for (const [key, value] of this.#pending) {
      if (value === null) batch.del(Buffer.from(key, 'latin1'))
      else batch.put(Buffer.from(key, 'latin1'), Buffer.from(value, 'latin1'))
    }
    await batch.write()
    this.#pending.clear()
    this.#pendingBytes = 0
    this.#isWriting = false
  }

  /** Changes since the last {@link flush} are lost. */
  async close(): Promise<void> {
    await this.#level?.close()
  }

  #get(key: string): Uint8Array | undefined {
    const pending = this.#pending.get(key)
    if (pending !== undefined) return pending === null ? undefined : bytesOfKey(pending)
    const stored = this.#level?.getSync(Buffer.from(key, 'latin1'))
    return stored && plainBytes(stored)
  }

  #set(key: string, value: string | null): void {
    invariant(!this.#isWriting, 'A table was changed while the tables were being written.')
    this.#pending.set(key, value)
    this.#pendingBytes += key.length + (value?.length ?? 0) + changeOverheadBytes
  }

  async *#batches(prefix: string, after: string): AsyncGenerator<Pair[]> {
    await this.settle()
    if (this.#level === undefined) {
      const found: [string, string][] = []
      this.#pending.forEach((value, key) => {
        if (value !== null && key.startsWith(prefix) && key > after) found.push([key, value])
      })
      found.sort(([a], [b]) => (a < b ? -1 : 1))
      for (let at = 0; at < found.length; at += pairsAtOnce) {
        yield found
          .slice(at, at + pairsAtOnce)
          .map(([key, value]) => [bytesOfKey(key.slice(idDigits)), bytesOfKey(value)])
        await this.settle()
      }
      return
    }
    await this.flush()
    const start = after >= prefix ? { gt: bytesOfKey(after) } : { gte: bytesOfKey(prefix) }
    const end = bytesOfKey(prefix.replace(/\xff+$/, ''))
    end[end.length - 1]! += 1
    const iterator = this.#level.iterator({ ...start, lt: end, highWaterMarkBytes: 1024 * 1024 })
    try {
      for (let pairs; (pairs = await iterator.nextv(pairsAtOnce)).length > 0; await this.settle()) {
        yield pairs.map(([key, value]) => [plainBytes(key).subarray(idDigits), plainBytes(value)])
      }
    } finally {
      await iterator.close()
    }
  }
}

const prefixOf = (id: number): string => String(id).padStart(idDigits, '0')
