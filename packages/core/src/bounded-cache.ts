/** A map of at most `entriesMax` entries. A further entry removes the one that was unused for longest. */
export class BoundedCache<K, V> {
  readonly #entries = new Map<K, V>()
  /**
   * This iterator continues behind the removed entries. A new one would walk over all of them, which takes 17 µs at
   * 65,536 entries.
   */
  readonly #oldest = this.#entries.keys()
  readonly entriesMax: number

  constructor(entriesMax: number) {
    this.entriesMax = entriesMax
  }

  get size(): number {
    return this.#entries.size
  }

  get(key: K): V | undefined {
    const value = this.#entries.get(key)
    if (value === undefined) return undefined
    // A Map keeps the order of insertion. A used entry moves to the end, so the first one is the oldest.
    this.#entries.delete(key)
    this.#entries.set(key, value)
    return value
  }

  set(key: K, value: V): void {
    this.#entries.delete(key)
    if (this.#entries.size >= this.entriesMax) this.#entries.delete(this.#oldest.next().value as K)
    this.#entries.set(key, value)
  }
}
