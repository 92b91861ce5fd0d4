/**
 * Lists the leaves that a view of some namespaces needs, so that it can skip all others.
 *
 * Invariant: before `end`, each leaf with a command of the namespaces or with the erasure of a subject is listed.
 */
import type { FoundLeaves, LeafSearch } from '@cipherlog/api'
import type { Semaphore } from '@cipherlog/core'
import { eraseOperation } from '@cipherlog/machine'
import type { TrailReader } from '@cipherlog/storage'
import { readLeaf } from '../trail-leaves.ts'
import { erasureTerm, namespaceTerm } from './terms.ts'
import type { TrailIndex } from './trail-index.ts'

/** Bounds the work of a request and the size of its answer. Each step passes at least one leaf. */
export const stepsMax = 2048

export async function findLeaves(
  {
    index,
    trail,
    semaphore,
  }: { readonly index: TrailIndex; readonly trail: TrailReader; readonly semaphore: Semaphore },
  { namespaces, fromLeaf, endLeaf }: LeafSearch,
): Promise<FoundLeaves> {
  const terms = namespaces.map(namespaceTerm)
  const [ofNamespaces, orErasures] = [index.search(terms), index.search([...terms, erasureTerm])]
  const end = Math.min(endLeaf, trail.size)
  const leaves: number[] = []
  let leaf = fromLeaf
  const isNeeded = async (): Promise<boolean> => {
    if ((await ofNamespaces.gapAt(trail, leaf, 1)) === 0) return true
    // The index has one term for the erasures of names and of subjects.
    const { bundle } = await readLeaf(trail, leaf)
    return bundle?.heads.some(({ op, key }) => op === eraseOperation && key === undefined) === true
  }
  for (let steps = 0; steps < stepsMax && leaf < end; steps++) {
    const gap = await semaphore.take(() => orErasures.gapAt(trail, leaf, 1))
    if (gap === 0 && (await semaphore.take(isNeeded))) leaves.push(leaf)
    leaf += Math.max(gap, 1)
  }
  return { leaves, end: Math.min(leaf, end) }
}
