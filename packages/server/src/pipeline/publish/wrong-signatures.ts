/**
 * Bounds the processor time that a faulty peer costs. It may send any number of messages whose signatures do not
 * verify, and each takes as long to check as a valid one.
 */
import type { Clock } from '@cipherlog/core'

const windowMs = 1_000
/** The limit for one peer in one window. An honest peer with an older state sends a wrong signature now and then. */
const wrongMax = 16

export class WrongSignatures {
  readonly #clock: Pick<Clock, 'monotonic'>
  /** By peer. */
  readonly #windows = new Map<string, { readonly begin: number; count: number }>()

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  /** Whether the peer has reached its limit, so that its messages are dropped unchecked. */
  areTooMany(peer: string): boolean {
    const window = this.#windows.get(peer)
    if (window === undefined) return false
    if (this.#clock.monotonic() < window.begin + windowMs) return window.count >= wrongMax
    this.#windows.delete(peer)
    return false
  }

  count(peer: string): void {
    const window = this.#windows.get(peer) ?? { begin: this.#clock.monotonic(), count: 0 }
    window.count++
    this.#windows.set(peer, window)
  }
}
