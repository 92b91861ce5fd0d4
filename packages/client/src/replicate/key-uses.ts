/** The recent idempotency keys of a machine, with their first results. */
import { toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'

export type KeyUse = readonly [time: number, position: string, commandHash: string, result: readonly string[]]

export class KeyUses {
  /** The oldest comes first. */
  readonly byKey: Map<string, KeyUse>
  #oldestTime = -Infinity
  /** The XOR of the hashes of all keys, from the first digest on. A writer could cancel hashes, but can forge reports anyway. */
  #sum: Uint8Array | undefined

  constructor(byKey: Map<string, KeyUse>) {
    this.byKey = byKey
  }

  get(key: string): KeyUse | undefined {
    return this.byKey.get(key)
  }

  add(key: string, use: KeyUse): void {
    this.byKey.set(key, use)
    this.#toggle(key, use)
  }

  /** Removes the keys that were used up to this log time. */
  forget(until: number): void {
    if (this.#oldestTime > until) return
    for (const [key, use] of this.byKey) {
      if (use[0] > until) return void (this.#oldestTime = use[0])
      this.byKey.delete(key)
      this.#toggle(key, use)
    }
  }

  /** 64 hex digits. Only the first call visits the keys. */
  digest(): string {
    if (this.#sum === undefined) {
      this.#sum = new Uint8Array(32)
      for (const [key, use] of this.byKey) this.#toggle(key, use)
    }
    return toHex(this.#sum)
  }

  #toggle(key: string, use: KeyUse): void {
    const sum = this.#sum
    if (sum !== undefined) sha256(utf8(JSON.stringify([key, ...use]))).forEach((byte, i) => (sum[i]! ^= byte))
  }
}
