/** Counts each kind of fault and work. A kind that never happened was not tested. */
export class Counts {
  readonly #counts = new Map<string, number>()

  add(what: string, times = 1): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + times)
  }

  has(what: string): boolean {
    return this.#counts.has(what)
  }

  /** In alphabetical order. */
  toJson(): Record<string, number> {
    return Object.fromEntries([...this.#counts].sort(([a], [b]) => (a < b ? -1 : 1)))
  }
}
