/**
 * Serves a stream of tagged requests for Cipherlog's own clients: messages of the Connect protocol, directly on their
 * HTTP/2 stream. The general implementation ({@link file://./tagged-stream.ts}) serves gRPC, JSON and calls with
 * options, with the same bounds. It costs several times as much for each request.
 *
 * Invariant: every request that was started is answered before the stream ends, unless the client has gone.
 */
import type { ServerHttp2Stream } from 'node:http2'
import type { Writable } from 'node:stream'
import { EnvelopeReader, writeEnd } from '@cipherlog/api'
import { replicaStopping } from './api-errors.ts'
import { pieceBytes } from './exchange.ts'
import type { RequestBudget } from './request-budget.ts'
import { RequestsInFlight, untakenMax, type StreamSignals, type TaggedCall } from './tagged-stream.ts'

const freedBytesMin = 262_144

export interface DirectStreamOptions<Request, Response> extends Pick<StreamSignals, 'draining'> {
  readonly call: TaggedCall<Request, Response>
  /** Decodes a message. An error ends the stream. */
  readonly decode: (bytes: Uint8Array) => Request
  /** Encodes a message with its envelope, in a new buffer. */
  readonly encode: (response: Response) => Uint8Array
  readonly messageBytesMax: number
  readonly budget: RequestBudget
  /** The client has read a part of a long answer. */
  readonly onProgress?: () => void
}

/** Serves `stream`, whose headers have been answered, until it ends. */
export function serveDirectly<Request, Response>(
  stream: ServerHttp2Stream,
  options: DirectStreamOptions<Request, Response>,
): void {
  const { call, decode, encode, budget, draining, onProgress } = options
  const reader = new EnvelopeReader(options.messageBytesMax)
  const inFlight = new RequestsInFlight(call)
  /** The rest of the last chunk, which may hold thousands of requests. The stream is paused while there is one. */
  let unstarted: ReturnType<EnvelopeReader['read']> | undefined
  let answers: Response[] = []
  let isWriting = false
  const writer = new PieceWriter(stream, onProgress)
  /** Bytes of requests that are not started yet, as counted by the budget. */
  let heldBytes = 0
  let ending: { readonly error?: unknown } | undefined

  const hold = (bytes: number): void => {
    budget.give(heldBytes)
    heldBytes = 0
    budget.take(bytes)
    heldBytes = bytes
  }

  /** Starts requests, unless the client has too many in flight or reads no answers. Ends the stream when all is done. */
  function advance(): void {
    if (stream.destroyed) return
    try {
      while (unstarted !== undefined && !inFlight.isFull && answers.length < untakenMax) {
        const message = unstarted.next()
        if (message.done === true) unstarted = undefined
        else inFlight.answer(decode(message.value.bytes), give)
      }
      hold(ending !== undefined && unstarted === undefined ? 0 : reader.pending)
    } catch (error) {
      return fail(error)
    }
    if (unstarted !== undefined) return void stream.pause()
    stream.resume()
    const isDone = inFlight.count === 0 && answers.length === 0 && !isWriting
    if (ending !== undefined && isDone && !stream.writableEnded) stream.end(writeEnd(ending.error))
  }

  function fail(error: unknown): void {
    if (ending === undefined || unstarted !== undefined) ending = { error }
    unstarted = undefined
    advance()
  }

  const give = (response: Response): void => {
    // Answers that are ready at the same moment are sent together.
    if (answers.push(response) === 1 && !isWriting) process.nextTick(write)
  }

  function write(): void {
    if (answers.length > 0 && stream.writable) {
      const taken = answers
      answers = []
      isWriting = true
      const messages = taken.map(encode)
      writer.write(messages, () => {
        // The next long answer can then reuse the memory, which saves a page fault for every 4 KiB.
        for (const { buffer, length } of messages)
          if (length >= freedBytesMin && !stream.destroyed)
            (buffer as { transfer?(length: number): unknown }).transfer?.(0)
        for (const response of taken) call.sent?.(response)
        isWriting = false
        write()
      })
    }
    advance()
  }

  const drain = (): void => fail(replicaStopping())
  stream.on('data', (piece: Uint8Array) => {
    if (ending !== undefined) return
    unstarted = reader.read(piece)
    advance()
  })
  stream.on('end', () => {
    ending ??= {}
    advance()
  })
  stream.on('close', () => {
    draining.removeEventListener('abort', drain)
    hold(0)
  })
  if (draining.aborted) drain()
  else draining.addEventListener('abort', drain)
}

export const longPieceBytes = 16 * pieceBytes

/** The writer that has the long piece of each connection. */
const holders = new WeakMap<object, PieceWriter>()

/**
 * Writes the answers of an HTTP/2 stream, one piece at a time. Each piece takes a turn of the event loop, so long answers
 * are faster in long pieces. But Node counts an unsent piece against the memory of its connection.
 *
 * Invariant: a connection has at most one unsent piece above {@link pieceBytes}, however many streams it has.
 */
export class PieceWriter {
  readonly #stream: Writable
  readonly #connection: object
  readonly #onProgress: (() => void) | undefined

  /** @param onProgress - is called when the client has taken a piece. */
  constructor(stream: Writable & { readonly session?: object | undefined }, onProgress?: () => void) {
    this.#stream = stream
    this.#connection = stream.session ?? stream
    this.#onProgress = onProgress
    stream.on('close', () => this.#release())
  }

  /** @param done - is called once all is written, unless the stream has ended. Only then may the next call follow. */
  write(messages: readonly Uint8Array[], done: () => void): void {
    const bytes = messages.reduce((sum, { length }) => sum + length, 0)
    const areShort = messages.length > 1 && bytes < messages.length * pieceBytes
    this.#writeNext(areShort ? [Buffer.concat(messages, bytes)] : [...messages], done)
  }

  #writeNext(rest: Uint8Array[], done: () => void): void {
    const bytes = rest.shift()!
    const isLong = bytes.length > pieceBytes && !holders.has(this.#connection)
    if (isLong) holders.set(this.#connection, this)
    const length = isLong ? longPieceBytes : pieceBytes
    if (bytes.length > length) rest.unshift(bytes.subarray(length))
    this.#stream.write(bytes.length > length ? bytes.subarray(0, length) : bytes, () => {
      if (isLong) this.#release()
      if (!this.#stream.writable) return
      this.#onProgress?.()
      if (rest.length > 0) this.#writeNext(rest, done)
      else done()
    })
  }

  #release(): void {
    if (holders.get(this.#connection) === this) holders.delete(this.#connection)
  }
}
