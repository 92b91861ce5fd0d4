/**
 * One pass over the trails of a log that overwrites the bodies of some erasures. The pass remembers each pack that it has done, so
 * that after an error, such as an archive that does not answer, it continues with the pack that failed.
 */
import type { StoredErasure } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { ErasedPack } from './earlier-logs.ts'
import { erasedBodiesIn, packLeaves, searchPack, termsErasedBy } from './erased-leaves.ts'
import { erasureTerm } from '../trail-index/terms.ts'
import type { TrailSearch } from '../trail-index/trail-search.ts'
import type { ErasableTrail } from './erasable-trail.ts'

type Search = Pick<TrailSearch, 'gapAt'>

interface Index {
  search(terms: readonly number[]): Search
}

export interface SearchedTrail {
  readonly generation: number
  readonly trail: ErasableTrail
  /** The pass skips the leaves from this one on. */
  readonly end: number
  /** The first leaf that can hold an erasure which is not done. */
  readonly erasuresFrom: number
}

export class OverwritePass {
  readonly upTo: StoredErasure
  /** The packs of earlier logs that have erased bodies. */
  readonly earlier: ErasedPack[] = []
  /** The log's own trail comes first. */
  readonly #trails: readonly SearchedTrail[]
  readonly #index: Index
  readonly #terms: number[]
  readonly #erasures: Search
  /** Begins when all erasures, and so all terms, are known. */
  #bodies: Search | undefined
  /** For each trail, the next leaf to search for erasures, and the next to search for their bodies. */
  readonly #next: { erasures: number; bodies: number }[]

  /** @param terms - the terms of records that are erased without a command in the trails. */
  constructor(upTo: StoredErasure, trails: readonly SearchedTrail[], terms: number[], index: Index) {
    this.upTo = upTo
    this.#trails = trails
    this.#index = index
    this.#terms = terms
    this.#erasures = index.search([erasureTerm])
    this.#next = trails.map(({ erasuresFrom }) => ({ erasures: erasuresFrom, bodies: 0 }))
  }

  /** The number of leaves that were searched for bodies, and the total. */
  get leaves(): readonly [done: number, total: number] {
    const total = this.#trails.reduce((sum, { end }) => sum + end, 0)
    return [this.#next.reduce((sum, { bodies }) => sum + bodies, 0), total]
  }

  /** False if a snapshot has replaced the log's trail, or the set of earlier logs has changed. */
  isFor(trails: readonly SearchedTrail[]): boolean {
    const shapeOf = (each: readonly SearchedTrail[]) => each.map(({ generation, end }) => `${generation} ${end}`).join()
    return trails[0]!.trail === this.#trails[0]!.trail && shapeOf(trails) === shapeOf(this.#trails)
  }

  /** Leaves out the pack at which the last step has failed. */
  skip(): void {
    for (const kind of ['erasures', 'bodies'] as const) {
      const next = this.#next.find((each, at) => each[kind] < this.#trails[at]!.end)
      if (next !== undefined) return void (next[kind] += packLeaves - (next[kind] % packLeaves))
    }
  }

  /**
   * Processes the next pack.
   * @param trails - the current trails; see {@link isFor}.
   * @returns false if the pass is complete.
   */
  async step(ledger: Pick<Ledger, 'erasures'>, trails: readonly SearchedTrail[]): Promise<boolean> {
    for (const [at, { trail, end }] of trails.entries()) {
      const next = this.#next[at]!
      if (next.erasures >= end) continue
      const found = await searchPack(this.#erasures, trail, { from: next.erasures, end })
      for (const term of await termsErasedBy(ledger, trail, found.leaves)) this.#terms.push(term)
      next.erasures = found.next
      return true
    }
    for (const [at, { generation, trail, end }] of trails.entries()) {
      const next = this.#next[at]!
      if (next.bodies >= end) continue
      this.#bodies ??= this.#index.search(this.#terms)
      const found = await searchPack(this.#bodies, trail, { from: next.bodies, end })
      const bodies = await erasedBodiesIn(ledger, trail, found.leaves)
      if (bodies.length > 0) {
        await trail.erase(bodies)
        if (at > 0) this.earlier.push({ generation, bodies })
      }
      next.bodies = found.next
      return true
    }
    return false
  }
}
