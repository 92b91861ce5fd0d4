/** Finds the leaves whose bodies a log has erased, in the trails of that log and of its predecessors, through the trail index. */
import { decode } from '@cipherlog/core'
import { leafRecord, verdicts } from '@cipherlog/format'
import { eraseOperation, erasedAtStart, type Ledger } from '@cipherlog/machine'
import type { ErasedBodies, TrailReader } from '@cipherlog/storage'
import { readLeaf } from '../trail-leaves.ts'
import { envelopeTerm, keyTerm } from '../trail-index/terms.ts'
import type { TrailSearch } from '../trail-index/trail-search.ts'

/** The leaves of a pack, whose bodies are overwritten at once. */
export const packLeaves = 256

type LedgerOfErasures = Pick<Ledger, 'erasures'>

/**
 * Searches from a leaf to the end of its pack, or to `end` if that comes first.
 * @returns the matches, and the leaf at which the search continues. That may be many packs later.
 */
export async function searchPack(
  search: Pick<TrailSearch, 'gapAt'>,
  trail: TrailReader,
  { from, end }: { readonly from: number; readonly end: number },
): Promise<{ readonly leaves: number[]; readonly next: number }> {
  const to = Math.min(end, (Math.floor(from / packLeaves) + 1) * packLeaves)
  const leaves: number[] = []
  let leaf = from
  while (leaf < to) {
    const gap = await search.gapAt(trail, leaf, 1)
    if (gap === 0) leaves.push(leaf)
    leaf += Math.max(1, gap)
  }
  return { leaves, next: Math.min(leaf, end) }
}

/** The terms of the commands that are affected by the erasures in these leaves. */
export async function termsErasedBy(
  ledger: LedgerOfErasures,
  trail: TrailReader,
  leaves: readonly number[],
): Promise<number[]> {
  const terms: number[] = []
  for (const leaf of leaves) {
    const { record, bundle } = await readLeaf(trail, leaf)
    if (bundle === undefined) continue
    const { verdicts: decided = [] } = decode(leafRecord, record)
    for (const [command, head] of bundle.heads.entries()) {
      if (head.op !== eraseOperation || decided[command] !== verdicts.applied) continue
      if (head.key !== undefined) terms.push(keyTerm(head.key))
      for await (const id of ledger.erasures.envelopesErasedBy(head)) terms.push(envelopeTerm(id))
    }
  }
  return terms
}

/** The terms of the commands that the log has erased with its first leaf. */
export async function termsErasedAtStart(
  state: Parameters<typeof erasedAtStart>[0],
  ledger: Pick<Ledger, 'generation'>,
): Promise<number[]> {
  const terms: number[] = []
  for await (const erased of erasedAtStart(state, ledger)) {
    terms.push('key' in erased ? keyTerm(erased.key) : envelopeTerm(erased.envelope))
  }
  return terms
}

/** The erased bodies in these leaves. */
export async function erasedBodiesIn(
  ledger: LedgerOfErasures,
  trail: TrailReader,
  leaves: readonly number[],
): Promise<ErasedBodies[]> {
  const found: ErasedBodies[] = []
  for (const leaf of leaves) {
    const { bundle } = await readLeaf(trail, leaf)
    const commands = bundle === undefined ? [] : ledger.erasures.of(leaf, bundle)
    if (commands.length > 0) found.push({ leaf, commands })
  }
  return found
}
