/** Estimates how long a step still takes, from the speed of the last ten seconds. */

/** No estimate is made from a shorter observation. */
const leastMs = 1000
const windowMs = 10_000

export class TimeLeft {
  #step = ''
  /** [time, done], oldest first. */
  #seen: [time: number, done: number][] = []

  /** Returns milliseconds, or undefined until there is enough data. Times may have any origin. */
  at(time: number, step: string, done: number, total: number): number | undefined {
    if (step !== this.#step) [this.#step, this.#seen] = [step, []]
    this.#seen.push([time, done])
    while (this.#seen.length > 2 && time - this.#seen[1]![0] > windowMs) this.#seen.shift()
    const [since, before] = this.#seen[0]!
    if (time - since < leastMs || done <= before) return undefined
    return ((time - since) / (done - before)) * (total - done)
  }

  /** Excludes a pause from the estimate. */
  paused(ms: number): void {
    for (const seen of this.#seen) seen[0] += ms
  }
}
