/**
 * The tables that hold everything of an audit that grows with the number of commands. The command line puts them on disk.
 * Browsers and `auditTrail` use the twin in memory.
 */
import { emptyBytes, utf8, utf8ToString } from '@cipherlog/core'
import { createMemoryState, type State } from '@cipherlog/machine'

export interface Tables {
  create(): State
  /** Lets the tables move changes out of memory. A loop that writes calls it regularly, unless it iterates over a table. */
  settle(): Promise<void>
}

export const memoryTables: Tables = { create: createMemoryState, settle: () => Promise.resolve() }

export async function copyPairs(from: State, to: State): Promise<void> {
  for await (const [key, value] of from.iterate(emptyBytes)) to.put(key, value)
}

/** A map in a table. Its values are stored as JSON, so a changed value must be set again. */
export class TableMap<T> {
  readonly #table: State

  constructor(table: State) {
    this.#table = table
  }

  get(key: string | number): T | undefined {
    const bytes = this.#table.get(keyOf(key))
    return bytes && (JSON.parse(utf8ToString(bytes)) as T)
  }

  set(key: string | number, value: T): void {
    this.#table.put(keyOf(key), utf8(JSON.stringify(value)))
  }

  delete(key: string | number): void {
    this.#table.delete(keyOf(key))
  }
}

/** A list in an empty table. */
export class TableList<T> extends TableMap<T> {
  length = 0

  /** @returns the index of the item. */
  add(item: T): number {
    this.set(this.length, item)
    return this.length++
  }

  *[Symbol.iterator](): Generator<T> {
    for (let index = 0; index < this.length; index++) yield this.get(index)!
  }
}

/** Numbers are padded, so that consecutive ones are neighbours on disk. */
const keyOf = (key: string | number): Uint8Array => utf8(typeof key === 'number' ? String(key).padStart(12, '0') : key)
