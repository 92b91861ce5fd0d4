/** Adds up what the histories of a run have reached, and what they have cost. */
import type { Played } from '../play.ts'

type Counted = Pick<Played, 'reached' | 'hadGroups' | 'cpuMs'>

export class Tally {
  readonly #histories: Counted[] = []

  add({ reached, hadGroups, cpuMs }: Counted): void {
    this.#histories.push({ reached, hadGroups, cpuMs })
  }

  report(): string {
    const sums = new Map<string, number>()
    for (const [what, count] of this.#histories.flatMap(({ reached }) => Object.entries(reached)))
      sums.set(what, (sums.get(what) ?? 0) + count)
    const byRestores = [1, 2, 3].map((count) => this.#histories.filter((each) => restoresOf(each) === count).length)
    return [
      this.#costOf(false),
      this.#costOf(true),
      `Histories with one, two and three restores: ${byRestores.join(', ')}`,
      ...[...sums].map(([what, count]) => `  ${what}: ${count}`).sort(),
    ].join('\n')
  }

  #costOf(hadGroups: boolean): string {
    const own = this.#histories.filter((each) => each.hadGroups === hadGroups)
    const seconds = own.reduce((sum, { cpuMs }) => sum + cpuMs, 0) / 1000
    const cost = own.length === 0 ? '' : `, with ${(seconds / own.length).toFixed(1)} s of CPU each`
    return `Histories ${hadGroups ? 'with' : 'without'} groups: ${own.length}${cost}`
  }
}

const restoresOf = ({ reached }: Counted): number =>
  (reached['restores of the cluster'] ?? 0) + (reached['restores of a group'] ?? 0)
