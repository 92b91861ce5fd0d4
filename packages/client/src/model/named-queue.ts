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

  /** Runs `work` when it is first at all these names. It joins their queues at one moment, so two tasks cannot wait for each other. */
  async runAtAll<T>(names: ReadonlySet<string>, work: () => Promise<T>): Promise<T> {
    const { promise: ended, resolve: end } = Promise.withResolvers<void>()
    const turnAt = (name: string) =>
      new Promise<void>((resolve) => {
        void this.run(name, () => {
          resolve()
          return ended
        })
      })
    await Promise.all([...names].map(turnAt))
    return work().finally(end)
  }
}
