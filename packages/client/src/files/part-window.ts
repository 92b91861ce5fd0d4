/**
 * Decides how many parts of an upload are in flight, from the time that its parts have taken. Parts that wait for their
 * session share its next bundle. That is faster on a fast line, but other writes and time limits wait for the whole bundle.
 *
 * Invariant: while a part takes {@link quickMs} or longer, the window does not grow. So below 10 Mbit/s it stays at one part.
 */

/** Bounds the memory of an upload. */
export const partsInFlightMax = 6
const quickMs = 400
const slowMs = 2 * quickMs

export class PartWindow {
  #size = 1

  get size(): number {
    return this.#size
  }

  /** @param ms - the time from the start of a part's transaction to its commit. */
  record(ms: number): void {
    if (ms < quickMs) this.#size = Math.min(this.#size + 1, partsInFlightMax)
    else if (ms > slowMs) this.#size = Math.max(Math.floor((this.#size * slowMs) / ms), 1)
  }
}
