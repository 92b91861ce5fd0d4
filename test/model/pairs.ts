/** Counts which operations have met: one has run, and the other later in the same run. */

export class Pairs {
  readonly #names: readonly string[]
  /** For each operation, those that have come after it. */
  readonly #after = new Map<string, Set<string>>()

  constructor(names: readonly string[]) {
    this.#names = names
  }

  /** @param taken - the operations of one run, in their order. */
  add(taken: readonly string[]): void {
    for (const [i, first] of taken.entries()) {
      this.#after.set(first, new Set([...(this.#after.get(first) ?? []), ...taken.slice(i + 1)]))
    }
  }

  /** The number of pairs that were reached, and a line for each operation that lacks some. */
  report(): string {
    const missing = this.#names
      .map((first) => ({ first, never: this.#names.filter((next) => this.#after.get(first)?.has(next) !== true) }))
      .filter(({ never }) => never.length > 0)
    const all = this.#names.length ** 2
    const reached = all - missing.reduce((sum, { never }) => sum + never.length, 0)
    const lines = missing.map(({ first, never }) =>
      never.length === this.#names.length ? `  after ${first}: anything` : `  after ${first}: ${never.join(' ')}`,
    )
    const summary = `${reached} of ${all} ordered pairs of steps were reached.`
    return lines.length === 0 ? summary : ['Never reached:', ...lines, summary].join('\n')
  }
}
