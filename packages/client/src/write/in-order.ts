/** Lets writes prepare concurrently, and still begin in the order of their calls. */
export class InOrder {
  #last: Promise<unknown> = Promise.resolve()

  /** Calls `begin` once `prepared` has resolved and all earlier writes have begun or failed. */
  run<P, T>(prepared: Promise<P>, begin: (prepared: P) => Promise<T> | T): Promise<T> {
    // Its error reaches the caller only after the earlier writes.
    prepared.catch(() => undefined)
    const begun = this.#last.then(() => prepared).then((value) => ({ result: begin(value) }))
    this.#last = begun.then(
      () => undefined,
      () => undefined,
    )
    return begun.then(({ result }) => result)
  }
}
