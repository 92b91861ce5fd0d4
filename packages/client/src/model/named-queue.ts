/** Runs tasks with the same name one after the other, and tasks with different names concurrently. */

export class NamedQueue {
  /** For each name, a promise that resolves when the last queued task lets the next one begin. */
  readonly #last = new Map<string, Promise<void>>()

  /** @param work - begins at once if nothing is queued. It may call `release` to let the next begin before it ends. */
  async run<T>(name: string, work: (release: () => void) => Promise<T>): Promise<T> {
    const before = this.#last.get(name)
    const { promise, resolve: release } = Promise.withResolvers<void>()
    this.#last.set(name, promise)
    try {
      if (before !== undefined) await before
      return await work(release)
    } finally {
      release()
      if (this.#last.get(name) === promise) this.#last.delete(name)
    }
  }
}
