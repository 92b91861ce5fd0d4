/**
 * Counts the bytes of answers that clients have not read yet, over all connections. It bounds the memory that a client
 * can take by asking for much and reading little.
 *
 * A connection that would hold more than its share gets no more answers until its client reads. When all connections
 * together hold too much, the responses that were not read for the longest time are cut off. A slow reader can
 * therefore continue, and clients that do not read at all cannot keep others out.
 */
import { createContextKey } from '@connectrpc/connect'
import { CipherlogError, RefusedError } from '@cipherlog/core'

export interface AnswerLimits {
  readonly bytesMax: number
  readonly connectionBytesMax: number
}

export class AnswerBudget {
  readonly #limits: AnswerLimits
  #bytes = 0
  readonly #ofConnections = new WeakMap<object, number>()
  /** The least recently read response comes first. */
  readonly #unread = new Set<UnreadAnswer>()

  constructor(limits: AnswerLimits) {
    this.#limits = limits
  }

  /** @throws RefusedError `ERR_BUSY` */
  hold(answer: UnreadAnswer, bytes: number): void {
    if ((this.#ofConnections.get(answer.connection) ?? 0) + bytes > this.#limits.connectionBytesMax) {
      throw new RefusedError(
        'ERR_BUSY',
        'Too many answers wait unread on this connection; read them, then ask again.',
        {
          details: { retryAfterMs: 100 },
        },
      )
    }
    this.#add(answer, bytes)
    this.#unread.add(answer)
    for (const longest of this.#unread) {
      if (this.#bytes <= this.#limits.bytesMax) return
      this.settle(longest)
      longest.cutOff()
    }
  }

  progress(answer: UnreadAnswer): void {
    if (this.#unread.delete(answer)) this.#unread.add(answer)
  }

  release(answer: UnreadAnswer, bytes: number): void {
    if (bytes < answer.bytes) this.#add(answer, -bytes)
    else this.settle(answer)
  }

  settle(answer: UnreadAnswer): void {
    this.#add(answer, -answer.bytes)
    this.#unread.delete(answer)
  }

  #add(answer: UnreadAnswer, bytes: number): void {
    answer.bytes += bytes
    this.#bytes += bytes
    this.#ofConnections.set(answer.connection, (this.#ofConnections.get(answer.connection) ?? 0) + bytes)
  }
}

/** Counts the unread bytes of one HTTP response. */
export class UnreadAnswer {
  readonly connection: object
  /** Ends the response at once. */
  readonly cutOff: () => void
  /** Changed by the budget only. */
  bytes = 0
  readonly #budget: AnswerBudget
  #ended = false

  constructor(budget: AnswerBudget, connection: object, cutOff: () => void) {
    this.#budget = budget
    this.connection = connection
    this.cutOff = cutOff
  }

  /** @throws RefusedError `ERR_BUSY` */
  hold(bytes: number): void {
    if (!this.#ended) this.#budget.hold(this, bytes)
  }

  /** The client has read some of it. */
  progress(): void {
    this.#budget.progress(this)
  }

  /** The client has read one of several answers on a stream. */
  release(bytes: number): void {
    this.#budget.release(this, bytes)
  }

  /** The client has read everything that was counted. */
  settle(): void {
    this.#budget.settle(this)
  }

  /** The response is over. Its handler may still be writing. */
  end(): void {
    this.#ended = true
    this.settle()
  }
}

/** The unread answer of the request that a handler serves. */
export const unreadAnswerKey = createContextKey<UnreadAnswer | undefined>(undefined)

/** Checks and counts the size of an answer before it is encoded. @throws CipherlogError `ERR_REQUEST_TOO_LARGE`, `ERR_BUSY` */
export function admitAnswer(bytes: number, bytesMax: number, unread: UnreadAnswer | undefined): void {
  if (bytes > bytesMax) {
    throw new CipherlogError(
      'ERR_REQUEST_TOO_LARGE',
      `The answer has more than ${bytesMax} bytes; ask for less, or in binary instead of JSON.`,
    )
  }
  unread?.hold(bytes)
}
