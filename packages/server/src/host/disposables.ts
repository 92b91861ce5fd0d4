/**
 * The resources that a node has opened, which are closed in reverse order. With an `AsyncDisposableStack`, a second
 * caller would not wait for the end.
 */
export class Disposables {
  readonly #closers: (() => Promise<void>)[] = []
  #closed: Promise<void> | undefined

  /** Returns `part`. It is closed after all parts that are added later. */
  add<Part extends { close(): Promise<void> }>(part: Part): Part {
    this.defer(() => part.close())
    return part
  }

  defer(close: () => Promise<void>): void {
    this.#closers.push(close)
  }

  /** Closes every part once, also if another one fails. @throws the first error. */
  close(): Promise<void> {
    this.#closed ??= this.#closeAll()
    return this.#closed
  }

  async #closeAll(): Promise<void> {
    const errors: unknown[] = []
    for (const close of this.#closers.reverse()) await close().catch((error: unknown) => errors.push(error))
    if (errors.length > 0) throw errors[0]
  }
}
