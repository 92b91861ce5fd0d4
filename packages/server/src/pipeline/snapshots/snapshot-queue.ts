/**
 * Writes one snapshot at a time. If several fall due during a write, only the newest is written next.
 *
 * Invariant: when writing ends, this replica has the newest snapshot that fell due. That snapshot is offered to joining
 * replicas, which accept only one that a majority of the voters has made.
 */
export class SnapshotQueue<Due> {
  readonly #options: SnapshotQueueOptions<Due>
  #due: Due[] = []
  #writing: Promise<void> | undefined

  constructor(options: SnapshotQueueOptions<Due>) {
    this.#options = options
  }

  /** Whether a snapshot is being written. */
  get isBusy(): boolean {
    return this.#writing !== undefined
  }

  add(due: Due): void {
    this.#due.push(due)
    this.#writing ??= this.#write().catch(this.#options.onError)
  }

  /** Resolves when the current write has ended. Waiting snapshots are dropped. */
  async end(): Promise<void> {
    this.#due = []
    await this.#writing
  }

  async #write(): Promise<void> {
    const { write, leaveOut } = this.#options
    try {
      for (let next = this.#due.pop(); next !== undefined; next = this.#due.pop()) {
        for (const older of this.#due.splice(0)) await leaveOut(older)
        await write(next)
      }
    } finally {
      this.#writing = undefined
    }
  }
}

export interface SnapshotQueueOptions<Due> {
  readonly write: (due: Due) => Promise<void>
  /** Frees the resources of a snapshot that is not written. */
  readonly leaveOut: (due: Due) => Promise<void>
  readonly onError: (error: unknown) => void
}
