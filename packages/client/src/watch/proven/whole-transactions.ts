/**
 * Holds leaves back until their transactions have all parts.
 *
 * Groups apply overlapping transactions in different orders, so under load no prefixes of their logs may hold only whole ones.
 * A part therefore waits only for the leaves before its prepare: its locks have kept later leaves away from its keys. Every leaf
 * thus waits only for transactions that committed before it did, and no load can delay it without a bound.
 */
export interface OrderedLeaf {
  readonly origin: string
  readonly leaf: number
  /** Whether another log is a predecessor of this one. */
  readonly succeeds: (origin: string) => boolean
  readonly part?: Part | undefined
}

export interface Part {
  readonly transaction: string
  readonly group: string
  /** The groups whose parts the reader needs. */
  readonly groups: readonly string[]
  /** The leaf of its prepare, or its own if that is unknown. */
  readonly preparedAt: number
}

export class WholeTransactions<Leaf extends OrderedLeaf> {
  #held: Leaf[] = []
  /** The groups that each transaction of the held leaves still lacks. */
  readonly #lacking = new Map<string, Set<string>>()

  /** In the order of arrival. */
  get held(): readonly Leaf[] {
    return this.#held
  }

  add(leaf: Leaf): void {
    this.#held.push(leaf)
    if (leaf.part === undefined) return
    const { transaction, group, groups } = leaf.part
    if (!this.#lacking.has(transaction)) this.#lacking.set(transaction, new Set(groups))
    this.#lacking.get(transaction)!.delete(group)
  }

  /**
   * Returns a function that ends the wait for the parts that are lacking now. A part that does not come lies before the reader's
   * start, was lost with its group, or was never sent by a faulty client.
   */
  noteLacking(): () => void {
    const noted = [...this.#lacking.values()]
    return () => noted.forEach((groups) => groups.clear())
  }

  /** Removes the leaves that wait for nothing. */
  take(): Leaf[] {
    const stuck = new Set([...this.#lacking].flatMap(([id, groups]) => (groups.size > 0 ? [id] : [])))
    /** The first waiting leaf of each log. */
    const first = new Map<string, number>()
    const waiting = new Set<Leaf>()
    for (let known = 0; known < stuck.size;) {
      known = stuck.size
      for (const each of this.#held) {
        const { origin, leaf, part } = each
        const waits =
          (first.get(origin) ?? Infinity) < (part?.preparedAt ?? leaf) ||
          (part !== undefined && stuck.has(part.transaction)) ||
          [...first.keys()].some(each.succeeds)
        if (!waits) continue
        waiting.add(each)
        first.set(origin, Math.min(leaf, first.get(origin) ?? leaf))
        if (part !== undefined) stuck.add(part.transaction)
      }
    }
    for (const id of this.#lacking.keys()) if (!stuck.has(id)) this.#lacking.delete(id)
    const ready = this.#held.filter((each) => !waiting.has(each))
    this.#held = this.#held.filter((each) => waiting.has(each))
    return ready
  }
}
