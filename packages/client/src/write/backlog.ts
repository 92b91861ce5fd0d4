/**
 * Commands that cannot join the queue of a bundler yet, because the router must find their log first. A backlog is empty
 * nearly always, and commands then pass it by.
 *
 * Invariant: steps run one at a time, in the order in which they were added.
 */
import { tracing } from '@cipherlog/api/tracing'

/** Passes a write on, and returns a promise if it must wait for something first. */
type Step = () => Promise<void> | void

export class Backlog {
  readonly #steps: { readonly step: Step; readonly reject: (error: unknown) => void }[] = []
  #isEmpty = true
  #drained = Promise.resolve()

  /** If false, a new write must be added, so that it does not overtake an earlier one. */
  get isEmpty(): boolean {
    return this.#isEmpty
  }

  /** Resolves when the backlog has become empty. */
  get drained(): Promise<void> {
    return this.#drained
  }

  /** @param reject - gets the error if the step fails. The later steps still run. */
  add(step: Step, reject: (error: unknown) => void): void {
    // Each write stays in the trace of its own caller.
    this.#steps.push({ step: tracing()?.bind(step) ?? step, reject })
    if (this.#isEmpty) this.#drained = this.#drain()
  }

  async #drain(): Promise<void> {
    this.#isEmpty = false
    while (this.#steps.length > 0) {
      for (const { step, reject } of this.#steps.splice(0)) {
        try {
          const waiting = step()
          // Writes that are ready follow each other without a pause, so that they share a bundle.
          if (waiting !== undefined) await waiting
        } catch (error) {
          reject(error)
        }
      }
    }
    this.#isEmpty = true
  }
}
