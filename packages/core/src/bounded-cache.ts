/** A map with a limited number of entries, for caches. */

interface Entry<K, V> {
  readonly key: K
  readonly value: V
  older: Entry<K, V> | undefined
  newer: Entry<K, V> | undefined
}

/**
 * A map of at most `entriesMax` entries. A further entry removes the one that was unused for longest.
 *
 * A linked list holds the order of use. The order of the Map itself cannot: a new iterator walks over all removed entries
 * (17 µs at 65,536 entries), and an iterator that is kept retains every table that the Map has replaced.
 */
export class BoundedCache<K, V> {
  readonly #entries = new Map<K, Entry<K, V>>()
  #oldest: Entry<K, V> | undefined
  #newest: Entry<K, V> | undefined
  readonly entriesMax: number

  constructor(entriesMax: number) {
    this.entriesMax = entriesMax
  }

  get size(): number {
    return this.#entries.size
  }

  get(key: K): V | undefined {
    const entry = this.#entries.get(key)
    if (entry !== undefined && entry !== this.#newest) {
      this.#unlink(entry)
      this.#append(entry)
    }
    return entry?.value
  }

  set(key: K, value: V): void {
    const removed = this.#entries.get(key) ?? (this.#entries.size >= this.entriesMax ? this.#oldest : undefined)
    if (removed !== undefined) {
      this.#unlink(removed)
      this.#entries.delete(removed.key)
    }
    const entry = { key, value, older: undefined, newer: undefined }
    this.#entries.set(key, entry)
    this.#append(entry)
  }

  #unlink({ older, newer }: Entry<K, V>): void {
    if (older === undefined) this.#oldest = newer
    else older.newer = newer
    if (newer === undefined) this.#newest = older
    else newer.older = older
  }

  #append(entry: Entry<K, V>): void {
    entry.older = this.#newest
    entry.newer = undefined
    if (this.#newest === undefined) this.#oldest = entry
    else this.#newest.newer = entry
    this.#newest = entry
  }
}
