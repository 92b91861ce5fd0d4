/** Hands out short arrays as parts of longer ones, because allocating a buffer for each costs more than filling it. */
export class Slab {
  readonly #bytes: number
  #buffer = new Uint8Array(0)
  #used = 0

  /** @param bytes - the length of each buffer, which stays in memory for as long as any of its parts. */
  constructor(bytes: number) {
    this.#bytes = bytes
  }

  /** Returns zeros that no other caller gets. */
  take(length: number): Uint8Array {
    if (length > this.#bytes / 4) return new Uint8Array(length)
    if (this.#buffer.length - this.#used < length) [this.#buffer, this.#used] = [new Uint8Array(this.#bytes), 0]
    return this.#buffer.subarray(this.#used, (this.#used += length))
  }
}
