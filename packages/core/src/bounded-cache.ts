/** A map with a limited number of entries, for caches. */

interface Entry<K, V> {
  readonly key: K
  readonly value: V
  readonly weight: number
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
  #weight = 0
  #hasOverflowed = false
  entriesMax: number

  constructor(entriesMax: number) {
    this.entriesMax = entriesMax
  }

  get size(): number {
    return this.#entries.size
  }

  /** The sum of the weights of all entries. */
  get weight(): number {
    return this.#weight
  }

  /** Whether an entry was ever removed for lack of room. */
  get hasOverflowed(): boolean {
    return this.#hasOverflowed
  }

  get(key: K): V | undefined {
    const entry = this.#entries.get(key)
    if (entry !== undefined && entry !== this.#newest) {
      this.#unlink(entry)
      this.#append(entry)
    }
    return entry?.value
  }

  /** @param weight - the entry counts as this many, so that the limit can be one of bytes. The newest entry always stays. */
  set(key: K, value: V, weight = 1): void {
    const replaced = this.#entries.get(key)
    if (replaced !== undefined) this.#remove(replaced)
    this.#makeRoom(weight)
    const entry = { key, value, weight, older: undefined, newer: undefined }
    this.#entries.set(key, entry)
    this.#append(entry)
    this.#weight += weight
  }

  /** Changes the limit, and removes the oldest entries beyond it. */
  resize(entriesMax: number): void {
    this.entriesMax = entriesMax
    this.#makeRoom(0)
  }

  #makeRoom(weight: number): void {
    while (this.#oldest !== undefined && this.#weight + weight > this.entriesMax) {
      this.#remove(this.#oldest)
      this.#hasOverflowed = true
    }
  }

  #remove(entry: Entry<K, V>): void {
    this.#unlink(entry)
    this.#entries.delete(entry.key)
    this.#weight -= entry.weight
  }

  delete(key: K): void {
    const entry = this.#entries.get(key)
    if (entry !== undefined) this.#remove(entry)
  }

  /** Visits every entry, and removes those that match. */
  deleteWhere(matches: (value: V, key: K) => boolean): void {
    for (const { key, value } of this.#entries.values()) if (matches(value, key)) this.delete(key)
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
