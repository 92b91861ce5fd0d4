/**
 * The keys whose old values LevelDB may still have in its files, under the prefixes that are purged. A purge then rewrites
 * only the tables of those keys.
 *
 * Invariant: each value that was replaced or deleted under such a prefix lies in a listed range, until a purge that began
 * later has finished. Nothing is known of the time before a prefix is first purged, so its list begins with the whole prefix.
 */

/** A longer list is replaced by its prefix. */
export const replacedKeysMax = 1024

export class ReplacedKeys {
  /** By prefix: the ranges, each with the number of its newest change. Keys are in their string form (keys.ts). */
  readonly #lists = new Map<string, Map<string, number>>()
  #changes = 0

  isListed(key: string): boolean {
    for (const prefix of this.#lists.keys()) if (key.startsWith(prefix)) return true
    return false
  }

  /** Call it once the database has the change. */
  add(key: string): void {
    for (const [prefix, list] of this.#lists) {
      if (!key.startsWith(prefix)) continue
      const isWhole = list.size >= replacedKeysMax
      if (isWhole) list.clear()
      list.set(isWhole ? prefix : rangeAround(key, prefix), ++this.#changes)
    }
  }

  /** The prefixes of the ranges that a purge must rewrite. Call `done` once it has; later changes stay listed. */
  begin(prefix: string): { readonly ranges: readonly string[]; done(): void } {
    const list = this.#lists.get(prefix) ?? new Map([[prefix, 0]])
    this.#lists.set(prefix, list)
    const changes = this.#changes
    // The prefix covers all other ranges. Those of later changes are listed beside it, so that the next purge needs only them.
    if (list.has(prefix)) {
      list.clear()
      list.set(prefix, changes)
    }
    return {
      ranges: [...list.keys()],
      done() {
        for (const [range, change] of list) if (change <= changes) list.delete(range)
      },
    }
  }
}

/**
 * A purge marks the start of a range with its prefix and zeros. That mark must precede the key, or it misses a table that ends
 * with the key. So the range leaves out the last byte that is not zero.
 */
function rangeAround(key: string, prefix: string): string {
  let last = key.length - 1
  while (key[last] === '\0') last--
  return key.slice(0, Math.max(last, prefix.length))
}
