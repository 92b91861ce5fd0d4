/** The database of the follower's index, with text keys and JSON values. Changes become durable together, in {@link IndexStore.save}. */
import { emptyBytes, plainBytes, utf8, utf8ToString } from '@cipherlog/core'
import type { StateStore } from '@cipherlog/storage'

/** A time whose text sorts like its number. */
export const sortable = (time: number): string => String(time).padStart(16, '0')

const bytesOf = (key: string): Uint8Array => plainBytes(Buffer.from(key))
const valueOf = <T>(bytes: Uint8Array | undefined): T | undefined =>
  bytes?.length ? (JSON.parse(utf8ToString(bytes)) as T) : undefined

export class IndexStore {
  readonly #state: StateStore

  constructor(state: StateStore) {
    this.#state = state
  }

  get<T>(key: string): T | undefined {
    return valueOf(this.#state.get(bytesOf(key)))
  }

  set(key: string, value: unknown): void {
    this.#state.put(bytesOf(key), utf8(JSON.stringify(value)))
  }

  /** Adds a key without a value. */
  mark(key: string): void {
    this.#state.put(bytesOf(key), emptyBytes)
  }

  delete(key: string): void {
    this.#state.delete(bytesOf(key))
  }

  async *entries<T>(prefix: string): AsyncGenerator<[key: string, value: T | undefined]> {
    for await (const [key, value] of this.#state.iterate(bytesOf(prefix))) yield [utf8ToString(key), valueOf(value)]
  }

  save(): Promise<void> {
    return this.#state.persist(this.#state.checkpoint())
  }

  close(): Promise<void> {
    return this.#state.close()
  }
}
