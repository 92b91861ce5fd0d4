/** The positions of keys, under strings in a `BoundedCache`. */
import { BoundedCache, toHex } from '@cipherlog/core'
import { isBefore, type KeyPosition, type Position } from '../../../packages/client/src/trust/recent-keys.ts'
import type * as fast from '../../../packages/client/src/trust/recent-keys.ts'

export * from '../../../packages/client/src/trust/recent-keys.ts'

export class RecentKeys implements Pick<fast.RecentKeys, 'size' | 'get' | 'record'> {
  readonly #keys: BoundedCache<string, KeyPosition>

  constructor(max: number) {
    this.#keys = new BoundedCache(max)
  }

  get size(): number {
    return this.#keys.size
  }

  get(namespace: string, key: Uint8Array): Position | undefined {
    return this.#keys.get(`${namespace} ${toHex(key)}`)
  }

  record(namespace: string, key: Uint8Array, position: Position): void {
    const name = `${namespace} ${toHex(key)}`
    const known = this.#keys.get(name)
    const { leaf, command } = known !== undefined && isBefore(position, known) ? known : position
    this.#keys.set(name, { namespace, key, leaf, command })
  }

  [Symbol.iterator](): Iterator<KeyPosition> {
    const all: KeyPosition[] = []
    // The cache has no other way to visit its entries.
    this.#keys.deleteWhere((each) => {
      all.push(each)
      return false
    })
    return all.values()
  }
}
