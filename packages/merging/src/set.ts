/** A set of names, which can be added and removed. An addition wins over a removal that did not know of it. */
import { mapOf, type MergingMap } from './map.ts'
import type { Mergeable } from './mergeable.ts'

export type MergingSet = MergingMap<null>

export interface SetType extends Mergeable<MergingSet> {
  has(set: MergingSet, name: string): boolean
  values(set: MergingSet): string[]
  /** @param writer - a name that no other copy uses. */
  add(set: MergingSet, writer: string, name: string): MergingSet
  remove(set: MergingSet, name: string): MergingSet
}

const { names, change, get: _, ...common } = mapOf<null>({ empty: null, merge: () => null })

/** A set of names. An addition wins over a removal that did not know of it. */
export const set: SetType = {
  ...common,
  values: names,
  add: (of, writer, name) => change(of, writer, name, () => null),
}
