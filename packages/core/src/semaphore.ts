/** Bounds the number of tasks that run at once. Further tasks wait in order of arrival. */
export class Semaphore {
  #free: number
  readonly #waiting: (() => void)[] = []

  constructor(atOnceMax: number) {
    this.#free = atOnceMax
  }

  /** `work` must not call this method again, or it could wait for itself. */
  async take<T>(work: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      return await work()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#free++
      else next()
    }
  }
}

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
