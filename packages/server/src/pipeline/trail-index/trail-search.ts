/** One reader's way through a trail, past the leaves that have none of its terms. */
import type { TrailReader } from '@cipherlog/storage'
import type { LeafTerms } from './leaf-terms.ts'
import { bucketOf, IndexFailure, type SpanTable, type SpanTables } from './span-tables.ts'
import { fanOut, leavesAt, levelMax, type Span } from './span.ts'

export interface SearchedIndex {
  readonly leaves: LeafTerms
  /** Resolves with undefined if there are no usable tables. */
  withTables<T>(use: (tables: SpanTables) => Promise<T>): Promise<T | undefined>
  /** Writes the table of a span of level 1. */
  buildNow(tables: SpanTables, span: Span): Promise<SpanTable>
}

interface VisitedSpan extends Span {
  readonly tables: SpanTables
  /** One bit for each child with a term; undefined if the span had no table. */
  readonly children: number | undefined
}

export class TrailSearch {
  readonly #index: SearchedIndex
  readonly #terms: ReadonlySet<number>
  /** The buckets of the terms, by the number of bits of a table. */
  readonly #buckets: (readonly number[])[] = []
  /** The spans above the last leaf, by level. */
  readonly #path: VisitedSpan[] = []

  constructor(index: SearchedIndex, terms: Iterable<number>) {
    this.#index = index
    this.#terms = new Set(terms)
  }

  /**
   * A number of leaves, from `leaf` on in the direction of `step`, that have none of the terms. 0 means that this leaf has
   * one. A call reads at most 16 leaves, so its caller can stop in time.
   * @throws the errors of the trail, but none of the index.
   */
  async gapAt(trail: TrailReader, leaf: number, step: 1 | -1): Promise<number> {
    // The newest leaves are in memory, and every watcher asks for them.
    const isNew = step === 1 && trail.size - leaf < fanOut
    const gap = isNew ? undefined : await this.#index.withTables((tables) => this.#descend(tables, trail, leaf, step))
    return gap ?? ((await this.#index.leaves.ofLeaf(trail, leaf)).some((term) => this.#terms.has(term)) ? 0 : 1)
  }

  /** Undefined if the leaf is in no complete span. */
  async #descend(tables: SpanTables, trail: TrailReader, leaf: number, step: 1 | -1): Promise<number | undefined> {
    let hasParent = false
    for (let level = levelMax; level >= 1; level--) {
      const first = leaf - (leaf % leavesAt(level))
      if (first + leavesAt(level) > trail.size) continue
      let visited = this.#path[level]
      if (visited?.first !== first || visited.trail !== trail || visited.tables !== tables) {
        const children = await this.#childrenOf(tables, { trail, level, first }, hasParent)
        this.#path[level] = visited = { trail, level, first, tables, children }
      }
      if (visited.children === undefined) continue
      hasParent = true
      const width = leavesAt(level - 1)
      const own = Math.floor((leaf - first) / width)
      let child = own
      while (child >= 0 && child < fanOut && (visited.children & (1 << child)) === 0) child += step
      if (child !== own) return step === 1 ? first + child * width - leaf : leaf + 1 - (first + (child + 1) * width)
      if (level === 1) return 0
    }
    return undefined
  }

  async #childrenOf(tables: SpanTables, span: Span, hasParent: boolean): Promise<number | undefined> {
    let table = await tables.find(span)
    if (table === undefined) {
      if (hasParent) throw new IndexFailure(`the table of level ${span.level} at leaf ${span.first} is lost`)
      if (span.level > 1) return undefined
      table = await this.#index.buildNow(tables, span)
    }
    const { bits } = table
    const buckets = (this.#buckets[bits] ??= [...new Set(Array.from(this.#terms, (term) => bucketOf(term, bits)))])
    return tables.childrenWith(table, this.#terms, buckets)
  }
}
