/** A span is a complete subtree of a trail. It has 16 children: leaves at level 1, and spans of the level below otherwise. */
import type { TrailReader } from '@cipherlog/storage'

export const fanOut = 16
/** The level whose spans are the packs of the trail. */
export const packLevel = 2
/** A million leaves. Larger spans could have so many terms that most hashes would match. */
export const levelMax = 5

export interface Span {
  readonly trail: TrailReader
  readonly level: number
  /** The first leaf, a multiple of the number of leaves. */
  readonly first: number
}

export const leavesAt = (level: number): number => 1 << (4 * level)
export const endOf = ({ level, first }: Span): number => first + leavesAt(level)

export function childrenOf({ trail, level, first }: Span): Span[] {
  return Array.from({ length: fanOut }, (_, child) => ({
    trail,
    level: level - 1,
    first: first + child * leavesAt(level - 1),
  }))
}
