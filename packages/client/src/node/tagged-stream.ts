/**
 * Sends requests on one long-lived HTTP/2 stream, with a tag for each. Invariant: every request settles once, with its
 * answer, after its deadline, or when the stream ends.
 */
import type { ClientHttp2Stream } from 'node:http2'
import { envelopeContentType, EnvelopeReader } from '@cipherlog/api'
import { CipherlogError, limitClock, systemClock, TransientMap, type Line } from '@cipherlog/core'
import { freeIfLarge, largeBytes } from '../model/large-buffers.ts'
import { noteLargeMessage } from './dead-buffers.ts'
import type { Http2Session } from './http2-session.ts'

export interface TaggedStreamOptions<Response> {
  readonly path: string
  readonly headers: Readonly<Record<string, string>>
  /** Decodes a message. A CipherlogError ends the stream. */
  readonly decode: (bytes: Uint8Array) => Response
  readonly answerBytesMax: number
  readonly answerMsMax: number
}

/** `late`: no answer came in time. `lost`: the stream ended first. The replica may have got the request in both cases. */
export type Settle<Response> = (response: Response | 'late' | 'lost') => void

interface Waiter<Response> {
  readonly settle: Settle<Response>
  readonly cancelTimer: () => void
}

export class TaggedStream<Response extends { readonly tag: bigint }> {
  readonly #options: TaggedStreamOptions<Response>
  readonly #waiters = new TransientMap<bigint, Waiter<Response>>()
  readonly #reader: EnvelopeReader
  readonly #line: Line
  /** Ends the wait for the next piece of an answer. */
  #endWait: (() => void) | undefined
  #stream: ClientHttp2Stream | undefined
  /** Requests that wait for the stream to open. */
  readonly #outbox: Uint8Array[] = []
  #nextTag = 1n
  #ended = false

  constructor(session: Http2Session, options: TaggedStreamOptions<Response>) {
    this.#options = options
    this.#line = session.line
    this.#reader = new EnvelopeReader(options.answerBytesMax)
    const headers = { ...options.headers, 'content-type': envelopeContentType, 'connect-protocol-version': '1' }
    session.request('POST', options.path, headers, {}).then(
      (stream) => this.#run(stream),
      () => this.close(),
    )
  }

  get ended(): boolean {
    return this.#ended
  }

  /** Whether the connection of this stream takes no new streams, and closes once the open ones have ended. */
  get isConnectionClosing(): boolean {
    return this.#stream?.session?.closed === true
  }

  /** The number of requests that have not settled. */
  get inFlight(): number {
    return this.#waiters.size
  }

  /** @param encode - returns the request in its envelope, in a new buffer that the stream may free. */
  send(encode: (tag: bigint) => Uint8Array, settle: Settle<Response>): void {
    if (this.#ended) return settle('lost')
    const tag = this.#nextTag++
    const message = encode(tag)
    const cancelTimer = limitClock(systemClock, this.#line).after(this.#options.answerMsMax, () =>
      this.#settle(tag, 'late'),
    )
    this.#waiters.set(tag, { settle, cancelTimer })
    this.#write(message)
  }

  /** Ends the stream once the replica has read all written requests. Their answers are lost. */
  close(): void {
    if (this.#ended) return
    this.#ended = true
    this.#awaitPiece(false)
    this.#stream?.end()
    for (const [tag] of this.#waiters.entries()) this.#settle(tag, 'lost')
  }

  /** As {@link TaggedStream.close}, without waiting for the replica. */
  abort(): void {
    this.close()
    this.#stream?.destroy()
  }

  #run(stream: ClientHttp2Stream): void {
    this.#stream = stream
    stream.on('data', (piece: Uint8Array) => this.#read(piece))
    // The cause does not matter to the callers, because the replica may have got their requests in any case.
    for (const event of ['end', 'error', 'close']) stream.on(event, () => this.close())
    if (this.#ended) stream.end()
    else for (const message of this.#outbox.splice(0)) this.#write(message)
  }

  #write(message: Uint8Array): void {
    const stream = this.#stream
    if (stream === undefined) return void this.#outbox.push(message)
    if (!stream.writable) return this.close()
    // An idle stream would send the first request of a tick alone, and the replicas would spend a synced write on it.
    if (stream.writableCorked === 0) {
      stream.cork()
      process.nextTick(() => stream.uncork())
    }
    if (message.length < largeBytes) return void stream.write(message)
    noteLargeMessage(message.length)
    stream.write(message, (error) => {
      // The callback of a stream that was destroyed may come while the socket still reads the message.
      if (!error && !stream.destroyed) freeIfLarge(message)
    })
  }

  #read(piece: Uint8Array): void {
    this.#line.received(piece.length)
    try {
      for (const { isEnd, bytes } of this.#reader.read(piece)) {
        if (bytes.length >= largeBytes) noteLargeMessage(bytes.length)
        const response = isEnd ? undefined : this.#options.decode(bytes)
        if (response === undefined) this.close()
        else this.#settle(response.tag, response)
      }
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      this.abort()
    }
    this.#awaitPiece(!this.#ended && this.#reader.pending > 0)
  }

  #awaitPiece(isAwaited: boolean): void {
    this.#endWait?.()
    this.#endWait = isAwaited ? this.#line.awaitPiece() : undefined
  }

  #settle(tag: bigint, response: Response | 'late' | 'lost'): void {
    const waiter = this.#waiters.take(tag)
    if (waiter === undefined) return
    waiter.cancelTimer()
    waiter.settle(response)
  }
}
