/**
 * Keeps recently read blocks of objects in memory. A reader of the trail asks for the size, the table and a slot of the same
 * pack one after the other, and a search reads it once for each pattern.
 */

/** An entry is dropped after this time, so that an idle archive takes no memory and a wrong answer does not last. */
const keepMs = 30_000
const blocksMax = 32

interface Entry<T> {
  readonly path: string
  readonly value: Promise<T>
  readonly expiry: NodeJS.Timeout
}

export class BlockCache<T> {
  /** The least recently used entry comes first. */
  readonly #entries = new Map<string, Entry<T>>()

  /** Callers who want the same block share one `load`. A failure is not kept. */
  get(path: string, block: number, load: () => Promise<T>): Promise<T> {
    const key = `${block} ${path}`
    let entry = this.#entries.get(key)
    if (entry === undefined) {
      const drop = (): void => {
        if (this.#entries.get(key) === entry) this.#drop(key)
      }
      entry = { path, value: load(), expiry: setTimeout(drop, keepMs).unref() }
      entry.value.catch(drop)
    }
    this.#entries.delete(key)
    this.#entries.set(key, entry)
    if (this.#entries.size > blocksMax) this.#drop(this.#entries.keys().next().value!)
    return entry.value
  }

  /** Drops all blocks of an object, also those that are still being loaded. */
  forget(path: string): void {
    for (const [key, entry] of this.#entries) if (entry.path === path) this.#drop(key)
  }

  #drop(key: string): void {
    clearTimeout(this.#entries.get(key)?.expiry)
    this.#entries.delete(key)
  }
}
