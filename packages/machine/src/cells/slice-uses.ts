/**
 * How full the slices of each key version are, and how many slices their cells have. Nodes report this every second, so it is
 * kept up to date with each change instead of searching all cells. No verdict depends on it.
 *
 * Invariant: each cell is counted once, under the version of its newest slice.
 */
import type { StoredCell } from '@cipherlog/format'

/** The largest numbers among the cells of one namespace whose newest slice has one key version; 0 if there are none. */
export interface SliceUse {
  /** The contributions in that slice. */
  readonly countMax: number
  readonly slicesMax: number
}

/** The number of cells that have each value. */
type Histogram = Map<number, number>

export class SliceUses {
  readonly #uses = new Map<string, { readonly counts: Histogram; readonly slices: Histogram }>()

  replace(before: StoredCell | undefined, after: StoredCell): void {
    this.#count(after, 1)
    if (before !== undefined) this.#count(before, -1)
  }

  of(namespace: string, keyEpoch: number): SliceUse {
    const use = this.#uses.get(`${keyEpoch} ${namespace}`)
    return { countMax: largestOf(use?.counts), slicesMax: largestOf(use?.slices) }
  }

  #count({ namespace, slices }: StoredCell, by: 1 | -1): void {
    const newest = slices.at(-1)
    if (newest === undefined) return
    const id = `${newest.keyEpoch} ${namespace}`
    const use = this.#uses.get(id) ?? { counts: new Map(), slices: new Map() }
    change(use.counts, newest.count, by)
    change(use.slices, slices.length, by)
    if (use.counts.size === 0) this.#uses.delete(id)
    else this.#uses.set(id, use)
  }
}

function change(histogram: Histogram, value: number, by: number): void {
  const cells = (histogram.get(value) ?? 0) + by
  if (cells === 0) histogram.delete(value)
  else histogram.set(value, cells)
}

function largestOf(histogram: Histogram | undefined): number {
  let largest = 0
  for (const value of histogram?.keys() ?? []) largest = Math.max(largest, value)
  return largest
}
