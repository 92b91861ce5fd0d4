/**
 * Payloads of recent log entries, so that sending and applying need no disk. The oldest are dropped first. This is the
 * only such cache: the write-ahead log holds a payload only until it is durable.
 */
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { EntryRef } from '@cipherlog/raft'

/** The memory that the objects of an entry take. A bundle of one command is about as large. */
const entryOverheadBytes = 400

export class PayloadCache {
  readonly #bytesMax: number
  /** By index, with the term they belong to; oldest first. */
  readonly #payloads = new Map<
    number,
    { readonly term: number; readonly payload: Uint8Array; carried: object | undefined }
  >()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  set({ index, term }: EntryRef, payload: Uint8Array, carried?: object): void {
    const before = this.#payloads.get(index)
    if (before !== undefined) {
      this.#payloads.delete(index)
      this.#bytes -= entryOverheadBytes + before.payload.length
    }
    this.#payloads.set(index, { term, payload, carried })
    this.#bytes += entryOverheadBytes + payload.length
    // A map keeps the slots of deleted entries for a while, and an iterator has to step over them all.
    // So a little more than necessary is dropped.
    if (this.#bytes > this.#bytesMax) this.#dropOldest(this.#bytesMax - this.#bytesMax / 64)
  }

  /**
   * Keeps only a few of the payloads that nobody waits for. Otherwise each log of a node would slowly fill a whole cache.
   * @param firstNeeded - the first entry that is still to be applied or sent.
   */
  trim(firstNeeded: () => number): void {
    if (this.#bytes > this.#bytesMax / 16) this.#dropOldest(this.#bytesMax / 32, firstNeeded())
  }

  #dropOldest(bytesLeft: number, end = Infinity): void {
    for (const [oldest, { payload: dropped }] of this.#payloads) {
      if (this.#bytes <= bytesLeft || oldest >= end) break
      this.#payloads.delete(oldest)
      this.#bytes -= entryOverheadBytes + dropped.length
    }
  }

  get({ index, term }: EntryRef): Uint8Array | undefined {
    const cached = this.#payloads.get(index)
    return cached?.term === term ? cached.payload : undefined
  }

  /**
   * Returns the object that the proposer attached to the payload. It is returned only once, since payloads stay here
   * far longer than it is needed.
   */
  takeCarried({ index, term }: EntryRef): object | undefined {
    const cached = this.#payloads.get(index)
    if (cached?.term !== term) return undefined
    const { carried } = cached
    cached.carried = undefined
    return carried
  }

  clear(): void {
    this.#payloads.clear()
    this.#bytes = 0
  }
}

/** @throws CipherlogError `ERR_PEER_PAYLOAD` */
export function checkPayload(ref: EntryRef, payload: Uint8Array): void {
  if (payload.length !== ref.bytes || !equalBytes(sha256(payload), ref.digest)) {
    throw new CipherlogError('ERR_PEER_PAYLOAD', 'A payload does not have the length and digest of its entry.', {
      details: { index: ref.index, term: ref.term },
    })
  }
}
