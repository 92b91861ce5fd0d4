/** Requests in flight, in a plain `Map`. */
import type * as fast from '../../../packages/core/src/transient-map.ts'

type Calls<Key, Value extends object> = Pick<fast.TransientMap<Key, Value>, keyof fast.TransientMap<Key, Value>>

export class TransientMap<Key, Value extends object> implements Calls<Key, Value> {
  readonly #values = new Map<Key, Value>()

  get size(): number {
    return this.#values.size
  }

  get(key: Key): Value | undefined {
    return this.#values.get(key)
  }

  set(key: Key, value: Value): void {
    this.#values.set(key, value)
  }

  take(key: Key): Value | undefined {
    const value = this.#values.get(key)
    this.#values.delete(key)
    return value
  }

  entries(): [Key, Value][] {
    return [...this.#values]
  }
}
