/**
 * Lets callers share a request without knowing of each other. Items wait while the allowed requests are in flight, and are
 * then sent together. So requests grow with the load, and a single item never waits.
 *
 * Invariant: an item never joins a request that was sent before the item was added.
 */
import { valuesMax } from '@cipherlog/api'
import { Semaphore } from '@cipherlog/core'

export class SharedRequests<Item, Answer> {
  readonly #inFlight: Semaphore
  readonly #send: (items: Item[]) => Promise<Answer>
  /** The request that is not sent yet. */
  #open: { readonly items: Item[]; readonly answer: Promise<Answer> } | undefined

  /** @param send - gets 1 to {@link valuesMax} items. */
  constructor(atOnceMax: number, send: (items: Item[]) => Promise<Answer>) {
    this.#inFlight = new Semaphore(atOnceMax)
    this.#send = send
  }

  /** @returns the answer to the whole request that carries the item. */
  add(item: Item): Promise<Answer> {
    if (this.#open === undefined || this.#open.items.length === valuesMax) {
      const items: Item[] = []
      const answer = this.#inFlight.take(async () => {
        // Lets the items of the same tick join the request.
        await Promise.resolve()
        if (this.#open?.items === items) this.#open = undefined
        return this.#send(items)
      })
      this.#open = { items, answer }
    }
    this.#open.items.push(item)
    return this.#open.answer
  }
}
