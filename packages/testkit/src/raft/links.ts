/**
 * Directed links between the nodes of a simulated network. Partitioned links lose all messages, and clogged links delay
 * them.
 */
import type { Prng } from '../prng.ts'

export class Links {
  readonly #cut = new Set<string>()
  readonly #clogged = new Map<string, number>()

  isCut(from: number, to: number): boolean {
    return this.#cut.has(`${from}>${to}`)
  }

  /** Round until which messages sent now are delayed. */
  cloggedUntil(from: number, to: number): number {
    return this.#clogged.get(`${from}>${to}`) ?? 0
  }

  /** Cuts the links between the two groups. One-way: only those from the first to the second. */
  partition(from: readonly number[], to: readonly number[], oneWay: boolean): void {
    for (const a of from) {
      for (const b of to) {
        this.#cut.add(`${a}>${b}`)
        if (!oneWay) this.#cut.add(`${b}>${a}`)
      }
    }
  }

  heal(): void {
    this.#cut.clear()
  }

  unclog(): void {
    this.#clogged.clear()
  }

  /** A random partition, one-way or not. Half of them cut off a leader, which may notice it late. */
  partitionAtRandom(prng: Prng, positions: readonly number[], leaders: readonly number[]): void {
    const order = prng.shuffle(positions)
    const first = prng.chance(0.5) ? leaders[0] : undefined
    if (first !== undefined) order.sort((a, b) => Number(b === first) - Number(a === first))
    const size = prng.between(1, first === undefined ? order.length : Math.ceil(order.length / 2))
    this.partition(order.slice(0, size), order.slice(size), prng.chance(0.3))
  }

  /** Clogs the link from one node to another, or all links from or to a node. */
  clogAtRandom(prng: Prng, positions: readonly number[], leaders: readonly number[], until: number): void {
    const at = prng.pick(leaders.length > 0 && prng.chance(0.5) ? leaders : positions)
    const whole = prng.chance(0.5)
    const inwards = prng.chance(0.5)
    for (const other of whole ? positions : [prng.pick(positions)]) {
      this.#clogged.set(inwards ? `${other}>${at}` : `${at}>${other}`, until)
    }
  }
}
