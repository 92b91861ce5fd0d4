/** Runs tasks one after the other, in the order of the calls. A task that fails does not stop the later ones. */
export class SerialQueue {
  /** Resolves when the tasks so far have ended. It never rejects, because their callers get the errors. */
  idle: Promise<unknown> = Promise.resolve()

  run<T>(work: () => Promise<T>): Promise<T> {
    const result = this.idle.then(work)
    this.idle = result.catch(() => undefined)
    return result
  }
}
