/**
 * Counts the bytes of requests in memory, over all connections. It bounds the memory that unchecked requests can take.
 * Above the bound a request is refused as busy instead of queued.
 */
import { createContextKey } from '@connectrpc/connect'
import { toConnectError } from '@cipherlog/api'
import { RefusedError } from '@cipherlog/core'

export class RequestBudget {
  readonly #bytesMax: number
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** @throws RefusedError `ERR_BUSY` */
  take(bytes: number): void {
    if (this.#bytes + bytes > this.#bytesMax) {
      throw new RefusedError(
        'ERR_BUSY',
        'The replica is at its limit of pending requests; send the request again later.',
        {
          details: { retryAfterMs: 100 },
        },
      )
    }
    this.#bytes += bytes
  }

  give(bytes: number): void {
    this.#bytes -= bytes
  }
}

/** The received bytes of one HTTP request that are not decoded into a message yet. */
export class UndecodedBytes {
  readonly #budget: RequestBudget
  #held = 0

  constructor(budget: RequestBudget) {
    this.#budget = budget
  }

  /** Passes chunks on, counting them. @throws ConnectError of an `ERR_BUSY` */
  async *count(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      try {
        this.#budget.take(chunk.length)
      } catch (error) {
        throw toConnectError(error)
      }
      this.#held += chunk.length
      yield chunk
    }
  }

  /** A message was decoded, or the request is over. Bytes of the next message in the same chunk are released too. */
  settle(): void {
    this.#budget.give(this.#held)
    this.#held = 0
  }
}

/** The byte count of the request that a handler serves. */
export const undecodedBytesKey = createContextKey<UndecodedBytes | undefined>(undefined)
