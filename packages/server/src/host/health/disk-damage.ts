/**
 * Remembers that a file was damaged. The node repairs it within seconds, but a disk that has lost data once may do so
 * again, so operators must be told.
 */
import type { Clock } from '@cipherlog/core'
import type { Problem } from '../../problem.ts'

const remindMs = 86_400_000

export class DiskDamage {
  readonly #selfId: string
  readonly #clock: Pick<Clock, 'monotonic'>
  #count = 0
  #lastAt = -Infinity

  /** @param selfId - peer id in hex. */
  constructor(selfId: string, clock: Pick<Clock, 'monotonic'>) {
    this.#selfId = selfId
    this.#clock = clock
  }

  found(count: number): void {
    if (count === 0) return
    this.#count = (this.#isOver ? 0 : this.#count) + count
    this.#lastAt = this.#clock.monotonic()
  }

  get #isOver(): boolean {
    return this.#clock.monotonic() - this.#lastAt > remindMs
  }

  problems(): readonly Problem[] {
    if (this.#isOver) return []
    const places = this.#count === 1 ? 'a damaged record' : `${this.#count} damaged records`
    const says = `the disk of this replica had ${places} within a day; the node repairs its files by itself`
    const action = 'replace the disk if it happens again'
    return [{ code: 'disk-decays', severity: 'warning', subject: `replica ${this.#selfId}`, says, action }]
  }
}
