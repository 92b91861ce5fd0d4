/** A set of pack numbers, kept as ranges, so that its size does not grow with a trail. */

/** `to` is exclusive. */
export type PackRange = readonly [from: number, to: number]

export class PackRanges {
  /** In ascending order. No two ranges touch. */
  #ranges: PackRange[] = []

  constructor(ranges: readonly PackRange[] = []) {
    for (const [from, to] of ranges) this.add(from, to)
  }

  get ranges(): readonly PackRange[] {
    return this.#ranges
  }

  has(pack: number): boolean {
    return this.#ranges.some(([from, to]) => from <= pack && pack < to)
  }

  add(from: number, to = from + 1): void {
    if (from >= to) return
    const first = this.#firstEndingFrom(from)
    let end = first
    while (end < this.#ranges.length && this.#ranges[end]![0] <= to) end++
    const joined: PackRange =
      end === first ? [from, to] : [Math.min(from, this.#ranges[first]![0]), Math.max(to, this.#ranges[end - 1]![1])]
    this.#ranges.splice(first, end - first, joined)
  }

  /** @returns whether the set had any of these packs. */
  remove(from: number, to: number): boolean {
    const first = this.#firstEndingFrom(from + 1)
    let end = first
    while (end < this.#ranges.length && this.#ranges[end]![0] < to) end++
    if (end === first || from >= to) return false
    const rest: PackRange[] = [
      [this.#ranges[first]![0], from],
      [to, this.#ranges[end - 1]![1]],
    ]
    this.#ranges.splice(first, end - first, ...rest.filter(([begin, until]) => begin < until))
    return true
  }

  /** The packs of a range that are not in the set, the newest first. */
  *missing(from: number, to: number): Generator<number> {
    let pack = to - 1
    for (const [begin, until] of this.#ranges.toReversed()) {
      for (; pack >= Math.max(from, until); pack--) yield pack
      pack = Math.min(pack, begin - 1)
    }
    for (; pack >= from; pack--) yield pack
  }

  /** The index of the first range whose `to` is at least `pack`. */
  #firstEndingFrom(pack: number): number {
    let [low, high] = [0, this.#ranges.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#ranges[middle]![1] < pack) low = middle + 1
      else high = middle
    }
    return low
  }
}
