/**
 * The newest checkpoint that outside witnesses have signed too. Only readers who ask for witnesses wait for it.
 *
 * Invariant: its size is published, so that this replica can prove every leaf under it.
 */
import type { TimedClock } from '@cipherlog/core'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { TrailStore } from '@cipherlog/storage'
import { PositionWaiters } from '../position-waiters.ts'

export class WitnessedCheckpoint {
  readonly #trail: Pick<TrailStore, 'witnessed' | 'publishWitnessed'>
  readonly #waiting: PositionWaiters
  #size: number
  #isHalted = false

  constructor(trail: Pick<TrailStore, 'witnessed' | 'publishWitnessed'>, clock: TimedClock) {
    this.#trail = trail
    this.#waiting = new PositionWaiters(clock)
    this.#size = sizeOf(trail.witnessed())
  }

  /** Undefined: no checkpoint was witnessed yet. */
  get note(): string | undefined {
    return this.#trail.witnessed()
  }

  /** 0: no checkpoint was witnessed yet. */
  get publishedSize(): number {
    return this.#size
  }

  /** Resolves to true once a checkpoint of at least `size` is witnessed; to false after `waitMs` or an abort. */
  async published(size: number, waitMs: number, signal?: AbortSignal): Promise<boolean> {
    if (this.#size < size && !this.#isHalted) await this.#waiting.wait(size, waitMs, signal)
    return this.#size >= size
  }

  /** Durable when it resolves. @param note - a checkpoint with the lines of replicas and witnesses. */
  async put(note: string): Promise<void> {
    await this.#trail.publishWitnessed(note)
    this.#size = sizeOf(note)
    this.#waiting.reached(this.#size)
  }

  halt(): void {
    this.#isHalted = true
    this.#waiting.reached(Infinity)
  }
}

function sizeOf(note: string | undefined): number {
  return note === undefined ? 0 : checkpointIn(note).size
}
