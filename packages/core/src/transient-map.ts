/**
 * A map for requests in flight, which are added and soon removed again.
 *
 * When V8 rebuilds the table of a `Map`, the discarded table keeps its entries and points to its successor. After one
 * table has reached the old generation, it therefore keeps all later tables alive until the next full collection, and
 * with them every request that was in flight. Here the tables hold only boxes, which a removal empties.
 */
export class TransientMap<Key, Value extends object> {
  readonly #boxes = new Map<Key, { value: Value | undefined }>()

  get size(): number {
    return this.#boxes.size
  }

  get(key: Key): Value | undefined {
    return this.#boxes.get(key)?.value
  }

  set(key: Key, value: Value): void {
    this.#boxes.set(key, { value })
  }

  /** Removes an entry, and returns its value. */
  take(key: Key): Value | undefined {
    const box = this.#boxes.get(key)
    if (box === undefined) return undefined
    const { value } = box
    box.value = undefined
    this.#boxes.delete(key)
    return value
  }

  /** A copy of the entries, oldest first. The map may change while the caller goes through them. */
  entries(): [Key, Value][] {
    return Array.from(this.#boxes, ([key, { value }]) => [key, value!])
  }
}
