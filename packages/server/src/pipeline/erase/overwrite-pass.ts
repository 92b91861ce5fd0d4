/**
 * One pass over the trails of a log that overwrites the bodies of some erasures. The pass remembers each pack that it has done, so
 * that after an error, such as an archive that does not answer, it continues with the pack that failed.
 */
import { type StoredErasure } from '@cipherlog/format'
import { type Ledger } from '@cipherlog/machine'
import { type TrailStore } from '@cipherlog/storage'
import { type ErasedPack } from './earlier-logs.ts'
import { erasedInPack, packLeaves, patternsOf } from './erased-leaves.ts'

export interface SearchedTrail {
  readonly generation: number
  readonly trail: TrailStore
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
  readonly #patterns: Uint8Array[]
  /** For each trail, the next leaf to search for erasures, and the next to search for their bodies. */
  readonly #next: { erasures: number; bodies: number }[]

  /** @param patterns - the byte patterns of records that are erased without a command in the trails. */
  constructor(upTo: StoredErasure, trails: readonly SearchedTrail[], patterns: Uint8Array[]) {
    this.upTo = upTo
    this.#trails = trails
    this.#patterns = patterns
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

  /**
   * Processes the next pack.
   * @param trails - the current trails; see {@link isFor}.
   * @returns false if the pass is complete.
   */
  async step(ledger: Pick<Ledger, 'erasures'>, trails: readonly SearchedTrail[]): Promise<boolean> {
    for (const [at, { trail, end }] of trails.entries()) {
      const next = this.#next[at]!
      if (next.erasures >= end) continue
      const to = Math.min(end, (Math.floor(next.erasures / packLeaves) + 1) * packLeaves)
      for (const pattern of await patternsOf(ledger, trail, { from: next.erasures, to })) this.#patterns.push(pattern)
      next.erasures = to
      return true
    }
    for (const [at, { generation, trail, end }] of trails.entries()) {
      const next = this.#next[at]!
      if (next.bodies >= end) continue
      const bodies = await erasedInPack(ledger, trail, next.bodies / packLeaves, { patterns: this.#patterns, end })
      if (bodies.length > 0) {
        await trail.erase(bodies)
        if (at > 0) this.earlier.push({ generation, bodies })
      }
      next.bodies = Math.min(end, next.bodies + packLeaves)
      return true
    }
    return false
  }
}
